"""An archiver on every node, all with one store, as `dqlitefs setup --archive-command` arranges it."""

import signal

import pytest

from archive_remotes import Directory, as_time, rows, uploaded_moment, wait_uploaded
from archives import Archiver
from harness import sql, until


@pytest.mark.parametrize("expires", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_no_moment_is_lost_with_the_leader_and_its_archiver(workspace, cluster, expires):
    remote, out = Directory(workspace), workspace.base / "out"
    options = ["--command", remote.upload, "--list", remote.list]
    if expires:
        options += ["--delete", remote.delete, "--keep", "8s", "--base-every", "500ms"]
    leader = cluster.wait_leader()
    sql(leader, "a.db", "CREATE TABLE t(x)")
    archivers = {n: Archiver(workspace, n, workspace.base / f"spool-{n.name}", *options) for n in cluster.nodes}
    for node in cluster.nodes:
        wait_uploaded(node, 0)  # no moment before a first base can be restored
    moments = []

    def commit(is_awaited=True):
        sql(leader, "a.db", f"INSERT INTO t VALUES({len(moments)})", busy_ms=20000)
        moments.append(None)
        if is_awaited:
            cluster.wait_shown("a.db")
            moments[-1] = uploaded_moment(*cluster.running)

    commit()
    first_bases = {name for name in remote.names() if "-base-" in name}
    if expires:
        until("the first bases have expired", lambda: commit() or not first_bases & set(remote.names()), 120)
    commit(is_awaited=False)
    archivers.pop(leader).end(signal.SIGKILL)
    leader.kill9()
    leader = cluster.wait_leader(other_than=leader)
    commit()
    for node in cluster.running:
        until("it has no problem", lambda node=node: not node.status()["archives"][0]["problem"], 60)
        assert not node.status()["archives"][0]["other_lines"]
    assert [archiver.end() for archiver in archivers.values()] == [0, 0]

    checked = remote.restore("--check")
    assert checked.code == 0, checked.err
    for count, moment in list(enumerate(moments, 1))[-1 if expires else 0 :]:
        if moment:
            result = remote.restore(out, *([] if expires else ["--to", as_time(moment)]))
            assert result.code == 0, result
            assert rows(out) == ",".join(map(str, range(count)))
