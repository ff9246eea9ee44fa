""".ci/run hides no result, and a run says which releases it could not mix with this tree."""

import shutil
import subprocess

import pytest
from small_tree import PASSES, TOP, needs_root, run, seen, write


@pytest.mark.parametrize(
    "failing, ran, said",
    [
        ("none", ["--lint", "", "--rest"], ""),
        ("--lint", ["--lint", "", "--rest"], "ci: the linters failed, and the tests passed\n"),
        ("", ["--lint", ""], "ci: the linters passed, and the tests failed\n"),
        ("--rest", ["--lint", "", "--rest"], "ci: the linters passed, and the tests failed\n"),
    ],
)
def test_linters_and_tests_do_not_hide_each_other(tree, failing, ran, said):
    write(tree, ".ci/run", (TOP / ".ci/run").read_text())
    write(tree, "scripts/test", f'#!/bin/sh\necho "$1" >>seen\n[ "$1" != "{failing}" ]\n')
    result = subprocess.run([tree / ".ci/run"], stdout=subprocess.PIPE, text=True)
    assert (result.returncode, seen(tree), result.stdout) == (int(bool(said)), ran, said)


@needs_root
def test_clone_without_the_last_release_says_so_at_the_end(tree):
    shutil.copy(TOP / "tests/cluster/support/former.py", tree / "tests/cluster/support")
    write(tree, "build/third-party/prefix/lib/libfuse3.a", "")
    subprocess.run(["git", "init", "-q", tree], check=True)
    write(tree, "tests/cluster/upgrades/test_upgrade.py", PASSES)
    _, lines = run(tree, "upgrades")
    assert lines[-2].startswith("NOT TESTED: ") and "not in this clone (git fetch --unshallow)" in lines[-2]
