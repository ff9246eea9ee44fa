"""The quick tier runs its list, and --rest runs everything else."""

import shutil
import subprocess

import pytest
from small_tree import TOP, needs_root, run, seen, write, write_simulators, write_tests

FILE = "tests/cluster/files/test_a.py"


@needs_root
def test_quick_tier_and_rest_run_each_test_once(tree):
    write_tests(tree, "a", listed="", listed_not="")
    write_tests(tree, "b", other="")
    write_simulators(tree)
    write(tree, "tests/quick.list", f"# a comment\n\n{FILE}::test_listed\nsimulator/log\n")
    status, lines = run(tree)
    assert (status, lines[-1]) == (0, "3 passed, 0 failed")
    assert "left out" in lines[-4] and "--all" in lines[-3] and "--soak" in lines[-2]
    quick = seen(tree)
    assert any("--first 10000000 " in command for command in quick)
    assert run(tree, "--rest", "--cluster", "--sim")[0] == 0
    rest = seen(tree)
    assert run(tree, "--cluster", "--sim")[0] == 0
    assert "listed" in quick and "listed_not" in rest and sorted(quick + rest) == sorted(set(seen(tree)))


@needs_root
@pytest.mark.parametrize(
    "line", [f"{FILE}::test_on", FILE, "tests/cluster/files/test_b.py::test_one", "tests/unit/test_a.c", "simulator/a"]
)
def test_stale_entry_fails_the_run_by_its_name(tree, line):
    write_tests(tree, "a", one="")
    write(tree, "tests/quick.list", f"{FILE}::test_one\n{line}\n")
    status, lines = run(tree)
    assert (status, lines[-1]) == (1, "0 passed, 1 failed")
    assert any("tests/quick.list" in each and each.endswith(line) for each in lines)


@pytest.mark.parametrize(
    "words, packages",
    [("", ""), ("-j 2 --io-uring off", ""), ("--all", "--for-tests"), ("locks", "--for-tests")],
)
def test_only_the_quick_tier_installs_nothing_more(tree, words, packages):
    shutil.copy(TOP / "scripts/test", tree / "scripts")
    write(tree, "scripts/setup", '#!/bin/sh\necho "$*"\n')
    write(tree, "scripts/test.py", "")
    assert subprocess.check_output([tree / "scripts/test", *words.split()], text=True) == packages + "\n"


@pytest.mark.parametrize("words", ["--plan", "--soak --lint", "--soak --minutes 0", "--all --rest", "--all --lint"])
def test_options_that_would_have_no_effect_are_refused(tree, words):
    assert run(tree, *words.split()) == (2, [])
