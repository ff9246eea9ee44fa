"""Backups, archives and exports wait for a repair. A file that no node has costs them only that file."""

import json
import shutil
import subprocess
import tarfile

import pytest

from archives import Archiver, files, restore
from fetching import PAGE, fill
from harness import PROGRAM, Cluster, Network, Node, flip, run, sql, sql_file, until

OPTIONS = ["--log-size", "4M", "--scrub-rate", "0", "--election-timeout", "2000"]
CONTENT = bytes(range(251)) * 200
LARGE = CONTENT * 80
ROWS = "SELECT count(*) FROM t"
NO_COPY = "no other node has a copy"


def restart(node):
    """Afterwards the daemon has no file open, and no start replays their content."""
    node.stop()
    node.start()


@pytest.fixture
def alone(workspace):
    node = Node(workspace, "alone", options=OPTIONS).start()
    node.path("folder").mkdir()
    node.path("folder/upload").write_bytes(CONTENT)
    node.path("large").write_bytes(LARGE)
    fill(node, "app.db", 20)
    fill(node, "other.db", 20)
    restart(node)
    return node


def members(backup):
    with tarfile.open(backup) as tar:
        return {member.name for member in tar if not member.isdir()} - {".dqlitefs-backup.json"}


def test_backup_leaves_out_only_what_is_lost(alone, workspace):
    backup = workspace.base / "backup.tar"
    alone.path("twin").hardlink_to(alone.path("folder/upload"))
    restart(alone)
    (alone.data / "folder/upload").unlink()
    (alone.data / "other.db").unlink()
    result = run([PROGRAM, "backup", alone.mnt, backup], 60)
    assert result.code == 1 and f"folder/upload is damaged, and {NO_COPY}" in result.err, result
    assert members(backup) == {"app.db", "large"}
    result = run([PROGRAM, "restore", backup, "--check"])
    assert result.code == 1 and all(f"lacks {name}\n" in result.err for name in ["twin", "other.db"]), result
    for name, code in ("app.db", 0), ("other.db", 1):
        assert run([PROGRAM, "backup", alone.mnt, workspace.base / f"{name}.tar", name]).code == code
        assert (workspace.base / f"{name}.tar").exists() == (code == 0)


@pytest.mark.parametrize("name, page", [("large", 700), ("other.db", 10)])
def test_backup_leaves_out_a_file_whose_damage_it_finds(alone, workspace, name, page):
    backup = workspace.base / "backup.tar"
    flip(alone.data / name, page * PAGE + 9)
    result = run([PROGRAM, "backup", alone.mnt, backup], 60)
    assert result.code == 1 and f"{name} is damaged, and {NO_COPY}" in result.err, result
    assert members(backup) == {"app.db", "other.db", "large", "folder/upload"} - {name}


def test_restore_from_a_base_without_a_file_names_it_and_spares_the_target(alone, workspace):
    archive, out = workspace.base / "archive", workspace.base / "out"
    (alone.data / "folder/upload").unlink()
    archiver = Archiver(workspace, alone, archive)
    archiver.wait_base()
    alone.path("folder/upload").rename(alone.path("folder/renamed"))
    sql(alone, "app.db", "INSERT INTO t VALUES(21, 'x')")
    archiver.end()
    assert "name=folder/upload" in archiver.log.read_text()

    for target in out, "--check":
        result = restore(archive, target)
        assert result.code == 1 and "lacks folder/renamed\n" in result.err, result
    assert not list((out / "folder").iterdir()) and (out / "large").read_bytes() == LARGE
    assert restore(archive, workspace.base / "sound", "--only", "app.db").code == 0
    result = restore(archive, workspace.base / "lost", "--only", "folder/renamed")
    assert result.code == 1 and "because it was damaged" in result.err, result

    target = Node(workspace, "target").start()
    target.path("folder").mkdir()
    for name in "folder/renamed", "extra":
        target.path(name).write_bytes(CONTENT)
    result = restore(archive, target.mnt, "--exact")
    assert result.code == 1 and "lacks folder/renamed\n" in result.err, result
    assert target.path("folder/renamed").read_bytes() == CONTENT and not target.path("extra").exists()
    assert sql(target, "app.db", ROWS) == "21"


def test_archive_keeps_and_restores_the_last_copy_until_the_file_is_removed(alone, workspace):
    archive, options = workspace.base / "archive", ["--base-every", "1s", "--keep", "1s"]
    archiver = Archiver(workspace, alone, archive)
    archiver.wait_base()
    archiver.end()
    whole = files(archive, "base")[0][2]
    (alone.data / "folder/upload").unlink()

    def outlives_a_base():
        """Runs an archiver until a base that it has written has expired."""
        earlier, seen = {path for _, _, path in files(archive, "base")}, set()

        def has_expired():
            sql(alone, "app.db", "UPDATE t SET x = random() WHERE i = 1")
            seen.update(path for _, _, path in files(archive, "base") if path not in earlier)
            return any(not path.exists() for path in seen)

        running = Archiver(workspace, alone, archive, *options)
        until("a base expires", has_expired, 60, 0.3)
        running.end()

    for _ in range(2):  # the second archiver knows of the loss only by the first one's files
        outlives_a_base()
        assert whole.exists()
    result = restore(archive, workspace.base / "out")
    assert result.code == 0 and (workspace.base / "out/folder/upload").read_bytes() == CONTENT, result
    assert restore(archive, "--check").code == 0

    shutil.copytree(archive, workspace.base / "copy")
    flip(workspace.base / "copy" / whole.name, whole.stat().st_size // 2)
    result = restore(workspace.base / "copy", workspace.base / "rest")
    assert result.code == 1 and "lacks folder/upload\n" in result.err, result
    assert (workspace.base / "rest/large").read_bytes() == LARGE

    alone.path("folder/upload").unlink()
    outlives_a_base()
    assert not whole.exists()


def test_no_archiver_expires_the_last_copy_in_a_shared_store(alone, workspace):
    """Each server's archiver uploads to the same store, and has its own last base before the loss."""
    store, listings = workspace.base / "store", workspace.base / "listings"
    store.mkdir()
    listings.touch()
    options = ["--command", f'cp "$1" {store}', "--list", f"echo >> {listings}; ls {store}"]
    expiring = [*options, "--delete", f'rm -f "{store}/$1"', "--keep", "1s"]

    def has_bases(count):
        sql(alone, "app.db", "UPDATE t SET x = random() WHERE i = 1")
        return len(files(store, "base")) >= count

    for count, name in enumerate(["first", "second"], 1):
        archiver = Archiver(workspace, alone, workspace.base / name, *options)
        until("a base is uploaded", lambda count=count: has_bases(count), 60, 0.3)
        archiver.end()
    whole = [path for _, _, path in files(store, "base")]
    (alone.data / "folder/upload").unlink()

    archiver = Archiver(workspace, alone, workspace.base / "second", *expiring, "--base-every", "1s")
    until("bases outlive --keep", lambda: has_bases(6) or not whole[0].exists(), 60, 0.3)
    looks = listings.stat().st_size
    until("a whole expiry has run since", lambda: listings.stat().st_size >= looks + 2, 60)
    archiver.end()
    assert all(path.exists() for path in whole)
    result = restore(store, workspace.base / "out")
    assert result.code == 0 and (workspace.base / "out/folder/upload").read_bytes() == CONTENT, result

    alone.path("folder/upload").unlink()
    Archiver(workspace, alone, workspace.base / "second", *expiring)
    until("they expire", lambda: not any(path.exists() for path in whole), 60)


def test_restore_takes_a_file_from_the_base_of_another_archiver(alone, workspace):
    """The second archiver begins after the loss, so it knows no base with the file."""
    store = workspace.base / "store"
    store.mkdir()
    for count, name in enumerate(["first", "second"], 1):
        archiver = Archiver(workspace, alone, workspace.base / name, "--command", f'cp "$1" {store}')
        until("a base is uploaded", lambda count=count: len(files(store, "base")) == count, 60)
        sql(alone, "app.db", f"INSERT INTO t VALUES({20 + count}, 'x')")
        if name == "first":
            first = archiver
            (alone.data / "folder/upload").unlink()
    assert (first.end(), archiver.end()) == (0, 1) and "name=folder/upload" in archiver.log.read_text()
    result = restore(store, workspace.base / "out")
    assert result.code == 0 and (workspace.base / "out/folder/upload").read_bytes() == CONTENT, result
    assert sql_file(workspace.base / "out/app.db", ROWS) == "22"


def test_file_that_is_put_back_gets_a_new_base(alone, workspace):
    archive, aside = workspace.base / "archive", workspace.base / "aside"
    (alone.data / "folder/upload").rename(aside)
    archiver = Archiver(workspace, alone, archive)
    archiver.wait_base()
    aside.rename(alone.data / "folder/upload")
    archiver.wait_base(2)
    archiver.end()
    result = restore(archive, workspace.base / "out")
    assert result.code == 0 and (workspace.base / "out/folder/upload").read_bytes() == CONTENT, result


def test_commits_to_an_omitted_database_cost_a_restore_only_that_database(alone, workspace):
    archive, aside, out = (workspace.base / name for name in ["archive", "aside", "out"])
    (alone.data / "other.db").rename(aside)
    archiver = Archiver(workspace, alone, archive, "--interval", "60")  # it looks for the file once a minute
    archiver.wait_base()
    assert run([PROGRAM, "backup", alone.mnt, workspace.base / "backup.tar"]).code == 1
    aside.rename(alone.data / "other.db")
    until("it is repaired", lambda: not alone.database("other.db")["repair"])
    for name in "other.db", "app.db":
        sql(alone, name, "INSERT INTO t VALUES(21, 'x')")
    archiver.end()
    result = restore(archive, out)
    assert result.code == 1 and "lacks other.db\n" in result.err, result
    assert sorted(path.name for path in out.iterdir()) == ["app.db", "folder", "large"]


def test_verify_finds_a_lost_symbolic_link(workspace):
    cluster = Cluster(workspace, 2, OPTIONS).start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.path("link").symlink_to("nowhere")
    cluster.wait_equal()
    result = run([PROGRAM, "verify", leader.mnt, "--json"])
    assert (result.code, json.loads(result.out)) == (0, []), result
    restart(follower)
    until("the follower serves", lambda: follower.status()["state"] == "serving")
    (follower.data / "link").unlink()
    result = run([PROGRAM, "verify", leader.mnt, "--json"])
    assert result.code == 6, result
    assert [(line["name"], line["result"]) for line in json.loads(result.out)] == [("link", "DAMAGED")]


@pytest.fixture
def pair(workspace):
    """A network, and a cluster whose second node has no file open."""
    network = Network(workspace, 2)
    cluster = Cluster(workspace, 2, OPTIONS, network.hosts, network.prefixes()).start()
    cluster.leader().path("video").write_bytes(LARGE)
    cluster.leader().path("upload").write_bytes(CONTENT)
    fill(cluster.leader(), "app.db", 1000)
    cluster.wait_equal()
    restart(cluster.nodes[1])
    until("it serves", lambda: cluster.nodes[1].status()["state"] == "serving")
    return network, cluster


@pytest.mark.parametrize(
    "name, command",
    [
        ("video", ["backup"]),
        ("app.db", ["backup"]),
        ("video", ["export"]),
        ("video", ["archive"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "".join(value),
)
def test_command_waits_for_a_slow_repair(pair, workspace, name, command):
    network, cluster = pair
    node, log, copy, out = cluster.nodes[1], *(workspace.base / each for each in ["log", "copy", "out"])
    shape = ["netns", "exec", network.hub, "tc", "qdisc"]
    network.ip(*shape, "add", "dev", "p1", "root", "tbf", "rate", "500kbit", "burst", "64k", "latency", "50ms")
    (node.data / name).unlink()
    with log.open("w") as errors:
        process = subprocess.Popen([PROGRAM, *command, node.mnt, copy], stderr=errors)
    workspace.children.append(process)
    until("it waits", lambda: "waiting for the repair" in log.read_text() or process.poll() is not None, 60)
    assert process.poll() is None, log.read_text()
    network.ip(*shape, "del", "dev", "p1", "root")
    if command == ["archive"]:
        until("there is a base", lambda: files(copy, "base"), 60)
        process.terminate()
    assert process.wait(60) == 0, log.read_text()
    if command == ["export"]:
        out = copy
    else:
        assert restore(copy, out).code == 0
    assert (out / "video").read_bytes() == LARGE and (out / "app.db").stat().st_size > 1000 * PAGE


def test_no_command_advises_removing_a_file_that_a_silent_node_has(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    for name in "upload", "other":
        cluster.leader().path(name).write_bytes(CONTENT)
    cluster.wait_equal()
    for node in cluster.nodes:
        restart(node)
        until("it serves", lambda node=node: node.status()["state"] == "serving")
    cluster.wait_follows()
    cluster.followers()[0].stop()
    for node in cluster.running:
        (node.data / "upload").unlink()
    for number, command in enumerate([["backup"], ["export"]]):
        result = run([PROGRAM, *command, cluster.wait_leader().mnt, workspace.base / f"{number}.tar"], 60)
        assert result.code == 1 and "start the other nodes" in result.err, result
        assert NO_COPY not in result.err and "remove" not in result.err, result
    assert members(workspace.base / "0.tar") == {"other"}
    assert [path.name for path in (workspace.base / "1.tar").iterdir()] == ["other"]
