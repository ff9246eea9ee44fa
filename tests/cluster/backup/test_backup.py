"""`dqlitefs backup` and `dqlitefs restore`."""

import io
import json
import os
import shutil
import subprocess
import tarfile
import textwrap

import pytest

from backups import backup, ok, unpack
from harness import PROGRAM, PYTHON, Cluster, Connection, run, sql, sql_file, tree, until

# Each row is in the first database, and committed, before it is in the second.
PAIRS = """
    import sqlite3, sys
    one, two = (sqlite3.connect(name, timeout=30, isolation_level=None) for name in ("one.db", "two.db"))
    for i in range(1000000):
        one.execute("INSERT INTO t VALUES(?, randomblob(300))", [i])
        two.execute("INSERT INTO t VALUES(?, randomblob(300))", [i])
        if not i:
            print("begins", flush=True)
    """


def restore(node, file, *options, timeout=60):
    return run([PROGRAM, "restore", file, node.mnt, *options], timeout)


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_databases_are_as_of_one_moment(shared_cluster, workspace, mode, soak):
    leader, follower = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    for db in ("one.db", "two.db"):
        sql(leader, db, f"PRAGMA journal_mode={mode}; DROP TABLE IF EXISTS t; CREATE TABLE t(i, x)", busy_ms=5000)
    for db in ("one.db", "two.db"):
        shared_cluster.wait_shown(db)
    with subprocess.Popen(
        [PYTHON, "-c", textwrap.dedent(PAIRS)], cwd=leader.mnt, stdout=subprocess.PIPE, text=True
    ) as writer:
        workspace.children.append(writer)
        assert writer.stdout.readline() == "begins\n"
        nodes = (leader, follower) * (4 if soak else 1)
        for i, node in enumerate(nodes):
            result = backup(node, workspace.base / f"{i}.tar")
            assert result.code == 0 and not result.err, result
        assert writer.poll() is None, "it went on all the time"
        writer.kill()
    for i in range(len(nodes)):
        folder = unpack(workspace.base / f"{i}.tar", workspace.base / str(i))
        seen = [int(sql_file(folder / db, "SELECT count(*) FROM t")) for db in ("one.db", "two.db")]
        assert seen[0] and seen[0] - seen[1] in (0, 1), seen
        assert all(sql_file(folder / db, "PRAGMA integrity_check") == "ok" for db in ("one.db", "two.db"))


def test_databases_that_come_meanwhile_do_not_stop_it(node, workspace, soak):
    script = """
        import itertools, os, sqlite3, time
        for i in itertools.count():
            with sqlite3.connect(f"{i}.db", timeout=30) as db:
                db.execute("CREATE TABLE t(x)")
            db.close()
            if i >= 20:
                os.unlink(f"{i - 20}.db")
            if i == 20:
                print("begins", flush=True)
            time.sleep(0.02)
        """
    maker = subprocess.Popen([PYTHON, "-c", textwrap.dedent(script)], cwd=node.mnt, stdout=subprocess.PIPE)
    workspace.children.append(maker)
    assert maker.stdout.readline()
    for i in range(20 if soak else 4):
        result = backup(node, workspace.base / f"{i}.tar")
        assert result.code == 0 and not result.err, result
    assert maker.poll() is None


def test_what_was_backed_up_is_restored(shared_cluster, workspace):
    leader = shared_cluster.wait_follows()
    place = leader.path("place")
    ok("mkdir", "-m", "750", place, place / "sub")
    sql(leader, "place/a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES(7)")
    sql(leader, "place/plain", "CREATE TABLE t(x); INSERT INTO t VALUES(8)")
    (place / "sub" / "text").write_text("text")
    os.utime(place / "sub" / "text", ns=(5, 6_000_000_007))
    os.chown(place / "sub" / "text", 12, 34)
    os.symlink("sub/text", place / "link")
    odd = os.fsencode(place) + b"/\xfe\n\xc3\xbc"
    with open(odd, "wb") as file:
        file.write(os.urandom(1_200_000))
    (place / "app.pid").write_text("4711")
    (place / "etilqs_1").write_text("local")
    file = workspace.base / "backup.tar.zst"
    assert backup(leader, file).code == 0
    before = tree(place)

    refused = restore(leader, file)
    assert refused.code == 1 and "place/a.db already" in refused.err and "--force" in refused.err, refused
    sql(leader, "place/a.db", "INSERT INTO t VALUES(9)")
    assert restore(leader, file, "--force").code == 0
    assert sql(leader, "place/a.db", "SELECT * FROM t") == "7"

    for path in leader.mnt.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)  # a -journal goes with its database
    result = restore(leader, file)
    assert result.code == 0 and not result.err, result
    del before["etilqs_1"]
    assert tree(place) == before
    assert os.stat(place / "sub" / "text").st_mtime_ns == 6_000_000_007
    for name, content in (("place/a.db", "7"), ("place/plain", "8")):
        assert shared_cluster.wait_same(name, "SELECT * FROM t") == content


def test_link_in_the_place_of_a_directory_leads_nowhere(shared_cluster, workspace):
    """Who can write to the mount could lead root's restore to any directory of the machine."""
    leader = shared_cluster.wait_follows()
    place, outside, file = leader.path("led"), workspace.base / "outside", workspace.base / "led.tar"
    outside.mkdir(mode=0o700)
    ok("mkdir", "-p", "-m", "755", place / "sub")
    ok("touch", place / "sub" / "text")
    assert backup(leader, file).code == 0
    ok("rm", "-r", place)
    ok("ln", "-s", outside, place)
    result = restore(leader, file, "--force")
    assert result.code == 1 and "cannot restore led" in result.err, result
    ok("rm", place)
    assert restore(leader, file, "--force").code == 0 and (place / "sub" / "text").exists()

    turned = workspace.base / "turned.tar"  # the backup itself has the link
    with tarfile.open(file) as old, tarfile.open(turned, "w") as new:
        for member in old:
            if member.name == "led":
                member.type, member.linkname = tarfile.SYMTYPE, str(outside)
            content = old.extractfile(member).read() if member.isreg() else b""
            if member.name == ".dqlitefs-backup.json":  # as an older one, whose list does not cover links
                listed = json.loads(content)
                del listed["metadata_sum"], listed["list_sha256"]
                content = json.dumps(listed).encode().ljust(member.size)
            new.addfile(member, io.BytesIO(content))
    ok("rm", "-r", place)
    result = restore(leader, turned, "--force")
    assert result.code == 1 and "symbolic link" in result.err, result
    assert not list(outside.iterdir()) and outside.stat().st_mode & 0o777 == 0o700


def test_databases_that_are_named_are_backed_up_alone(shared_cluster, workspace):
    leader = shared_cluster.wait_follows()
    ok("mkdir", leader.path("named"), leader.path("other"))
    for db in ("named/a.db", "named/b.db", "other/a.db"):
        sql(leader, db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    ok("touch", leader.path("named/text"))
    file = workspace.base / "named.tar"
    result = backup(leader, file, "named/a.db")
    assert result.code == 0 and result.out.startswith("backed up 1 database "), result
    names = run(["tar", "tf", file]).out.split()
    assert [name.rstrip("/") for name in names if "dqlitefs" not in name] == ["named", "named/a.db"], names
    result = backup(leader, workspace.base / "none.tar", "named/a.db", "c.db")
    assert result.code == 1 and "there is no database c.db" in result.err, result
    assert not list(workspace.base.glob("none*"))
    for db in ("named/a.db", "named/b.db"):
        sql(leader, db, "INSERT INTO t VALUES(2)")
    assert restore(leader, file, "--force").code == 0
    assert [sql(leader, f"named/{db}.db", "SELECT max(x) FROM t") for db in "ab"] == ["1", "2"]


def test_pipes_and_what_is_damaged(shared_cluster, workspace):
    leader = shared_cluster.wait_follows()
    sql(leader, "piped.db", "CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(300000))")
    file = workspace.base / "piped"
    with open(file, "wb") as out:
        assert subprocess.run([PROGRAM, "backup", leader.mnt, "-"], stdout=out, timeout=60, check=True)
    content = file.read_bytes()
    hurt = bytes([content[150_000] ^ 0xFF])
    leader.path("piped.db").unlink()
    for i, (damaged, why) in enumerate(
        (
            (content[:200_000], "use another"),
            (content[:150_000] + hurt + content[150_001:], "damaged"),
            (b"text", f"cannot read the backup {workspace.base}/bad2: "),
        )
    ):
        bad = workspace.base / f"bad{i}"
        bad.write_bytes(damaged)
        result = restore(leader, bad, "--force")
        assert result.code == 1 and why in result.err, result
        assert not leader.path("piped.db").exists()
    with open(file, "rb") as source:
        command = [PROGRAM, "restore", "-", leader.mnt, "--force"]
        assert subprocess.run(command, stdin=source, timeout=60, check=False).returncode == 0
    assert sql(leader, "piped.db", "SELECT length(x) FROM t") == "300000"


def test_replicated_files_with_local_names(workspace):
    """A backup has them and no local file, and a restore replicates them again."""
    cluster = Cluster(workspace, 2, ["--local=*.lock", "--local=*.lck", "--local=*.pid"]).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    here, there = leader.path("named"), follower.path("named")
    here.mkdir()
    (here / "app.pid").write_text("local")
    for name, text in (("deploy.lock", "gems"), ("empty.lck", "")):
        (here / "new").write_text(text)
        (here / "new").chmod(0o640)
        os.utime(here / "new", (1000, 1000))
        (here / "new").rename(here / name)
    (here / "new").symlink_to("deploy.lock")
    (here / "new").rename(here / "link.pid")
    names = ["deploy.lock", "empty.lck", "link.pid"]
    for i, options in enumerate(([], ["--via-copy"])):
        assert (result := backup(leader, workspace.base / f"{i}.tar", *options)).code == 0, result
        folder = unpack(workspace.base / f"{i}.tar", workspace.base / str(i))
        assert sorted(os.listdir(folder / "named")) == names
    ok(PROGRAM, "export", leader.mnt, workspace.base / "exported")
    assert (workspace.base / "exported/named/deploy.lock").read_text() == "gems"
    assert "named/deploy.lock" in run([PROGRAM, "verify", leader.mnt, "--json"], 60).out

    shutil.rmtree(here)
    until("the other node has removed them", lambda: not there.exists())
    result = restore(leader, workspace.base / "0.tar", "--force")
    assert result.code == 0 and not result.err, result
    until("the other node has them", lambda: there.exists() and sorted(os.listdir(there)) == names)
    assert (there / "link.pid").read_text() == "gems"
    for name in names[:2]:
        assert ((there / name).stat().st_mode & 0o777, (there / name).stat().st_mtime) == (0o640, 1000)

    shutil.rmtree(here)
    result = run([PROGRAM, "import", folder / "named", leader.mnt], 60)
    assert result.code == 0 and all(f"{name} was imported as a local file" in result.err for name in names), result
    for name in names:
        leader.path(name).unlink()


def test_transaction_that_does_not_end(node, workspace):
    """Nothing is held up for it, and the backup has what was committed."""
    sql(node, "a.db", "CREATE TABLE t(x)")
    file = workspace.base / "backup.tar"
    with Connection(node, "a.db") as writer:
        writer.execute("BEGIN IMMEDIATE")
        writer.execute("INSERT INTO t VALUES(0)")
        result = backup(node, file)
        assert result.code == 0, result
        assert sql_file(unpack(file, workspace.base / "unpacked") / "a.db", "SELECT count(*) FROM t") == "0"
        writer.execute("INSERT INTO t VALUES(1)")
        writer.execute("COMMIT")
    assert backup(node, file).code == 0
    refused = backup(node, node.path("backup.tar"))
    assert refused.code == 1 and "in the mount" in refused.err, refused
    assert not node.path("backup.tar.part").exists()
    assert sql(node, "a.db", "INSERT INTO t VALUES(2); SELECT 1", busy_ms=10000) == "1"  # all can write again


def test_backup_replaces_only_what_may_be_a_backup(node, tmp_path):
    notes, latest = tmp_path / "notes.txt", tmp_path / "latest"
    notes.write_text("text")
    result = backup(node, notes)
    assert result.code == 1 and "is not a backup, and stays" in result.err and notes.read_text() == "text", result
    for ending in "", ".gz", ".xz", ".lz4", ".zst":
        file = tmp_path / f"damaged.tar{ending}"
        file.write_bytes(bytes(1000))
        assert backup(node, file).code == 0
        assert backup(node, file.rename(latest)).code == 0
    latest.write_text("")  # as mktemp leaves it
    assert backup(node, latest).code == 0
