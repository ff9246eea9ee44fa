"""Files that are less or more than a database keep their bytes in each kind of copy."""

import re
import tarfile

import pytest

from backups import pack, traced
from copies import empty, fails, make_database, succeeds
from harness import LEVEL, Node, Workspace, sql, until


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        node = Node(workspace, "n1").start()
        until("the newest level", lambda: node.status()["format"]["needed"] == LEVEL)
        yield node


@pytest.fixture
def node(shared):
    empty(shared.mnt)
    return shared


@pytest.fixture(params=[1, 2], ids=["wal", "delete"])
def image(request, tmp_path):
    make_database(tmp_path / "image", ["x" * 20000] * request.param)
    return (tmp_path / "image").read_bytes()


def upload(node, **files):
    for name, data in files.items():
        node.path(name).write_bytes(data)
    return files


def members(path):
    with tarfile.open(path) as tar:
        return {one.name: tar.extractfile(one).read() for one in tar if not one.name.startswith(".")}


def test_backup_keeps_regular_files_with_a_database_header(node, image, tmp_path):
    files = upload(node, part=image[:5000], signed=image + b"signature", magic=image[:16])
    node.path("link").hardlink_to(node.path("part"))
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    assert members(tmp_path / "a.tar") == files | {"link": files["part"]}


def test_export_keeps_regular_files_with_a_database_header(node, image, tmp_path):
    files = upload(node, part=image[:5000], magic=image[:16])
    succeeds("export", node.mnt, tmp_path / "export")
    assert {path.name: path.read_bytes() for path in (tmp_path / "export").iterdir()} == files


def test_base_keeps_the_bytes_behind_a_database(node, image, tmp_path):
    files = upload(node, zeros=image + bytes(7), pages=image + b"x" * 8192, signed=image + b"signature")
    node.stop()  # its snapshot puts the files into the base
    node.start()
    until("it leads", lambda: node.status()["role"] == "leader")
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    assert members(tmp_path / "a.tar") == files


def test_import_replaces_only_the_start_of_the_same_database(node, image, tmp_path):
    other = upload(node, image=image[:8191] + b"?")
    fails("another file of that name", "import", tmp_path, node.mnt)
    assert node.path("image").read_bytes() == other["image"]
    upload(node, image=image[:8192])
    succeeds("import", tmp_path, node.mnt)
    assert node.path("image").read_bytes() == image
    sql(node, "image", "INSERT INTO t VALUES(1)", busy_ms=10000)


@pytest.mark.parametrize("image", [1, 2], ids=["wal", "delete"], indirect=True)
def test_restore_tells_a_partial_upload_from_damage(node, image, tmp_path):
    files = upload(node, part=image[:5000], signed=image + b"signature", magic=image[:16], **{"empty.db": b""})
    counts = "1 database and 3 other files"
    assert re.search("1 database .* 3 other files", succeeds("backup", node.mnt, tmp_path / "a.tar").out)
    assert counts in succeeds("restore", tmp_path / "a.tar", "--check").out
    empty(node.mnt)
    assert counts in succeeds("restore", tmp_path / "a.tar", node.mnt).out
    assert {name: node.path(name).read_bytes() for name in files} == files
    damaged = pack(tmp_path / "b.tar", {"cut": image[:-1]})
    fails("does not fit its header", "restore", damaged, "--check")
    fails("no complete database", "restore", damaged, node.mnt)
    assert "maintenance is off" in succeeds("app", "start", node.mnt, "--force").out  # the node is shared


@pytest.mark.parametrize("is_linked", [False, True])
def test_killed_restore_leaves_each_name_as_it_was(node, tmp_path, is_linked):
    new = b"new" * 1000000
    words = "restore", pack(tmp_path / "a.tar", {"a": new}), node.mnt, "--force"
    if is_linked:
        upload(node, a=b"old")
        node.path("b").hardlink_to(node.path("a"))
    assert traced(tmp_path, "fchown", "signal=KILL", *words).code != 0
    assert node.path("a").stat().st_size == 3 if is_linked else not node.path("a").exists()
    succeeds(*words)
    left = {path.name: path.read_bytes() for path in node.mnt.iterdir()}
    assert left == {"a": new} | ({"b": b"old"} if is_linked else {})


def test_backup_and_export_keep_the_bytes_behind_a_database(node, image, tmp_path):
    files = upload(node, zeros=image + bytes(7), pages=image + b"x" * 8192, signed=image + b"signature")
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    assert members(tmp_path / "a.tar") == files
    succeeds("export", node.mnt, tmp_path / "export")
    for name, data in files.items():  # SQLite's copy has its own counters in the header
        assert (tmp_path / "export" / name).read_bytes()[100:] == data[100:]
