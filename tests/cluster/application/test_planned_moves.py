"""A move that no fault forces stops the application while its node still leads."""

import signal
import subprocess

import pytest

from harness import PROGRAM, PYTHON, Cluster, Node, run, sql, until
from supervised import states
from users import ALICE, open_up, user

# It saves a row and a file at SIGTERM. In its working directory, "slow" delays that, and "sick" fails its check.
APPLICATION = """
import fcntl, os, pathlib, signal, sqlite3, sys, time
mount, name = sys.argv[1:]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
lock = open(f"{mount}/guard", "w")
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
db = sqlite3.connect(f"{mount}/app.db", timeout=30, isolation_level=None)
db.execute("INSERT INTO events VALUES(?)", [f"+{name}"])
pathlib.Path("up").touch()
signal.sigwait([signal.SIGTERM])
os.unlink("up")
while os.path.exists("slow"):
    time.sleep(0.05)
pathlib.Path(mount, "saved").write_text(name)
db.execute("INSERT INTO events VALUES(?)", [f"-{name}"])
"""
OPTIONS = ["--on-leader", "--settle=0", "--grace=1h", "--failover-after=1", "--health=[ -e up -a ! -e sick ]"]
PATIENCE = 90


class Site:
    """The application runs on `old`, and `new` stands by. `third` has no `run`."""

    def __init__(self, workspace, mode="single", options=()):
        self.options = [*OPTIONS, *options]
        self.cluster = Cluster(workspace, options=[f"--mode={mode}", "--election-timeout=2500"]).start()
        self.old, (self.new, self.third) = self.cluster.wait_follows(), self.cluster.followers()
        sql(self.old, "app.db", "PRAGMA journal_mode=WAL; CREATE TABLE events(what)")
        self.runs = {node: self.supervise(node) for node in (self.old, self.new)}
        self.wait_running(self.old, self.new)

    def supervise(self, node):
        command = [PYTHON, "-c", APPLICATION, node.mnt, node.name]
        return self.begin("run", node, *self.options, "--health-interval=0.2", "--", *command, cwd=node.dir)

    def begin(self, verb, node, *words, **how):
        process = subprocess.Popen([PROGRAM, verb, node.mnt, *words], text=True, **how)
        node.workspace.children.append(process)
        return process

    def wait_running(self, node, *standbys):
        expected = {node.address: "running"} | {standby.address: "standby" for standby in standbys}
        until("all know", lambda: all(expected.items() <= states(n).items() for n in self.cluster.running), PATIENCE)

    def wait_stopping(self):
        until("it has got SIGTERM", lambda: not (self.old.dir / "up").exists(), PATIENCE)

    def events(self, node):
        return sql(node, "app.db", "SELECT what FROM events", busy_ms=30000).split()

    def assert_restarted_on(self, node):
        until("it runs again", (node.dir / "up").exists, PATIENCE)
        assert self.events(node) == [f"+{self.old.name}", f"-{self.old.name}", f"+{node.name}"]
        assert run(["cat", node.path("saved")]).out == self.old.name
        assert [r["failures"] for r in node.status()["application"] if r["address"] == node.address] == [0]


@pytest.fixture
def site(workspace):
    site = Site(workspace)
    (site.old.dir / "slow").touch()
    yield site
    (site.old.dir / "slow").unlink(missing_ok=True)


@pytest.mark.parametrize(
    "verb, where", [("drill", "third"), ("drain", "old"), ("transfer", "old"), ("transfer", "new"), ("umount", "old")]
)
def test_command_waits_for_a_slow_stop_and_loses_no_last_write(site, verb, where):
    words = ["--to", site.new.address] if where == "new" else []
    command = site.begin(verb, getattr(site, where), *words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert any("waiting for" in line for line in command.stdout)
    assert site.old.status()["leads"] and not (site.new.dir / "up").exists()
    (site.old.dir / "slow").unlink()
    assert command.wait(PATIENCE) == 0, command.stdout.read()
    site.assert_restarted_on(site.new)
    if verb == "umount":
        assert site.old.wait_ended() == 0


@pytest.mark.parametrize("cause", ["sigterm", "sickness"])
def test_daemon_waits_for_the_stop_too(site, cause):
    if cause == "sigterm":
        site.old.process.terminate()
    else:
        (site.old.dir / "sick").touch()
    site.wait_stopping()
    assert site.old.status()["leads"]
    (site.old.dir / "slow").unlink()
    site.assert_restarted_on(site.new)
    if cause == "sigterm":
        assert site.old.wait_ended() == 0


def test_drained_node_takes_the_last_writes_in_the_mode_all(workspace):
    site = Site(workspace, "all")
    assert run([PROGRAM, "drain", site.old.mnt]).code == 0
    site.assert_restarted_on(site.new)


def test_killed_drain_leaves_the_application_running_and_the_node_undrained(site):
    command = site.begin("drain", site.old)
    site.wait_stopping()
    command.kill()
    command.wait()
    until("its last request has ended", lambda: not site.old.status()["follow_writer"]["drained"])
    (site.old.dir / "slow").unlink()
    site.assert_restarted_on(site.old)


def test_application_starts_again_if_the_target_dies_during_its_stop(site):
    command = site.begin("drill", site.old)
    site.wait_stopping()
    site.new.kill9()
    (site.old.dir / "slow").unlink()
    assert command.wait(PATIENCE) == 1
    site.assert_restarted_on(site.old)


def test_election_during_the_stop_fails_the_drill(site):
    command = site.begin("drill", site.new, stdout=subprocess.PIPE)
    assert any("waiting for" in line for line in command.stdout)
    site.old.kill9()
    assert command.wait(PATIENCE) == 1


def test_drained_node_that_had_to_lead_stops_the_application_before_it_yields(site):
    old, new = site.old, site.new
    (old.dir / "slow").unlink()
    site.runs[site.third] = site.supervise(site.third)
    site.wait_running(old, new, site.third)
    for node in new, site.third:
        assert run([PROGRAM, "drain", node.mnt, "--force"]).code == 0
    old.stop()
    drained = site.cluster.wait_leader(other_than=old)
    until("it runs there", (drained.dir / "up").exists, PATIENCE)
    old.start()
    until("it is back", (old.dir / "up").exists, PATIENCE)
    assert site.events(old)[-3:] == [f"+{drained.name}", f"-{drained.name}", f"+{old.name}"]


def test_drained_node_that_had_to_lead_yields_during_maintenance(site):
    old, new = site.old, site.new
    (old.dir / "slow").unlink()
    site.runs[site.third] = site.supervise(site.third)
    site.wait_running(old, new, site.third)
    for node in new, site.third:
        assert run([PROGRAM, "drain", node.mnt, "--force"]).code == 0
    old.stop()
    drained = site.cluster.wait_leader(other_than=old)
    until("it runs there", (drained.dir / "up").exists, PATIENCE)
    assert run([PROGRAM, "app", "stop", drained.mnt]).code == 0
    old.start()
    until("it leads again", lambda: old.status()["leads"], PATIENCE)


def test_deposed_instance_that_does_not_end_is_killed_when_its_node_leads_again(site):
    site.old.pause()
    site.wait_stopping()
    until("it runs on the standby", (site.new.dir / "up").exists, PATIENCE)
    site.old.resume()
    until("it follows", lambda: (site.old.status()["leader"] or {}).get("address") == site.new.address)
    until("its run reports", lambda: states(site.new).get(site.old.address) == "stopping")
    assert run([PROGRAM, "transfer", site.new.mnt, "--to", site.old.address]).code == 0
    until("a new instance runs", (site.old.dir / "up").exists, PATIENCE)
    assert run(["cat", site.old.path("saved")]).out == site.new.name


def test_deposed_instance_cannot_write_before_its_run_has_killed_it(site):
    site.old.pause()
    site.wait_stopping()
    until("it runs on the standby", (site.new.dir / "up").exists, PATIENCE)
    site.old.resume()
    until("it follows", lambda: (site.old.status()["leader"] or {}).get("address") == site.new.address)
    until("its run reports", lambda: states(site.new).get(site.old.address) == "stopping")
    site.runs[site.old].send_signal(signal.SIGSTOP)
    try:
        site.begin("transfer", site.new, "--to", site.old.address)
        until("it has decided", lambda: site.old.status()["leads"] or "previous instance" in site.old.log_text())
        assert run(["sh", "-c", 'echo outdated >"$0"', site.old.path("saved")], PATIENCE).code != 0
    finally:
        site.runs[site.old].send_signal(signal.SIGCONT)
    until("a new instance runs", (site.old.dir / "up").exists, PATIENCE)
    assert run(["cat", site.old.path("saved")]).out == site.new.name


def test_deposed_instance_cannot_write_after_its_frozen_run_has_expired(workspace):
    site = Site(workspace, options=["--grace=0"])
    site.runs[site.old].send_signal(signal.SIGSTOP)
    try:
        until("the standby leads", lambda: site.new.status()["leads"], PATIENCE)
        site.begin("transfer", site.new, "--to", site.old.address, "--keep=600")
        until("it has decided", lambda: site.old.status()["leads"] or "previous instance" in site.old.log_text())
        assert not site.old.status()["can_write"]
    finally:
        site.runs[site.old].send_signal(signal.SIGCONT)
    until("the node admits writers", lambda: site.old.status()["can_write"], PATIENCE)


def test_killed_run_that_stays_a_zombie_keeps_no_writer_out(workspace):
    site = Site(workspace, options=["--grace=0"])
    site.runs[site.old].kill()
    until("the standby leads", lambda: site.new.status()["leads"], PATIENCE)
    site.begin("transfer", site.new, "--to", site.old.address, "--keep=600")
    until("the node admits writers", lambda: site.old.status()["can_write"], PATIENCE)


def test_node_that_was_drained_a_moment_ago_is_no_target(site):
    (site.old.dir / "slow").unlink()
    assert run([PROGRAM, "drain", site.new.mnt, "--force"]).code == 0
    assert run([PROGRAM, "transfer", site.old.mnt]).code == 1
    assert site.events(site.old) == [f"+{site.old.name}"]


def test_move_without_a_target_stops_nothing(site):
    site.new.pause()
    refused = run([PROGRAM, "transfer", site.old.mnt, "--to", site.new.address])
    site.new.resume()
    assert refused.code == 1 and "does not answer" in refused.err, refused
    site.runs[site.new].terminate()
    until("no node stands by", lambda: states(site.old).get(site.new.address) == "stopped")
    for verb in "drain", "transfer":
        refused = run([PROGRAM, verb, site.old.mnt])
        assert refused.code == 1 and "no other node could start the application" in refused.err, refused
        assert "drain --undo" in refused.err, refused
    assert (site.old.dir / "up").exists()
    (site.old.dir / "slow").unlink()
    assert run([PROGRAM, "drain", site.old.mnt, "--force"]).code == 0


@pytest.mark.parametrize("who", ["stranger", "owner", "root"])
def test_only_a_connected_run_of_root_or_the_owner_delays_maintenance(workspace, who):
    """The stranger's `run` is only paused. The others' are killed."""
    node = Node(workspace, "n1").start().wait_settled()
    command = [*user(0 if who == "root" else ALICE), open_up(workspace), "run", node.mnt, "--grace=1d", "--settle=0"]
    if who == "owner":
        assert run(["chown", str(ALICE), node.mnt]).code == 0
    process = subprocess.Popen([*command, "--", "sh", "-c", "echo; exec sleep 300"], stdout=subprocess.PIPE, cwd="/")
    workspace.children.append(process)
    assert process.stdout.readline()
    if who == "stranger":
        process.send_signal(signal.SIGSTOP)
    else:
        process.kill()
        process.wait()
    assert run([PROGRAM, "app", "stop", node.mnt]).code == 0
