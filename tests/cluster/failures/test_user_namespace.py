"""The root of a user namespace, as in an unprivileged container, cannot mount the fusectl that the guard needs."""

import json
import os
import subprocess

from harness import PROGRAM, PYTHON, WORKERS, Cluster, Node, run, sql, until
from preloads import preloaded
from processes import check_ended

ENTER = """
"$0" -IS "$1" --in-private-namespace && mount -n -t "$2" none /sys/fs/fuse/connections &&
mount -n -o "remount,bind,$3" /sys/fs/fuse/connections &&
exec unshare --map-root-user --mount sh -c 'echo ready; exec cat'
"""


def start(workspace, command):
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    workspace.children.append(process)
    return process


def container(workspace, file_system, access="rw"):
    """Returns the prefix that enters it. The host has mounted `file_system` at the place of fusectl."""
    words = [PYTHON, WORKERS / "detach_fuse.py", file_system, access]
    holder = start(workspace, ["unshare", "--mount", "sh", "-c", ENTER, *words])
    assert holder.stdout.readline() == "ready\n"
    return ["nsenter", f"--target={holder.pid}", "--user", "--mount", "--preserve-credentials"]


def test_killed_daemon_ends_by_the_fusectl_of_the_host(workspace, db, tmp_path_factory):
    """With a flush at each close, the daemon's last thread waits for its own mount, as in test_last_thread.py."""
    inside = container(workspace, "fusectl")
    leader = Cluster(workspace, 1).start().leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    old_kernel = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'always_flush')}"]
    node = Node(workspace, "inside", options=["--fuse-uring=off"], prefix=[*inside, *old_kernel])
    node.launch(leader.address)
    until("the node has the database", lambda: run([*inside, "test", "-s", node.path(db)]).code == 0)
    application = start(workspace, [*inside, "sqlite3", "-cmd", ".timeout 60000", node.path(db)])

    def rows():
        print("SELECT count(*) FROM t;", file=application.stdin, flush=True)
        return int(application.stdout.readline())

    assert rows() == 0
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=60000)
    until("the row is applied", lambda: rows() == 1)
    connection = os.minor(int(run([*inside, "stat", "--format=%d", node.mnt]).out))
    with open(f"/proc/{node.process.pid}/root/sys/fs/fuse/connections/{connection}/abort", "wb", 0) as abort:
        try:
            result = run([PYTHON, "-B", WORKERS / "exits_last.py", str(node.process.pid), "fsd-guarded"])
            assert result.code == 0, result
            check_ended(node)
        finally:
            abort.write(b"1")  # the workspace does not see this mount, so it could not free a daemon that hangs
    assert "the mount has no guard" not in node.log_text()


def test_doctor_names_a_missing_or_read_only_fusectl(workspace):
    def finding(*mount):
        report = json.loads(run([*container(workspace, *mount), PROGRAM, "doctor", "--json"]).out)
        return [check for check in report["checks"] if check["name"] == "fusectl"]

    assert not finding("fusectl")
    for unusable in finding("tmpfs"), finding("fusectl", "ro"):
        assert [check["status"] for check in unusable] == ["limited"]
        assert "/sys/fs/fuse/connections" in unusable[0]["remedy"]
