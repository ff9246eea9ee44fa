"""The soak continues where it stopped, and counts a suite as current only if all of it has passed on these sources."""

import re

import pytest
from small_tree import needs_root, run, seen, write, write_simulators, write_tests

pytestmark = needs_root
FAILS_IF_BROKEN = "assert not os.path.exists('broken')"
HANGS = "[__import__('time').sleep(0.1) for _ in range(9000)]"
INTERRUPTS_ONCE = f"if not os.path.exists('once'): os.mkdir('once'); os.kill(os.getppid(), signal.SIGINT); {HANGS}"


def soak(tree, *options, kind="files"):
    """(exit status, "N of M", what has run)"""
    status, lines = run(tree, "--soak", kind, "--io-uring=on", "-j1", *options)
    assert re.fullmatch(r"\d+ passed, \d+ failed(, \d+ skipped)?", lines[-1])
    return status, re.fullmatch("(.*) suites are current", lines[-2])[1], seen(tree)


def shorten_turns(tree):
    with open(tree / "scripts/runner/soak.py", "a") as source:
        source.write("TURN = 0\n")


def steer_clock(tree):
    """The runner's clock is ahead by as many minutes as the file `minutes` has bytes."""
    write(tree, "minutes", "")
    clock = f"time.monotonic = lambda real=time.monotonic: real() + 60 * os.path.getsize({str(tree / 'minutes')!r})"
    write(tree, "scripts/runner/__init__.py", f"import os, time\n{clock}\n")


def test_interrupted_soak_continues_with_the_interrupted_test(tree):
    write_tests(tree, "a", a="")
    write_tests(tree, "b", b1="", b2=INTERRUPTS_ONCE, b3="")
    write_tests(tree, "c", c="")
    assert soak(tree) == (130, "1 of 3", ["a", "b1", "b2"])
    assert soak(tree) == (0, "3 of 3", ["b2", "b3", "c"])
    assert soak(tree) == (0, "3 of 3", [])
    assert soak(tree, "--again") == (0, "3 of 3", ["a", "b1", "b2", "b3", "c"])


def test_changed_product_repeats_failed_suites_first_and_then_the_oldest(tree):
    write_tests(tree, "a", a="")
    write_tests(tree, "b", b="")
    write_tests(tree, "c", c="")
    assert soak(tree) == (0, "3 of 3", ["a", "b", "c"])
    write(tree, "docs/page.md", "no source of the product")
    write_tests(tree, "a", a="pass")
    write_tests(tree, "c", c1="", c2="assert 0")
    assert soak(tree) == (1, "2 of 3", ["a", "c1", "c2"])
    write(tree, "raftlog/log/log.c", "")
    assert soak(tree) == (1, "2 of 3", ["c1", "c2", "b", "a"])


def test_long_file_runs_in_turns_and_a_later_turn_hides_no_failure(tree):
    shorten_turns(tree)
    own_process = "os.mkdir(f'process-{os.getpid()}')"
    write_tests(tree, "a", a1=own_process, a2=FAILS_IF_BROKEN, a3="pytest.skip()", a4=own_process)
    write(tree, "broken", "")
    assert soak(tree) == (1, "0 of 1", ["a1", "a2", "a3", "a4"])
    (tree / "broken").unlink()
    assert soak(tree) == (0, "1 of 1", ["a2", "a3"])
    (log,) = tree.glob("build/soak/*.log")
    assert "test_a2 FAILED" in log.read_text()
    assert "current, but with skipped tests: cluster/test_a" in run(tree, "--soak", "files", "--io-uring=on")[1]


def test_time_limit_ends_the_run_without_a_failure(tree):
    steer_clock(tree)
    write_tests(tree, "a", a1="", a2=f"if not os.path.getsize('minutes'): os.truncate('minutes', 5); {HANGS}")
    write_tests(tree, "b", b="")
    assert soak(tree, "--minutes=5") == (0, "0 of 2", ["a1", "a2"])
    assert soak(tree, "--minutes=5") == (0, "2 of 2", ["a2", "b"])


def test_test_of_over_ten_minutes_fails_by_its_name_and_the_others_run(tree):
    steer_clock(tree)
    shorten_turns(tree)
    write_tests(tree, "a", a1=f"os.truncate('minutes', 10); {HANGS}", a2="")
    status, lines = run(tree, "--soak", "files", "--io-uring=on")
    assert (status, lines[-2:], seen(tree)) == (1, ["0 of 1 suites are current", "1 passed, 1 failed"], ["a1", "a2"])
    assert "test_a.py::test_a1 hangs" in "".join(lines)


@pytest.mark.parametrize("then", ["", INTERRUPTS_ONCE], ids=["ended", "interrupted"])
def test_tests_beside_a_report_of_a_sanitizer_have_not_passed(tree, then):
    write(tree, "report", "SUMMARY: ThreadSanitizer: data race\n")
    write_tests(tree, "a", a1="os.system('mv report build/test/cluster/test_a.report.1')", a2=then)
    assert soak(tree) == (130 if then else 1, "0 of 1", ["a1", "a2"])
    assert soak(tree) == (0, "1 of 1", ["a1", "a2"])


def test_failed_build_a_part_or_other_switches_make_no_suite_current(tree):
    write_tests(tree, "a", a1="", a2="")
    write(tree, "tests/compat/programs.py", "raise SystemExit(1)")
    assert soak(tree) == (1, "0 of 1", [])
    write(tree, "tests/compat/programs.py", "")
    assert soak(tree, "-k", "a1") == (0, "0 of 1", ["a1"])
    assert soak(tree, "--locks=cluster")[2] == ["a1", "a2"]
    assert soak(tree) == (0, "1 of 1", ["a1", "a2"])


def test_simulators_keep_their_seeds_until_they_pass_and_then_get_unused_ones(tree):
    def seeds(expected_status):
        status, _, commands = soak(tree, kind="--sim")
        assert status == expected_status and commands
        runs = (map(int, re.search(r"--first (\d+) --seeds (\d+)", command).groups()) for command in commands)
        return sorted(seed for first, count in runs for seed in range(first, first + count))

    write_simulators(tree)
    write(tree, "broken", "")
    failed = seeds(1)
    (tree / "broken").unlink()
    write(tree, "walrepl/a.c", "mended")
    assert seeds(0) == failed
    write(tree, "walrepl/a.c", "changed")
    later = seeds(0)
    assert min(later) > max(failed) and len({*failed, *later}) == 2 * len(failed)


def test_file_without_results_is_refused_and_kept(tree):
    write(tree, "notes", "[]")
    status, lines = run(tree, "--soak", "--cluster", "--results", tree / "notes")
    assert (status, lines[-1], (tree / "notes").read_text()) == (1, "0 passed, 1 failed", "[]")
    assert "holds no results" in lines[-2]
