"""How scripts/test chooses suites and counts their results."""

import shutil
import subprocess

import pytest
from small_tree import PASSES, PYTHON, TOP, needs_root, run

LACKS = {
    "CAP_SYS_ADMIN": ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"],
    "/dev/fuse": ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /dev && touch /dev/null && exec "$@"', "sh"],
}


@needs_root
@pytest.mark.parametrize("lack", LACKS)
def test_run_that_cannot_mount_fails_with_the_reason(tree, lack):
    (tree / "tests/cluster/test_a.py").write_text(PASSES)
    status, lines = run(tree, "--cluster", before=LACKS[lack])
    assert (status, lines[-1]) == (1, "0 passed, 1 failed")
    assert f"cannot run here: they need {lack}" in lines[-2]


@needs_root
def test_pytest_alone_that_cannot_mount_fails_with_the_reason():
    words = ["-m", "pytest", "-p", "no:cacheprovider", "tests/cluster/sqlite/test_single.py"]
    command = [*LACKS["CAP_SYS_ADMIN"], *PYTHON, *words]
    result = subprocess.run(command, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert result.returncode == 1
    assert "the cluster tests cannot run here: they need CAP_SYS_ADMIN" in result.stdout


@needs_root
def test_last_line_counts_skipped_tests_and_skipped_files(tree):
    (tree / "tests/cluster/test_a.py").write_text(f"import pytest\n{PASSES}def test_b(): pytest.skip('no disk')\n")
    (tree / "tests/places/test_b.py").write_text("import pytest\npytest.skip('no qemu', allow_module_level=True)\n")
    (tree / "tests/places/test_empty.py").touch()
    status, lines = run(tree, "--cluster", "--places")
    assert (status, lines[-1]) == (0, "1 passed, 0 failed, 2 skipped")
    assert "no disk" in "".join(lines) and "no qemu" in "".join(lines)


@needs_root
@pytest.mark.parametrize(
    "options, expected",
    [
        (["--passthrough=off", "--io-uring=on"], ["None off on"]),
        (["--soak", "--address"], ["0 None None", "0 off off", "1 None None"]),
        (["--soak", "--address", "--io-uring=off"], ["0 None off", "1 None off"]),
    ],
)
def test_switches_reach_the_cluster_tests(tree, options, expected):
    (tree / "tests/cluster/files").mkdir()
    (tree / "tests/cluster/files/test_a.py").write_text(
        "import os\n"
        "def test_records():\n"
        "    values = [os.environ.get('DQLITEFS_' + name) for name in ('SOAK', 'PASSTHROUGH', 'IO_URING')]\n"
        "    with open('seen', 'a') as seen: print(*values, file=seen)\n"
    )
    (tree / "scripts/instrument").symlink_to(shutil.which("true"))
    assert run(tree, "--cluster", *options)[0] == 0
    assert sorted((tree / "seen").read_text().splitlines()) == expected


@pytest.fixture
def subjects(tree):
    for subject, count in (("backup", 1), ("files", 2), ("locks", 4)):
        (tree / "tests/cluster" / subject).mkdir()
        tests = "".join(f"def test_{number}(): pass\n" for number in range(count))
        (tree / "tests/cluster" / subject / f"test_{subject}.py").write_text(tests)
    (tree / "tests/cluster/workers").mkdir()
    return tree


@needs_root
@pytest.mark.parametrize("words, count", [("locks", 4), ("backup -j 1 files", 3), ("files -k test_0", 1)])
def test_subjects_choose_their_folders(subjects, words, count):
    status, lines = run(subjects, *words.split())
    assert (status, lines[-1]) == (0, f"{count} passed, 0 failed")


@needs_root
def test_short_files_share_a_process_unless_their_subject_is_named(subjects):
    (subjects / "tests/cluster/files/test_more.py").write_text("def test_fails(): assert 0\n")
    (subjects / "tests/cluster/files/test_long.py").write_text(PASSES + "#" * 20000)

    def suites(word):
        lines = run(subjects, word)[1]
        return {line.split()[1].removeprefix("cluster/") for line in lines if " passed, " in line[9:]}, lines[-1]

    assert suites("--cluster") == ({"backup-1", "files-1", "test_long", "locks-1"}, "8 passed, 1 failed")
    assert suites("files") == ({"test_files", "test_long", "test_more"}, "3 passed, 1 failed")


def test_unknown_subject_is_refused_with_the_known_ones(subjects, capfd):
    assert run(subjects, "locks", "workers") == (2, [])
    assert "there is no subject 'workers': choose from backup, files, locks" in capfd.readouterr().err


def test_each_cluster_test_file_has_its_own_name_and_a_subject_of_the_help():
    files = list(TOP.glob("tests/cluster/**/test_*.py"))
    assert len({file.name for file in files}) == len(files)
    usage = subprocess.check_output([TOP / "scripts/test", "--help"], text=True)
    (listed,) = (line.split() for line in usage.splitlines() if line.startswith("  sqlite "))
    assert {file.parent.name for file in files} == set(listed)


@needs_root
def test_report_of_a_sanitizer_fails_a_suite_whose_tests_pass(tree):
    report = "SUMMARY: ThreadSanitizer: data race a.c:1 in f"
    (tree / "tests/cluster/test_a.py").write_text(
        f"def test_races(): print({report!r}, file=open('build/test/cluster/test_a.report.17', 'w'))\n"
    )
    status, lines = run(tree, "--cluster")
    assert (status, lines[-2:]) == (1, [f"     | {report}", "1 passed, 1 failed"])


def test_unit_test_that_was_not_built_is_a_failure(tree):
    (tree / "tests/unit").mkdir()
    (tree / "tests/unit/test_a.c").touch()
    (tree / "scripts/instrument").symlink_to(shutil.which("true"))
    status, lines = run(tree, "--unit")
    assert (status, lines[-1]) == (1, "0 passed, 1 failed")
    assert "build/sanitized/tests/unit/test_a was not built" in lines[-2]


def test_interrupt_of_a_suite_that_has_just_ended_is_reported(tree):
    program = """
import pathlib, select
from runner.results import count_status
from runner.suite import Suite
suite = Suite("short", ["true"], count_status)
suite.start(pathlib.Path("scratch").resolve())
select.select([suite.fd], [], [])
suite.interrupt()
print(suite.end()[1])
"""
    assert subprocess.check_output([*PYTHON, "-c", program], cwd=tree / "scripts", text=True) == "interrupted\n"
