""".ci/release allows a release only after every suite of its list has passed, on that commit."""

import os
import re
import shutil
import subprocess

import pytest
from small_tree import PYTHON, TOP, needs_root, seen, write, write_simulators, write_tests

pytestmark = needs_root
A, B = "tests/cluster/files/test_a.py", "tests/cluster/files/test_b.py"
LIST = f"# a comment\none: the first\n    {A}::test_a\n\ntwo: the second\n    {B}\n"
ALLOWS = "may be released"
HANGS = "[__import__('time').sleep(0.1) for _ in range(9000)]"
ONCE = "if not os.path.exists('build/once'): os.mkdir('build/once');"
INTERRUPTS_ONCE = f"{ONCE} os.kill(os.getppid(), signal.SIGINT); {HANGS}"
COMMIT = "git add -A && git -c user.name=tests -c user.email=tests@example.org commit -q --allow-empty -m next"


def commit(tree):
    subprocess.run(COMMIT, shell=True, cwd=tree, check=True)


@pytest.fixture
def tree(tree):
    """The clock is ahead by as many minutes as build/minutes has bytes."""
    (tree / ".ci").mkdir()
    for file in (".ci/release", "scripts/release.py"):
        shutil.copy(TOP / file, tree / file)
    write(tree, "build/minutes", "")
    clock = "time.monotonic = lambda real=time.monotonic: real() + 60 * os.path.getsize('build/minutes')"
    write(tree, "scripts/runner/__init__.py", f"import os, time\n{clock}\n")
    write(tree, "scripts/setup", "#!/bin/sh\n")
    write(tree, ".gitignore", "/build\n/seen\n__pycache__\n")
    write(tree, ".ci/release.list", LIST)
    write_tests(tree, "a", a="", unlisted="assert 0")
    write_tests(tree, "b", b="")
    subprocess.run(["git", "init", "-q", tree], check=True)
    return tree


def release(tree, *words, **variables):
    """(exit status, what has run, output). A status of 0 from the whole check, and nothing else, allows a release."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("DQLITEFS")}
    env |= {"DQLITEFS_TMP": str(tree / "build")} | variables
    command = [tree / ".ci/release", "-j1", *words]
    result = subprocess.run(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    is_whole = set(words) <= {"--restart"}
    assert (ALLOWS in result.stdout) == (is_whole and result.returncode == 0), result.stdout
    return result.returncode, seen(tree), result.stdout


def verdicts(output):
    return re.findall(r"^claim (\w+) +(\w+):", output, re.M)


def test_results_count_for_their_commit_alone(tree):
    commit(tree)
    status, ran, output = release(tree)
    assert (status, ran, verdicts(output)) == (0, ["a", "b"], [("holds", "one"), ("holds", "two")])
    assert release(tree)[:2] == (0, [])
    commit(tree)
    assert release(tree)[:2] == (0, ["a", "b"])


def test_one_skipped_test_fails_its_claim_until_it_has_run(tree):
    write_tests(tree, "b", b="", tool=f"{ONCE} pytest.skip('needs a tool')")
    commit(tree)
    status, _, output = release(tree)
    assert (status, verdicts(output)) == (1, [("holds", "one"), ("FAILS", "two")]) and "needs a tool" in output
    assert release(tree)[:2] == (0, ["b", "tool"])


def test_failure_stays_until_a_restart(tree):
    write_tests(tree, "a", a=f"{ONCE} assert 0, 'a row is lost'")
    commit(tree)
    for expected in (["a", "b"], []):
        status, ran, output = release(tree)
        assert (status, ran, verdicts(output)) == (1, expected, [("FAILS", "one"), ("holds", "two")])
        assert "a row is lost" in output
    assert release(tree, "--restart")[:2] == (0, ["a", "b"])


@pytest.mark.parametrize(
    "body, status",
    [(INTERRUPTS_ONCE, 130), (f"{ONCE} os.truncate('build/minutes', 90); {HANGS}", 1)],
    ids=["interrupt", "budget"],
)
def test_cut_suite_fails_its_claim_and_runs_again(tree, body, status):
    with open(tree / "scripts/runner/claims.py", "a") as source:
        source.write("TEST_LIMIT = 9000\n")
    write_tests(tree, "b", b=body)
    commit(tree)
    first, ran, output = release(tree)
    assert (first, ran) == (status, ["a", "b"]) and "two: the second - release/test_b was cut" in output
    assert release(tree)[:2] == (0, ["b"])


def test_interruption_hides_no_failure(tree):
    write_tests(tree, "b", b="assert os.path.exists('build/once')", later=INTERRUPTS_ONCE)
    commit(tree)
    assert release(tree)[0] == 130
    assert release(tree)[:2] == (1, [])


@pytest.mark.parametrize("change", ["touch new", COMMIT], ids=["file", "commit"])
def test_suite_beside_a_change_of_the_tree_counts_for_nothing(tree, change):
    write_tests(tree, "a", a=f"{ONCE} os.system({change!r})")
    commit(tree)
    status, ran, output = release(tree)
    assert (status, ran) == (1, ["a"]) and "the tree has changed" in output
    subprocess.run("rm new || git reset -q HEAD~", shell=True, cwd=tree, check=True)
    assert release(tree)[:2] == (0, ["a", "b"])


def test_changed_tree_and_another_program_allow_only_a_check_of_some_claims(tree):
    commit(tree)
    status, ran, output = release(tree, DQLITEFS="/bin/true")
    assert (status, ran) == (1, []) and "unset it" in output
    write(tree, "new", "")
    status, ran, output = release(tree)
    assert (status, ran) == (1, []) and "(?? new)" in output
    status, ran, output = release(tree, "two")
    assert (status, ran, verdicts(output)) == (0, ["b"], [("holds", "two")])
    (tree / "new").unlink()
    assert release(tree, "one", "two")[:2] == release(tree)[:2] == (0, ["a", "b"])
    assert release(tree, "three")[:2] == (2, [])


@pytest.mark.parametrize(
    "line, said",
    [
        ("    tests/cluster/files/test_gone.py", "line 7 of .ci/release.list names no suite"),
        ("    torture-4", "line 7 of .ci/release.list names no suite"),
        (f"    {A}::test_gone", "line 7 of .ci/release.list names no test"),
        (f"    {A}::test_a[gone]", "no such test"),
        ("    tests/cluster/files/test_empty.py", "ran no test"),
        ("three: without a suite", "has no suite for three"),
    ],
)
def test_stale_entry_fails(tree, line, said):
    write(tree, ".ci/release.list", f"{LIST}{line}\n")
    write_tests(tree, "empty")
    commit(tree)
    status, _, output = release(tree)
    assert status == 1 and said in output


def test_failed_preparation_fails_only_its_claim_and_is_tried_again(tree):
    write(tree, ".ci/release.list", LIST.replace(f"    {B}", f"    prepare tool.get()\n    {B}"))
    write(tree, "tests/places/tool.py", f"import os\ndef get():\n    {ONCE} assert 0, 'qemu is missing'\n")
    commit(tree)
    status, ran, output = release(tree)
    assert (status, ran) == (1, ["a"]) and "qemu is missing" in output and "did not run without build/tool" in output
    assert release(tree)[:2] == (0, ["b"])


def test_mistakes_are_refused_before_the_build(tree):
    write(tree, "scripts/setup", "#!/bin/sh\necho building\n")
    commit(tree)
    outputs = {"unset it": release(tree, DQLITEFS_CUT="3")[2], "no directory": release(tree, DQLITEFS_TMP="/absent")[2]}
    shutil.copy(tree / ".git" / (tree / ".git/HEAD").read_text().split()[1], tree / ".git/shallow")
    outputs["git fetch --unshallow"] = release(tree)[2]
    for remedy, output in outputs.items():
        assert remedy in output and "nothing was run" in output and "building" not in output


def test_preparation_of_cluster_tests_imports_nothing_of_places(tree):
    write(tree, ".ci/release.list", LIST.replace(f"    {B}", f"    prepare tool.get()\n    {B}"))
    write(tree, "tests/cluster/support/tool.py", "import sys\nsys.path.append('scripts')\nfrom debian import get\n")
    write(tree, "scripts/debian.py", "get = print\n")
    write(tree, "tests/places/debian.py", "")
    commit(tree)
    assert release(tree)[:2] == (0, ["a", "b"])


def test_each_check_and_each_suite_has_new_seeds(tree):
    write_simulators(tree)
    write(tree, ".ci/release.list", "seeds: new ones\n    simulator/replica-1\n    simulator/replica-2\n")
    commit(tree)
    seeds = []
    for line in release(tree)[1] + release(tree, "--restart")[1]:
        first, count = map(int, re.fullmatch(r"dqlitefs-world --first (\d+) --seeds (\d+)", line).groups())
        seeds.append(range(first, first + count))
    assert len(seeds) == 4 and len(set().union(*seeds)) == sum(map(len, seeds))


@pytest.mark.parametrize("kind", ["cluster", "places"])
def test_real_list_names_existing_tests(kind):
    subprocess.run([TOP / ".ci/release", "--help"], stdout=subprocess.DEVNULL, check=True)
    tests = re.findall(rf"^ +(tests/{kind}/.*::.*)", (TOP / ".ci/release.list").read_text(), re.M)
    files = {test.partition("::")[0] for test in tests}
    command = [*PYTHON, "scripts/runner/pytest_main.py", "--collect-only", "-q", "-p", "no:cacheprovider", *files]
    command += [f"--only={test}" for test in tests]
    subprocess.run(command, cwd=TOP, env=os.environ | {"DQLITEFS_SOAK": "1"}, check=True)


def test_real_list_has_every_simulator():
    script = "from runner.catalog import SIMULATORS; print(*SIMULATORS)"
    names = subprocess.check_output([*PYTHON, "-c", script], cwd=TOP / "scripts", text=True).split()
    listed = re.findall(r"^ +simulator/(.*)-\d+$", (TOP / ".ci/release.list").read_text(), re.M)
    assert set(listed) == set(names)
