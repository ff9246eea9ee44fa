"""Copies from a node that has lost its cluster carry their true age, and replace nothing newer."""

import json
import tarfile
import time
from datetime import datetime

import pytest

from archives import Archiver, files
from copies import dqlitefs, fails, succeeds
from harness import Cluster, sql, sql_file, until
from preloads import preloaded


def listed(backup):
    with tarfile.open(backup) as tar:
        return json.load(tar.extractfile(".dqlitefs-backup.json"))


@pytest.mark.soak(unless=["strict"])
@pytest.mark.parametrize("options", [[], ["--reads=fresh"], ["--reads=eventual"]], ids=["strict", "fresh", "eventual"])
def test_stale_node_dates_its_copies_and_spares_newer_ones(workspace, tmp_path_factory, options):
    began = time.time()
    cluster = Cluster(workspace, 3, options).start()
    leader, (stale, other) = cluster.wait_follows(), cluster.followers()
    older, newer, export, archive = (workspace.base / name for name in ("old.tar", "new.tar", "export", "archive"))
    sql(leader, "a.db", "CREATE TABLE t(x)")
    # A stale node dates its data up to two election timeouts and two seconds too early, so this backup is a day old.
    day_back = {"LD_PRELOAD": str(preloaded(tmp_path_factory, "day_back")), "DAY_BACK": str(workspace.base)}
    succeeds("backup", leader.mnt, older, env=day_back)
    sql(leader, "a.db", "INSERT INTO t VALUES(1)")
    cluster.wait_equal()
    succeeds("backup", leader.mnt, newer)
    succeeds("export", leader.mnt, export)
    other.kill9()
    leader.kill9()
    until("the node is stale", lambda: stale.status()["leader"] is None)
    cut = time.time()
    archiver = Archiver(workspace, stale, archive)

    fails("may be newer", "backup", stale.mnt, newer)
    succeeds("restore", newer, "--check")
    sql_file(export / "a.db", "INSERT INTO t VALUES(2)")
    fails("may be newer", "export", stale.mnt, export)
    assert sql_file(export / "a.db", "SELECT max(x) FROM t") == "2"

    result = dqlitefs("backup", stale.mnt, older)
    assert result.code == 1 and f"as of {listed(older)['taken']}" in result.err, result
    assert began - 10 < datetime.strptime(listed(older)["taken"], "%Y-%m-%dT%H:%M:%S%z").timestamp() < cut + 1
    fails("cut off", "restore", older, "--check")
    fails("cut off", "restore", older, workspace.base / "restored")
    fails("only a rescue copy", "export", stale.mnt, workspace.base / "rescue")
    for folder in "restored", "rescue":
        assert sql_file(workspace.base / folder / "a.db", "SELECT x FROM t") == "1"

    until("the archiver names the cause", lambda: "no leader, or is catching up" in stale.text_status())
    assert not files(archive, "base")
    cluster.restart_dead()
    archiver.wait_base()
