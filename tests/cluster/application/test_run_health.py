"""`dqlitefs run` on one node: health checks, the application's state, who may report it, and stop signals."""

import json
import os
import signal
import subprocess
import termios
from pathlib import Path

import pytest

from browser import BROWSER, browse
from conditions import provokes, seen_everywhere
from harness import PROGRAM, TOP, Node, Workspace, free_port, run, until
from monitoring import PROMTOOL, get
from processes import has_ended
from users import ALICE, BOB, ask, open_up, user

SERVER = ["--", "sh", "-c", "echo $$ >>starts; exec sleep 1000"]


@pytest.fixture(scope="module")
def alone():
    with Workspace() as workspace:
        open_up(workspace)
        port = free_port()
        node = Node(workspace, "n1", options=["--http", f"127.0.0.1:{port}"]).start()
        node.http = port
        os.chown(node.mnt, ALICE, ALICE)
        assert node.status()["application"] == [] and "\ndqlitefs_application_up" not in get(port, "/metrics")[1]
        yield node


@pytest.fixture
def start(alone, tmp_path):
    started = []

    def start(*words, prefix=(), **more):
        command = [*prefix, "env", "--default-signal", PROGRAM, "run", alone.mnt, "--settle=0", *words]
        quiet = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.DEVNULL) | {"start_new_session": True}
        started.append(subprocess.Popen(command, cwd=tmp_path, **quiet | more))
        return started[-1]

    yield start
    for process in started:
        process.terminate()
        process.wait(20)


@pytest.fixture
def lines(tmp_path):
    return lambda name: (tmp_path / name).read_text().split() if (tmp_path / name).exists() else []


def report(node):
    entries = node.status()["application"]
    assert entries
    return entries[0]["state"], entries[0]["failures"], entries[0]["last_failure"]


def test_each_change_logs_its_reason_and_a_cycle_of_restarts_takes_two_lines(alone, start, lines, tmp_path):
    with open(tmp_path / "log", "wb") as log:
        supervisor = start("--health", "true", *SERVER, stderr=log)
    for count in 1, 2, 3:
        until("it is healthy", lambda n=count: len(lines("starts")) == n and report(alone)[:2] == ("running", n - 1))
        if count < 3:
            os.kill(int(lines("starts")[-1]), signal.SIGKILL)
    supervisor.terminate()
    supervisor.wait(20)
    starting, restarting = "starting sh: this node serves databases", "restarting sh: it exited with code 137"
    assert [line.split("dqlitefs: ")[1] for line in (tmp_path / "log").read_text().splitlines()] == [
        *(starting, "sh has passed its health check"),
        *(restarting, starting) * 2,
        *("stopping sh: 'dqlitefs run' got a signal to stop", "sh has stopped with code 143"),
    ]


def test_each_planned_start_logs_that_its_check_has_passed(alone, start, lines, tmp_path):
    with open(tmp_path / "log", "wb") as log:
        start("--health", "true", *SERVER, stderr=log)
    until("it is healthy", lambda: report(alone)[0] == "running")
    for action in "stop", "start":
        result = run([PROGRAM, "app", action, alone.mnt])
        assert result.code == 0, result
    until("it is healthy again", lambda: len(lines("starts")) == 2 and report(alone)[0] == "running")
    assert (tmp_path / "log").read_text().count("sh has passed its health check") == 2


@provokes("application-down")
def test_start_period_lasts_until_a_check_passes_and_every_view_shows_the_state(alone, start, lines, tmp_path):
    supervisor = start("--health", "echo . >>checks; [ -e ok ]", "--health-interval=0.1", "--health-retries=1", *SERVER)
    until("checks fail", lambda: len(lines("checks")) >= 3)
    assert report(alone) == ("starting", 0, None)
    seen_everywhere([alone], "application-down")
    assert "\ndqlitefs_application_up 0\n" in get(alone.http, "/metrics")[1]
    check = run([PROGRAM, "status", alone.mnt, "--check"])
    assert check.code == 0 and "WARNING: the application runs on no node" in check.out, check

    (tmp_path / "ok").touch()
    until("it is healthy", lambda: report(alone) == ("running", 0, None))
    assert "\ndqlitefs_application_up 1\n" in get(alone.http, "/metrics")[1]

    (tmp_path / "ok").unlink()
    until("it restarts", lambda: report(alone) == ("starting", 1, "its health check failed"))
    assert has_ended(lines("starts")[0])
    assert f"app      starting on {alone.address}; 1 failure: its health check failed" in alone.text_status()
    assert "\ndqlitefs_application_failures_total 1\n" in get(alone.http, "/metrics")[1]
    assert "application-fail" in get(alone.http, "/events")[1]
    supervisor.terminate()
    supervisor.wait(20)
    assert report(alone)[0] == "stopped"


@pytest.mark.soak
@pytest.mark.skipif(not BROWSER, reason="needs a browser (apt-get install chromium, or DQLITEFS_BROWSER=PATH)")
def test_page_shows_an_application_that_keeps_failing(alone, start):
    start("--health=false", "--", "sh", "-c", "exit 3")

    def look():
        page = browse(alone.http)
        assert f"The application has failed on {alone.address} (it exited with code 3)<" in page
        return page

    page = until("the page shows the failure", look)
    assert ">Application</th>" in page and ">failed, " in page and "'dqlitefs run' there" in page


def test_only_failed_checks_in_a_row_count(alone, start, lines):
    check = json.dumps(["sh", "-c", "echo . >>checks; exit $(($(wc -l <checks) % 2))"])
    start("--health", check, "--health-interval=0.1", "--health-retries=2", "--health-start-period=0", *SERVER)
    until("every second check fails", lambda: len(lines("checks")) >= 5)
    assert report(alone) == ("running", 0, None)


def test_hung_check_and_hung_command_are_killed_and_a_node_alone_restarts(alone, start, lines):
    options = ["--health-interval=0.1", "--health-timeout=0.2", "--health-retries=1", "--health-start-period=0"]
    options += ["--health", "sleep 1000 & echo $! >>checks; wait", "--grace=0.1", "--on-leader", "--failover-after=1"]
    start(*options, "--", "sh", "-c", "trap '' TERM; " + SERVER[-1])
    until("it restarts", lambda: lines("starts")[1:] and lines("checks"))
    until("both are gone", lambda: has_ended(lines("starts")[0]) and has_ended(lines("checks")[0]))
    assert report(alone)[2] == "its health check timed out"


def test_user_who_does_not_own_the_mount_cannot_report(alone):
    command = [*user(BOB), alone.workspace.base / "dqlitefs", "run", alone.mnt, "--settle=0", "--on-leader"]
    refused = run([*command, "--failover-after=1", "--", "echo", "ran"], cwd="/")
    assert (refused.code, refused.out) == (1, "") and "'chown' the mount point" in refused.err, refused
    script = "echo ran; kill $(cut -d ' ' -f 4 /proc/$PPID/stat); exec sleep 1000"
    warned = run([*command, "--health=true", "--", "sh", "-c", script], cwd="/")
    assert warned.out == "ran\n" and warned.err.count("will not show the application") == 1, warned
    assert "only answers queries" in ask(alone, user(ALICE), '{"command": "transfer"}').out
    assert "not a request" in ask(alone, user(ALICE), '{"command": "application", "cause": "", "state": 6}').out


@pytest.mark.parametrize(
    ("options", "remedy"),
    [
        (["--failover-after=2"], "add --on-leader"),
        (["--on-leader", "--failover-after=0"], "from 1 to"),
        (["--on-leader", "--failover-after=30s"], "number of failures"),
        (["--health-timeout=2"], "add --health"),
        (["--health-start-period=600"], "add --health"),
        (["--health=true", "--health-interval=0"], "--health-interval"),
        (["--health=true", "--on-change"], "remove --on-change"),
        (["--health= "], "needs a command"),
        (["--health", "--on-leader"], "needs a command"),
        (["--health", "test", "x"], "in quotes"),
        (["--health=['true']"], "JSON array"),
        (['--health=["CMD", "true"]'], "JSON array"),
        (['--health=["sleep", 1]'], "JSON array"),
    ],
)
def test_wrong_options_are_refused_with_a_remedy(alone, options, remedy):
    result = run([PROGRAM, "run", alone.mnt, *options, "--", "true"])
    assert result.code == 2 and remedy in result.err, result


@pytest.mark.parametrize("stop", [signal.SIGQUIT, signal.SIGWINCH, signal.SIGUSR1, signal.SIGRTMIN + 3])
def test_stop_signal_of_an_image_reaches_the_command_and_ends_run(start, lines, stop):
    supervisor = start("--", "bash", "-c", f"trap 'exit 7' {int(stop)}; sleep 1000 & echo $! >helper; wait")
    helper = until("it runs", lambda: lines("helper"))[0]
    supervisor.send_signal(stop)
    assert supervisor.wait(20) == 7 and has_ended(helper)


def in_container(start, *words, init=()):
    """Starts `run` in a PID namespace. Returns the outer process, and the pid of `run`."""
    outer = start(*words, prefix=["timeout", "-k1", "100", "unshare", "--pid", "--kill-child", *init])
    pid = outer.pid
    for _ in range(3 if init else 2):
        pid = int(until("it forks", Path(f"/proc/{pid}/task/{pid}/children").read_text).split()[0])
    return outer, pid


@pytest.mark.parametrize("options", [[], ["--health=true"]])
@pytest.mark.parametrize("is_process_one", [False, True])
def test_signal_that_reloads_the_command_ends_nothing(start, lines, options, is_process_one):
    script = "trap 'echo $$ >>seen' USR1 USR2 WINCH; echo $$ >>seen; while :; do sleep 1000 & wait; done"
    words = ["--grace=0", *options, "--", "bash", "-c", script]
    pid = in_container(start, *words)[1] if is_process_one else start(*words).pid
    for count, number in enumerate([signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH, signal.SIGTERM], 1):
        until("the command goes on", lambda count=count: len(lines("seen")) == count)
        os.kill(pid, number)
    assert len(set(lines("seen"))) == 1


def test_service_that_stops_on_its_signal_is_not_restarted(start, lines):
    supervisor = start("--health=true", "--", "bash", "-c", "trap 'exit 0' WINCH; sleep 1000 & echo $! >helper; wait")
    helper = until("it runs", lambda: lines("helper"))[0]
    supervisor.send_signal(signal.SIGWINCH)
    assert supervisor.wait(20) == 0 and has_ended(helper)


def test_stop_signal_in_a_pod_is_enforced(start, lines):
    outer, pid = in_container(start, "--grace=0", "--health=true", *SERVER, init=["sh", "-c", '"$@"; exit', "sh"])
    until("it runs", lambda: lines("starts"))
    os.kill(pid, signal.SIGWINCH)
    assert outer.wait(20) == 128 + signal.SIGKILL


def test_processes_that_leave_their_group_end_with_the_check_or_the_instance(start, lines):
    stray = "setsid sh -c 'trap \"\" TERM; echo $$ >>{}; exec sleep 100' & wait"
    options = ["--health", stray.format("checks"), "--health-interval=0.1", "--health-timeout=0.3", "--grace=0.1"]
    beside = ["sh", "-c", 'sleep 100 & echo $! >unrelated; exec "$@"', "sh"]
    supervisor = start(*options, "--", "sh", "-c", "echo $$ >>starts; " + stray.format("workers"), prefix=beside)
    until("the hung check is gone", lambda: lines("workers") and lines("checks") and has_ended(lines("checks")[0]))
    os.kill(int(lines("starts")[0]), signal.SIGKILL)
    until("it restarts", lambda: lines("workers")[1:])
    assert has_ended(lines("workers")[0])
    supervisor.terminate()
    supervisor.wait(20)
    assert has_ended(lines("workers")[1]) and not has_ended(lines("unrelated")[0])
    os.kill(int(lines("unrelated")[0]), signal.SIGKILL)


def test_resized_terminal_stops_nothing(start, lines):
    master, terminal = os.openpty()
    with open(master), open(terminal):
        at_terminal = {"prefix": ["setsid", "--ctty"], "stdin": terminal, "start_new_session": False}
        supervisor = start("--health=echo . >>checks", "--health-interval=0.1", *SERVER, **at_terminal)
        until("it runs", lambda: lines("checks"))
        for resize in (lambda: termios.tcsetwinsize(master, (50, 99)), lambda: supervisor.send_signal(signal.SIGWINCH)):
            resize()
            count = len(lines("checks"))
            until("the checks continue", lambda count=count: len(lines("checks")) > count + 1)
        assert len(lines("starts")) == 1


@pytest.mark.skipif(not PROMTOOL, reason="needs promtool (scripts/test unpacks it)")
def test_alert_fires_only_while_the_application_runs_on_no_node(tmp_path):
    jobs = {"down": ["1 0x9", "0x10"], "moved": ["1 0x9", "0 0 1x8"]}
    series = [
        {"series": f'dqlitefs_application_up{{job="{job}",instance="n{i}"}}', "values": values}
        for job, nodes in jobs.items()
        for i, values in enumerate(nodes)
    ]
    firing = 'count by (job) (ALERTS{alertstate="firing",alertname="DqlitefsApplicationDown"})'
    check = {"expr": firing, "eval_time": "5m", "exp_samples": [{"labels": '{job="down"}', "value": 1}]}
    tests = [{"interval": "1m", "input_series": series, "promql_expr_test": [check]}]
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(TOP / "packaging/prometheus-alerts.yml")], "tests": tests}))
    result = run([PROMTOOL, "test", "rules", file], timeout=60)
    assert result.code == 0, result


@pytest.mark.soak
def test_default_start_period_outlasts_a_migration_in_one_long_transaction(node):
    """It takes 100 s. Without writes, the default period and three checks end a start after 75 s."""
    rows = "for i in $(seq 50); do echo 'INSERT INTO t VALUES(zeroblob(200000));'; sleep 2; done"
    migration = f"echo 'PRAGMA cache_size=10; BEGIN; CREATE TABLE t(x);'; {rows}; echo 'COMMIT;'"
    script = f'echo >>starts; ({migration}) | sqlite3 "$0" && touch up; exec sleep 1000'
    command = [PROGRAM, "run", node.mnt, "--health=test -e up", "--", "sh", "-c", script, node.path("app.db")]
    node.workspace.children.append(subprocess.Popen(command, cwd=node.dir))
    until("the migration has ended", (node.dir / "up").exists, 240)
    assert (node.dir / "starts").read_text() == "\n"
