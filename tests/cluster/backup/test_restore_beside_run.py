"""A restore stops the application that `run` supervises, and no instance starts on half a restore."""

import signal
import subprocess
from contextlib import contextmanager

import pytest

from archives import Archiver
from backups import backup_of_two_databases, halfway
from conditions import provokes, seen_everywhere
from copies import dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, Node, sql, until

# It keeps both databases open, and notes what it has found in them.
APPLICATION = """
import signal, sqlite3, sys
databases = [sqlite3.connect(f"{sys.argv[1]}/{name}", timeout=60) for name in ("a.db", "z.db")]
values = [database.execute("SELECT x FROM t").fetchone()[0] for database in databases]
print(sys.argv[2], *values, flush=True)
signal.pause()
"""


class Supervised:
    def __init__(self, workspace):
        self.cluster = Cluster(workspace, 2, ["--mode=single"]).start()
        self.leader, self.follower = self.cluster.wait_leader(), self.cluster.followers()[0]
        self.backup = backup_of_two_databases(workspace, self.leader)
        self.output = workspace.base / "starts"
        for node in self.cluster.nodes:
            command = [PROGRAM, "run", node.mnt, "--on-leader", "--settle=0", "--failover-after=3", "--"]
            command += ["/usr/bin/python3", "-c", APPLICATION, node.mnt, node.name]
            with open(self.output, "a") as output:
                workspace.children.append(subprocess.Popen(command, stdout=output, cwd="/"))
        self.expected = []
        self.wait_start(self.leader, "new new")

    def wait_start(self, node, values):
        """The application has started once more, and at no other time."""
        self.expected.append(f"{node.name} {values}")
        until("it starts", lambda: self.output.read_text().count("\n") >= len(self.expected))
        assert self.output.read_text().splitlines() == self.expected

    def wait_standbys(self):
        def states():
            return [entry["state"] for entry in self.leader.status()["application"]]

        until("no instance runs", lambda: states() == ["standby"] * 2)


@pytest.fixture
def site(workspace):
    return Supervised(workspace)


def test_only_an_accepted_restore_restarts_the_application(workspace, site):
    mnt, cut = site.follower.mnt, workspace.base / "cut.tar"
    cut.write_bytes(site.backup.read_bytes()[:5000])
    fails("backup", "restore", cut, mnt, "--force")
    fails("use --force", "restore", site.backup, mnt)
    refusal = fails("has it open", "restore", site.backup, site.leader.mnt, "--force", "--only", "a.db").err
    assert f"run: dqlitefs app stop {site.leader.mnt}\n" in refusal and "(pid" not in refusal, refusal
    (workspace.base / "empty").mkdir()
    for node in site.leader, site.follower:
        succeeds("import", workspace.base / "empty", node.mnt)
    assert "maintenance is on" not in site.follower.log_text()
    succeeds("restore", site.backup, mnt, "--force", "--only", "a.db")
    site.wait_start(site.leader, "old new")
    succeeds("restore", site.backup, site.leader.mnt, "--force")
    site.wait_start(site.leader, "old old")


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGINT], ids=["kill", "interrupt"])
def test_unfinished_restore_keeps_the_application_stopped_until_it_is_repeated(workspace, site, kill_at, end):
    words = ["restore", site.backup, site.follower.mnt, "--force"]
    with halfway(workspace, kill_at, *words) as restore:
        restore.send_signal(end)
        err = restore.communicate()[1]
    assert restore.returncode == -end
    assert end == signal.SIGKILL or f"dqlitefs app start {site.follower.mnt} --force" in err
    site.wait_standbys()
    assert [sql(site.follower, name, "SELECT x FROM t") for name in ("a.db", "z.db")] == ["old", "new"]

    (workspace.base / "empty").mkdir()
    for node in site.follower, site.leader:
        result = dqlitefs("import", workspace.base / "empty", node.mnt)
        assert result.code == 0 and "stays stopped" in result.err, result
    succeeds(*words)
    site.wait_start(site.follower, "old old")


def test_restore_keeps_the_maintenance_of_an_operator(site):
    succeeds("app", "stop", site.leader.mnt)
    result = dqlitefs("restore", site.backup, site.follower.mnt, "--force")
    assert result.code == 0 and "stays stopped, as it was" in result.err, result
    site.wait_standbys()
    succeeds("app", "start", site.follower.mnt)
    site.wait_start(site.leader, "old old")


@provokes("restore-unfinished")
def test_copies_of_half_a_restore_are_refused_or_named(workspace, node, kill_at):
    backup, archive = backup_of_two_databases(workspace, node), workspace.base / "archive"
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    before = node.status()["commit_index"]
    with halfway(workspace, kill_at, "restore", backup, node.mnt, "--force") as restore:
        restore.kill()
    shown = node.text_status()
    assert "a restore began" in shown and "repeat that command" in shown and "app start" not in shown, shown
    seen_everywhere([node], "restore-unfinished")
    archiver.wait_has(node.status()["commit_index"])
    archiver.end()
    good, rescue, exported = backup.read_bytes(), workspace.base / "b.tar", workspace.base / "exported"
    fails("is unchanged", "backup", node.mnt, backup)
    assert backup.read_bytes() == good
    fails("only as a rescue copy", "backup", node.mnt, rescue)
    fails("is a rescue copy", "restore", rescue, "--check")
    empty = Node(workspace, "empty").start().wait_settled()
    for options in [], ["--if-empty"]:
        fails("only 'restore --force' accepts", "restore", rescue, empty.mnt, *options)
        assert not list(empty.mnt.glob("*.db")) and empty.status()["maintenance"] is None
    assert dqlitefs("restore", rescue, empty.mnt, "--force").code == 1 and (empty.mnt / "z.db").exists()
    assert empty.status()["maintenance"] is None
    fails("only as a rescue copy", "restore", archive, workspace.base / "directory")
    fails("only as a rescue copy", "export", node.mnt, exported)
    assert (workspace.base / "directory/z.db").exists() and (exported / "z.db").exists()
    (exported / "a.db").write_text("earlier")
    fails("is unchanged", "export", node.mnt, exported)
    assert (exported / "a.db").read_text() == "earlier"
    fails("choose a time before", "restore", archive, node.mnt, "--force")
    late = Archiver(workspace, node, workspace.base / "late")  # its base lies within the restore
    late.wait_base()
    late.end()
    fails("choose a time before", "restore", late.folder, node.mnt, "--force")
    fails("did not finish", "app", "start", node.mnt)
    succeeds("restore", archive, node.mnt, "--force", "--to", str(before))
    assert [sql(node, name, "SELECT x FROM t") for name in ("a.db", "z.db")] == ["new", "new"]
    assert node.status()["maintenance"] is None


@contextmanager
def stopped_backup(workspace, node, backup):
    """Yields the process of a backup that has begun to copy, and continues when the block ends."""
    command = [PROGRAM, "backup", node.mnt, backup, "--rate", "8K", "--progress"]
    process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    workspace.children.append(process)
    assert "copying" in process.stderr.readline()
    process.send_signal(signal.SIGSTOP)
    yield process
    process.send_signal(signal.SIGCONT)


def test_backup_replaces_nothing_if_a_restore_begins_meanwhile(workspace, node, kill_at):
    backup = backup_of_two_databases(workspace, node)
    good = backup.read_bytes()
    with stopped_backup(workspace, node, backup) as process:
        with halfway(workspace, kill_at, "restore", backup, node.mnt, "--force") as restore:
            restore.kill()
    assert "is unchanged" in process.communicate()[1] and process.returncode == 1
    assert backup.read_bytes() == good


def test_restore_that_could_not_stop_the_application_spares_the_backup_too(workspace, node, kill_at, monkeypatch):
    backup, empty = backup_of_two_databases(workspace, node), Node(workspace, "empty")
    empty.start()
    good = backup.read_bytes()
    until("the node leads", lambda: empty.status()["leads"])
    with monkeypatch.context() as patch:
        patch.setenv("DQLITEFS_UNDER_RUN", "1")
        with halfway(workspace, kill_at, "restore", backup, empty.mnt, "--if-empty") as restore:
            restore.kill()
    assert empty.status()["maintenance"] is None and not (empty.mnt / "z.db").exists()
    fails("is unchanged", "backup", empty.mnt, backup)
    assert backup.read_bytes() == good
    fails("only as a rescue copy", "export", empty.mnt, workspace.base / "exported")
    succeeds("app", "start", empty.mnt, "--force")
    succeeds("backup", empty.mnt, backup)


def test_only_a_restore_fails_a_backup_during_maintenance(workspace, node, kill_at):
    backup = backup_of_two_databases(workspace, node)
    assert dqlitefs("app", "stop", node.mnt).code == 0
    for options in [], ["--via-copy"]:
        succeeds("backup", node.mnt, backup, *options)
    with halfway(workspace, kill_at, "restore", backup, node.mnt, "--force") as restore:
        restore.kill()
    fails("is unchanged", "backup", node.mnt, backup)
    succeeds("app", "start", node.mnt, "--force")
    for options in [], ["--via-copy"]:
        succeeds("backup", node.mnt, backup, *options)


def test_careless_restore_gets_the_right_command(workspace, shared_node):
    backup = workspace.base / "backup.tar"
    succeeds("backup", shared_node.mnt, backup)
    fails(f"dqlitefs restore {backup} {shared_node.mnt}", "restore", shared_node.mnt, backup, "--force")
    result = dqlitefs("restore", workspace.base, shared_node.mnt, "--to", "2", "minutes", "ago")
    assert result.code == 2 and "in quotes" in result.err, result


@pytest.mark.parametrize("command", ["backup", "restore"])
def test_end_of_the_daemon_is_named_as_the_cause(workspace, node, kill_at, command):
    backup = backup_of_two_databases(workspace, node)
    before = backup.read_bytes()
    restore = halfway(workspace, kill_at, "restore", backup, node.mnt, "--force")
    with stopped_backup(workspace, node, backup) if command == "backup" else restore as process:
        node.kill9()
    errors = process.communicate()[1]
    assert process.returncode == 1 and f"the daemon of {node.mnt} has ended" in errors, errors
    assert backup.read_bytes() == before and (command == "restore" or f"{backup} is unchanged" in errors)


def test_failed_restore_says_how_to_finish_or_abandon_it(workspace, node, kill_at):
    backup = backup_of_two_databases(workspace, node)
    with halfway(workspace, kill_at, "restore", backup, node.mnt, "--force") as restore:
        node.path("z.db").unlink()
        node.path("z.db").mkdir()
    last = restore.communicate()[1].splitlines()[-1]
    assert restore.returncode == 1 and "repeat the restore" in last and f"app start {node.mnt} --force" in last
    fails("--force", "app", "start", node.mnt)
    assert dqlitefs("app", "start", node.mnt, "--force").code == 0


def test_if_empty_lets_no_application_start_on_half_a_restore(workspace, node, kill_at):
    backup = backup_of_two_databases(workspace, node)
    with halfway(workspace, kill_at, "restore", backup, node.mnt, "--force") as restore:
        restore.kill()
        restore.wait()
    command = [PROGRAM, "restore", backup, node.mnt, "--if-empty"]
    at_boot = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    workspace.children.append(at_boot)
    assert f"app start {node.mnt} --force" in at_boot.stdout.readline() and at_boot.poll() is None
    succeeds("restore", backup, node.mnt, "--force")
    assert "the cluster is not empty" in at_boot.communicate()[0] and at_boot.returncode == 0


def kill_if_empty(workspace, node, kill_at):
    """Returns a new node with half a restore, the backup, and the words of the command."""
    backup = backup_of_two_databases(workspace, node)
    new = Node(workspace, "new").start().wait_settled()
    words = ["restore", backup, new.mnt, "--if-empty"]
    with halfway(workspace, kill_at, *words) as restore:
        restore.kill()
        restore.wait()
    return new, backup, words


def test_killed_if_empty_keeps_the_application_stopped_until_it_is_repeated(workspace, node, kill_at):
    new, _, words = kill_if_empty(workspace, node, kill_at)
    assert new.status()["maintenance"]["reason"] == "restore"
    command = [PROGRAM, "run", new.mnt, "--", "ls", new.mnt]
    run = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    workspace.children.append(run)
    assert "ls stays stopped" in run.stderr.readline()
    succeeds(*words)
    assert "z.db" in run.communicate()[0].split()


@pytest.mark.parametrize("end", ["restored", "abandoned"])
def test_killed_if_empty_does_not_resume_after_an_operator_has_ended_it(workspace, node, kill_at, end):
    new, backup, words = kill_if_empty(workspace, node, kill_at)
    succeeds(*(["restore", backup, new.mnt] if end == "restored" else ["app", "start", new.mnt]), "--force")
    new.path("z.db").unlink(missing_ok=True)
    result = dqlitefs(*words)
    assert result.code == 0 and "the cluster is not empty" in result.out + result.err, result
    assert not new.path("z.db").exists()
