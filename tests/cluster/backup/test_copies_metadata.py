"""Every kind of copy keeps the same metadata, and `restore --check` covers it."""

import os
import random
import shutil

import pytest

from archives import Archiver
from copies import describe, dqlitefs, empty, fails, grow, succeeds, xattrs_of
from harness import TOP, Connection, Node, run, sql, until

NAMES = ["d/e/text", "d/e/empty", "d/e/link", "d/wal.db", "d/plain.db", "d/void", "d/e", "d"]
XATTRS = ["user.short", "user." + "a" * 130, "user." + "\u044f" * 22, "user." + "\u044f" * 125]


@pytest.fixture
def node(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start()
    until("the node leads", lambda: node.status()["leads"])
    return node


def metadata(root):
    """Opens no database, whose side files would change the time of its directory."""
    found = {}
    for name in NAMES:
        path = root / name
        st = path.lstat()
        rest = os.readlink(path) if path.is_symlink() else xattrs_of(path)
        found[name] = (st.st_mtime_ns, oct(st.st_mode), st.st_uid, st.st_gid, rest)
    return found


def fill(node):
    node.path("d/e").mkdir(parents=True)
    node.path("d/void").mkdir()
    node.path("d/e/text").write_text("text")
    node.path("d/e/empty").touch()
    node.path("d/e/link").symlink_to("far/" * 40)
    sql(node, "d/wal.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    sql(node, "d/plain.db", "CREATE TABLE t(x)")
    for i, path in enumerate(map(node.path, NAMES)):
        os.chown(path, 3_000_000 + i, 20 + i, follow_symlinks=False)
        if not path.is_symlink():
            path.chmod(0o3750 if path.is_dir() else 0o6750)
            for name in XATTRS:
                os.setxattr(path, name, b"value")
        seconds = {"d/void": -86400, "d/e/empty": 9_000_000_000}.get(NAMES[i], 1_500_000_000 + i)
        os.utime(path, ns=(0, seconds * 10**9 + 123_456_789), follow_symlinks=False)
    return metadata(node.mnt)


@pytest.mark.parametrize("way", ["backup", "via-copy", "export", "base", "log"])
def test_metadata_survives_the_way_out_and_back(workspace, node, way):
    source, out = workspace.base / "source", workspace.base / "out"
    if way == "log":
        node.path("first").touch()
        archiver = Archiver(workspace, node, source)
        archiver.wait_base()
    wanted = fill(node)
    if way == "base":
        archiver = Archiver(workspace, node, source)
        archiver.wait_base()
    if way in ("base", "log"):
        assert archiver.end() == 0
        succeeds("restore", source, out)
        assert metadata(out) == wanted
    elif way == "export":
        succeeds("export", node.mnt, source)
        assert metadata(source) == wanted
    else:
        succeeds("backup", node.mnt, source, *(["--via-copy"] if way == "via-copy" else []))
    empty(node.mnt)
    options = ["--if-empty"] if way == "base" else []
    succeeds("import" if way == "export" else "restore", source, node.mnt, *options)
    assert metadata(node.mnt) == wanted


def test_export_of_commits_in_the_wal_has_their_time(workspace, node, tmp_path):
    sql(node, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    os.utime(node.path("a.db"), (1, 1))
    with Connection(node, "a.db", busy_ms=10000) as writer:
        writer.execute("INSERT INTO t VALUES(1)")
        committed = os.stat(node.path("a.db-wal")).st_mtime_ns
        succeeds("export", node.mnt, tmp_path / "out")
    assert (tmp_path / "out/a.db").stat().st_mtime_ns >= committed


def test_second_export_updates_directories_and_links(workspace, node):
    out = workspace.base / "out"
    fill(node)
    succeeds("export", node.mnt, out)
    node.path("d/e/link").unlink()
    node.path("d/e/link").symlink_to("near")
    node.path("d/e").chmod(0o700)
    os.removexattr(node.path("d/e"), XATTRS[0])
    wanted = metadata(node.mnt)
    succeeds("export", node.mnt, out)
    assert metadata(out) == wanted


def test_only_a_database_that_is_overwritten_in_place_gets_no_new_set_id_bits(workspace, node):
    file, paths = workspace.base / "backup.tar", [node.path("a.db"), node.path("text")]
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("text").write_text("text")
    for path in paths:
        path.chmod(0o4750)
    succeeds("backup", node.mnt, file)
    for path in paths:
        os.chown(path, -1, 7)
    result = dqlitefs("restore", file, node.mnt, "--force")
    assert result.code == 1 and "a.db has lost its set-ID bits" in result.err, result
    assert [path.stat().st_mode & 0o7777 for path in paths] == [0o750, 0o4750]


def test_check_notices_damaged_metadata(workspace, node):
    file = workspace.base / "backup.tar"
    fill(node)
    succeeds("backup", node.mnt, file)
    succeeds("restore", file, "--check")
    sound = file.read_bytes()
    for part in (b"mtime=15", b".123456789", b"uid=3", b"linkpath=far", b"user.short", b"=value"):
        file.write_bytes(sound.replace(part, part[:-1] + b"4", 1))
        fails("does not match its checksum", "restore", file, "--check")


@pytest.mark.soak
@pytest.mark.limit(900)
def test_newer_libarchive_loses_no_attribute(workspace, node):
    prefix = TOP / "build/third-party/libarchive"
    library, file = prefix / "lib/libarchive.so.13", workspace.base / "backup.tar.zst"
    if not library.exists():
        if not shutil.which("micromamba"):
            pytest.skip("needs micromamba, for libarchive 3.8")
        result = run(["micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", "libarchive>=3.8"], 600)
        assert result.code == 0, result
    fill(node)
    grow(node.mnt, random.Random(1), 300)
    wanted, newer = describe(node.mnt), {"LD_PRELOAD": str(library)}
    for writer, reader in (({}, newer), (newer, newer), (newer, {})):
        succeeds("backup", node.mnt, file, env=writer)
        empty(node.mnt)
        succeeds("restore", file, node.mnt, env=reader)
        assert describe(node.mnt) == wanted
