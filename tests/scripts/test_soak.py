"""The soak spends its budget on every kind of suite, in rotation, and calls nothing passed that has not ended."""

import re
import shutil
from pathlib import Path

import pytest
from small_tree import needs_root, run, seen, write, write_simulators, write_tests

pytestmark = needs_root
HANGS = "[__import__('time').sleep(0.1) for _ in range(9000)]"
INTERRUPTS_ONCE = f"if not os.path.exists('once'): os.mkdir('once'); os.kill(os.getppid(), signal.SIGINT); {HANGS}"
DEAF_DAEMON = """#!/usr/bin/python3
import os, select, struct, subprocess, sys
fd = os.open("/dev/fuse", os.O_RDWR)
os.mkdir(sys.argv[1])
options = f"fd={fd},rootmode=40000,user_id=0,group_id=0"
subprocess.run(["mount", "-ic", "-t", "fuse", "-o", options, "deaf", sys.argv[1]], pass_fds=[fd], check=True)
unique = os.read(fd, 1 << 20)[8:16]
os.write(fd, struct.pack("Ii8s6I", 40, 0, unique, 7, 22, 0, 0, 0, 4096))  # the answer to FUSE_INIT
print(flush=True)
while select.select([fd], [], [], 30)[0]:
    os.read(fd, 1 << 20)
    os.truncate("minutes", os.path.getsize("minutes") + 10)
print("the daemon gave up", file=open("seen", "a"))
"""


def soak(tree, *options):
    """(exit status, what has run, output). Without a kind, it runs the subject `files`."""
    kinds = [] if {"--sim", "--sweep", "--places", "--delays"} & set(options) else ["files"]
    status, lines = run(tree, "--soak", *kinds, "-j1", *options)
    return status, seen(tree), "\n".join(lines)


def shorten_turns(tree):
    with open(tree / "scripts/runner/soak.py", "a") as source:
        source.write("TURN = 0\n")


@pytest.fixture
def tree(tree):
    """Unseen suites run in the catalog's order. The clock is ahead by as many minutes as `minutes` has bytes."""
    write(tree, "minutes", "")
    clock = f"time.monotonic = lambda real=time.monotonic: real() + 60 * os.path.getsize({str(tree / 'minutes')!r})"
    write(tree, "scripts/runner/__init__.py", f"import os, random, time\nrandom.random = lambda: 0\n{clock}\n")
    for name, minutes in (("sweep", 2), ("tools", 4)):
        write(tree, f"scripts/{name}", f"#!/bin/sh\ntruncate -s +{minutes} minutes\necho '1 passed, 0 failed'\n")
    return tree


def suites(word, output):
    return re.findall(rf"^{word} +(\S+)", output, re.M)


def test_kinds_share_the_budget_and_rotate_also_a_suite_longer_than_its_share(tree):
    words = ["--sweep", "--tools", "--minutes=12"]
    for expected in (["sweep-1", "tools-1", "sweep-2"], ["sweep-3", "tools-2", "sweep-4"]):
        status, _, output = soak(tree, *words)
        assert (status, suites("ok", output)) == (0, expected)
    assert "left for later, 5 of --tools: tools-3 tools-4 tools-5 tools-6 tools-1\n" in output
    assert suites("plan", soak(tree, *words, "--plan")[2])[:2] == ["sweep-5", "tools-3"]
    status, _, output = soak(tree, "--sweep", "--tools", "--minutes=5")
    assert (status, suites("ok", output)) == (3, ["sweep-5"]) and "had to run, and did not: --tools" in output


def test_interrupted_program_stays_first_in_the_continued_soak(tree):
    """The signal comes while the runner is still starting the program."""
    write(tree, "scripts/sweep", "#!/bin/sh\nexec sleep 900\n")
    with open(tree / "scripts/runner/__init__.py", "a") as source:
        source.write("from signal import SIGINT\n")
        source.write("os.pidfd_open = lambda pid, real=os.pidfd_open: os.kill(os.getpid(), SIGINT) or real(pid)\n")
    status, _, output = soak(tree, "--sweep", "--tools")
    assert (status, suites("cut", output)) == (130, ["sweep-1"])
    assert suites("plan", soak(tree, "--sweep", "--tools", "--plan")[2])[:2] == ["sweep-1", "tools-1"]


@pytest.mark.parametrize("line", ["FINDING lost", "FAIL a case", "FAILED a tool", "seed 7: lost", "seed 7 FAILED at 1"])
def test_finding_of_a_program_counts_though_the_budget_cuts_it(tree, line):
    write(tree, "scripts/tools", f"#!/bin/sh\necho '{line}'\ntruncate -s 9 minutes\nexec sleep 900\n")
    status, _, output = soak(tree, "--sweep", "--tools", "--minutes=10")
    assert (status, suites("FAIL", output)) == (1, ["tools-1"]) and f"| interrupted\n     | {line}\n" in output


def test_crash_that_the_cleanup_of_a_cut_file_reports_is_a_finding(tree):
    fixture = "@pytest.fixture(autouse=True)\ndef nodes():\n    yield\n    assert 0, 'n1 has crashed:'\n"
    write(tree, "tests/cluster/files/conftest.py", f"import pytest\n{fixture}")
    write_tests(tree, "a", a=f"os.truncate('minutes', 4); {HANGS}")
    status, _, output = soak(tree, "--minutes=5")
    assert status == 1 and output.endswith("has findings\n0 passed, 1 failed")


def test_suite_that_hangs_in_a_request_to_its_daemon_is_ended(tree):
    """SIGKILL alone does not end it. Each request that the daemon ignores takes ten minutes."""
    write(tree, "daemon", DEAF_DAEMON)
    start = "subprocess.Popen(['./daemon', point], stdout=subprocess.PIPE, start_new_session=True).stdout.readline()"
    write_tests(tree, "a", a=f"import subprocess; point = os.getenv('TMPDIR') + '/mnt'; {start}; os.stat(point)")
    status, ran, output = soak(tree)
    assert (status, ran) == (1, ["a"]) and "did not end within 600 s" in output
    assert str(tree) not in Path("/proc/self/mountinfo").read_text()


def test_fresh_clones_differ_in_their_order_and_each_keeps_its_own(tree):
    write(tree, "scripts/runner/__init__.py", "")
    first, again, other = (soak(tree, "--sweep", "--plan", f"--results={tree / name}")[2] for name in "aab")
    assert first == again != other and not (tree / "minutes").read_text()


def test_continued_soak_spends_only_the_rest_and_keeps_its_findings(tree):
    write_tests(tree, "a", a="os.truncate('minutes', 6); assert 0")
    write_tests(tree, "b", b1="", b2=INTERRUPTS_ONCE, b3="os.truncate('minutes', 7)")
    write_tests(tree, "c", c=f"os.truncate('minutes', 11); {HANGS}")
    status, ran, output = soak(tree, "--minutes=12")
    assert (status, ran, suites("cut", output)) == (130, ["a", "b1", "b2"], ["cluster/test_b"])
    status, ran, output = soak(tree, "--minutes=12")
    assert (status, ran, suites("cut", output)) == (1, ["b2", "b3", "c"], ["cluster/test_c"])
    assert "failed: cluster/test_a" in output and output.endswith("has findings\n3 passed, 1 failed")


def test_cut_file_has_not_passed_and_the_next_soak_reaches_its_end(tree):
    write_tests(tree, "a", a1="", a2=f"if not os.path.getsize('minutes'): os.truncate('minutes', 4); {HANGS}")
    status, ran, output = soak(tree, "--minutes=5")
    assert (status, ran, suites("ok", output)) == (3, ["a1", "a2"], [])
    assert soak(tree, "--minutes=5")[:2] == (0, ["a2"])


def test_failed_suites_come_first_and_a_pattern_repeats_only_its_suites(tree):
    write_tests(tree, "a", a="")
    write_tests(tree, "b", b1="", b2="assert 0")
    assert soak(tree)[:2] == (1, ["a", "b1", "b2"])
    assert suites("plan", soak(tree, "--plan")[2]) == ["cluster/test_b", "cluster/test_a"]
    write_tests(tree, "b", b1="", b2="")
    assert soak(tree, "--suite=*_b")[:2] == (0, ["b1", "b2"])
    assert soak(tree, "--suite=*_b", "--suite=*_c")[:2] == (1, [])


def test_long_file_runs_in_turns_and_a_later_turn_hides_no_failure(tree):
    shorten_turns(tree)
    own_process = "os.mkdir(f'process-{os.getpid()}')"
    write_tests(tree, "a", a1=own_process, a2="assert 0", a3="pytest.skip()", a4=own_process)
    status, ran, output = soak(tree)
    assert (status, ran) == (1, ["a1", "a2", "a3", "a4"]) and "with skipped tests: cluster/test_a" in output
    (log,) = tree.glob("build/soak/*.log")
    assert "test_a2 FAILED" in log.read_text()


def write_place(tree, name, tests, minutes):
    """A file of tests/places, each of whose tests takes that long."""
    wait = f"os.truncate('minutes', os.path.getsize('minutes') + {minutes})"
    text = "".join(f"def test_{n}(): print('{name}{n}', file=open('seen', 'a')); {wait}\n" for n in range(tests))
    write(tree, f"tests/places/test_{name}.py", f"import os\n{text}")


def test_long_files_let_the_others_go_first_and_the_next_soak_continues_them(tree):
    shorten_turns(tree)
    write_place(tree, "chart", 9, 7)
    write_place(tree, "random_steps", 9, 7)
    write_place(tree, "setup", 1, 7)
    assert soak(tree, "--places", "--minutes=21")[1] == ["chart0", "random_steps0", "setup0"]
    assert soak(tree, "--places", "--minutes=21")[1][:2] == ["chart1", "random_steps1"]


def test_half_of_places_end_though_their_share_is_too_small(tree):
    shorten_turns(tree)
    with open(tree / "scripts/runner/catalog.py", "a") as source:
        source.write("SOAK_SHARES = dict(places=33, sweep=117)\n")
    write(tree, "scripts/sweep", "#!/bin/sh\ntruncate -s +5 minutes\necho '1 passed, 0 failed'\n")
    write_place(tree, "chart", 9, 7)
    write_place(tree, "random_steps", 9, 7)
    for number in range(10):
        write_place(tree, f"setup{number}", 1, 7)
    status, _, output = soak(tree, "--places", "--sweep")
    assert status == 0 and len([name for name in suites("ok", output) if name.startswith("places/")]) >= 6


def test_three_sets_of_machines_run_at_once_and_none_waits_for_the_build_of_another(tree):
    """Each of the three ends only after all have begun."""
    with open(tree / "scripts/runner/load.py", "a") as source:
        source.write("Load.has_room = lambda _: True\n")
    meet = "    os.makedirs('met/{}')\n    for _ in range(600): time.sleep(0.1 * (len(os.listdir('met')) < 3))\n"
    meet += "    assert len(os.listdir('met')) == 3\n"
    for name in "xyz":
        write(tree, f"tests/places/test_{name}.py", f"import os, time\ndef test_it():\n{meet.format(name)}")
    assert soak(tree, "--places", "-j7")[0] == 0

    shutil.rmtree(tree / "met")
    (tree / "tests/places/test_z.py").unlink()
    write(tree, "tests/places/old_package.py", f"import os, time\ndef build():\n{meet.format('build')}")
    write_place(tree, "setup_upgrade", 1, 0)
    assert soak(tree, "--places", "-j7")[:2] == (0, ["setup_upgrade0"])


def test_suites_that_run_alone_come_in_a_row_with_nothing_beside_them(tree):
    is_alone = "assert len(os.listdir(os.getenv('TMPDIR') + '/..')) == 1 and os.getenv('DQLITEFS_SOAK') == '0'"
    for subject in ("files", "locks"):
        write(tree, f"tests/cluster/{subject}/test_a.py", f"import os\ndef test_a(): {is_alone}\n")
    write(tree, "tests/quick.list", "tests/cluster/files/test_a.py::test_a\ntests/cluster/locks/test_a.py::test_a\n")
    status, _, output = soak(tree, "--sweep", "--alone", "-j9", "--suite=alone/*", "--suite=sweep-1")
    assert (status, suites("ok", output)) == (0, ["alone/files", "alone/locks", "sweep-1"])


@pytest.mark.parametrize("kind, variable", [("--delays", "DQLITEFS_DELAYS"), ("--places", "DQLITEFS_LATE_START")])
def test_failure_with_delays_names_its_seed_and_keeps_it(tree, kind, variable):
    text = f"import os\ndef test_a(): print(int(os.environ['{variable}']), file=open('seen', 'a')); assert 0\n"
    write(tree, "tests/cluster/files/test_a.py", text)
    write(tree, "tests/places/test_a.py", text)
    write(tree, "tests/quick.list", "tests/cluster/files/test_a.py::test_a\n")
    status, (seed,), output = soak(tree, kind)
    assert status == 1 and f"it ran with {variable}={seed}\n" in output
    assert soak(tree, kind)[1] == [seed]


def test_test_of_over_ten_minutes_fails_by_its_name_and_the_others_run(tree):
    shorten_turns(tree)
    write_tests(tree, "a", a1=f"os.truncate('minutes', 10); {HANGS}", a2="")
    status, ran, output = soak(tree)
    assert (status, ran) == (1, ["a1", "a2"]) and "test_a.py::test_a1 hangs" in output


@pytest.mark.parametrize("then", ["", INTERRUPTS_ONCE], ids=["ended", "interrupted"])
def test_tests_beside_a_report_of_a_sanitizer_have_not_passed(tree, then):
    write(tree, "report", "SUMMARY: ThreadSanitizer: data race\n")
    write_tests(tree, "a", a1="os.system('mv report build/test/cluster/test_a.report.1')", a2=then)
    assert soak(tree)[:2] == (130 if then else 1, ["a1", "a2"])
    assert soak(tree, "--restart")[:2] == (0, ["a1", "a2"])


def test_failed_build_runs_no_old_program(tree):
    write_tests(tree, "a", a="")
    write(tree, "tests/compat/programs.py", "raise SystemExit(1)")
    assert soak(tree)[:2] == (1, [])


def test_seeds_stay_until_they_pass_and_count_as_new_only_once(tree):
    def seeds(expected_status, counts):
        status, commands, output = soak(tree, "--sim", "--suite=*/log-?")
        assert status == expected_status and f"new seeds of sim: {counts} gave a finding" in output
        runs = (map(int, re.search(r"--first (\d+) --seeds (\d+)", command).groups()) for command in commands)
        return sorted(seed for first, count in runs for seed in range(first, first + count))

    write(tree, "build/dqlitefs-sim", '#!/bin/sh\necho "$*" >>seen\necho "347 passed, 3 failed"\nexit 1\n')
    failed = seeds(1, "700 ran, 6")
    write_simulators(tree)
    assert seeds(0, "0 ran, 0") == failed
    later = seeds(0, "2 ran, 0")
    assert min(later) > max(failed) and len({*failed, *later}) == 2 * len(failed)


def test_file_without_results_is_refused_and_kept(tree):
    write(tree, "notes", "[]")
    status, lines = run(tree, "--soak", "--cluster", "--results", tree / "notes")
    assert (status, lines[-1], (tree / "notes").read_text()) == (1, "0 passed, 1 failed", "[]")
    assert "holds no results" in lines[-2]
