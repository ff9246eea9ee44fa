"""The commands that copy leave each file whole, and `restore --exact` replaces any kind of file with any other."""

import itertools
import os
import shutil
import sqlite3
from contextlib import closing

import pytest

from backups import ok, pack, traced
from copies import dqlitefs, fails, make_database, succeeds
from harness import PROGRAM, Connection, Node, run, sql

MIB = 1 << 20
FAULTS = "signal=KILL", "error=ENOSPC"


@pytest.fixture(name="image")
def image_fixture(tmp_path):
    """A database that takes several writes."""
    make_database(tmp_path / "image", ["x" * MIB, "y"])
    return (tmp_path / "image").read_bytes()


def contents(top):
    """The link's target, the bytes or False, for each path."""
    return {
        str(path.relative_to(top)): path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
        for path in top.rglob("*")
    }


def put(top, files):
    for name, data in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(data, str):
            (top / name).symlink_to(data)
        else:
            (top / name).write_bytes(data)
    return top


def small_node(workspace, limit, log_size="4M"):
    node = Node(workspace, "small", options=["--log-size", log_size])
    ok("mount", "-t", "tmpfs", "-o", f"{limit},mode=700", "small", node.data)
    return node.start().wait_settled()


@pytest.mark.parametrize("fault", FAULTS)
def test_failed_restore_keeps_the_previous_file(node, tmp_path, image, fault):
    other = image.replace(b"x" * 100, b"z" * 100, 1)
    olds = [{"a": b"old"}, {"a": other}, {"a/below": b"old"}, {"a": other, "a-journal": bytes(512)}]
    for i, (old, new) in enumerate(itertools.product(olds, [b"new" * MIB, image])):
        put(node.mnt, {"kept.db": other})
        before = contents(put(node.path(str(i)), old))
        words = "restore", pack(tmp_path / "a.tar", {f"{i}/a": new, "kept.db": other, "z": b"z"}), node.mnt, "--exact"
        assert traced(tmp_path, "pwrite64", f"{fault}:when=2", *words).code != 0
        assert contents(node.path(str(i))) == before, i
        result = dqlitefs(*words)
        assert result.code == 0, result
        assert contents(node.path(str(i))) == {"a": new} and sorted(os.listdir(node.mnt)) == [str(i), "kept.db", "z"]


@pytest.mark.parametrize("fault", FAULTS)
def test_failed_import_leaves_no_part_of_a_file(node, tmp_path, fault):
    source = put(tmp_path / "source", {"a": b"new" * MIB})
    assert traced(tmp_path, "pwrite64", f"{fault}:when=2", "import", source, node.mnt).code != 0
    assert not node.path("a").exists()
    succeeds("import", f"{source}/", node.mnt)
    assert contents(node.mnt) == contents(source)


def test_import_keeps_a_file_that_it_cannot_look_up(node, tmp_path):
    source = put(tmp_path / "source", {"a": b"new" * MIB})
    put(node.mnt, {"a": b"old"})
    strace = ["strace", "-yo", tmp_path / "trace", "--trace=newfstatat"]
    run([*strace, PROGRAM, "import", source, node.mnt])
    calls = (tmp_path / "trace").read_text().splitlines()
    lookup = next(i for i, call in enumerate(calls, 1) if f'<{node.mnt}>, "a"' in call)
    result = traced(tmp_path, "newfstatat", f"error=EIO:when={lookup}", "import", source, node.mnt)
    assert "left out a: Input/output error" in result.err and contents(node.mnt) == {"a": b"old"}, result


def test_restore_names_a_bind_mount_that_keeps_the_previous_file(node, tmp_path):
    put(node.mnt, {"a": b"old"})
    bound = put(tmp_path, {"bound": b""}) / "bound"
    ok("mount", "--bind", node.path("a"), bound)
    try:
        result = dqlitefs("restore", pack(tmp_path / "a.tar", {"a": b"new"}), node.mnt, "--force")
        assert result.code == 0 and f"still has the previous {bound}" in result.err, result
    finally:
        ok("umount", bound)


def test_failed_export_keeps_the_previous_link(node, tmp_path):
    out = put(tmp_path / "out", {"link": "old"})
    put(node.mnt, {"link": "new"})
    # The first link is that of the temporary copy.
    result = traced(tmp_path, "symlinkat", "error=ENOSPC:when=2+", "export", node.mnt, out)
    assert result.code == 1 and "the link cannot be made" in result.err, result
    assert os.readlink(out / "link") == "old"
    succeeds("export", node.mnt, out)
    assert contents(out) == contents(node.mnt)


@pytest.mark.leader_only
def test_restore_replaces_what_no_node_has(cluster, tmp_path, image):
    saved = {"a.db": image, "upload": b"text" * 5000}
    leader = cluster.wait_follows()
    succeeds("backup", put(leader.mnt, saved), tmp_path / "a.tar")
    put(leader.mnt, {"newer": b"text" * 5000})
    cluster.wait_equal()
    for node in cluster.nodes:
        node.stop()
        for name in *saved, "newer":
            (node.data / name).unlink()
    cluster.restart_dead()
    leader = cluster.wait_follows()
    with pytest.raises(OSError):
        leader.path("upload").read_bytes()
    result = dqlitefs("restore", tmp_path / "a.tar", leader.mnt, "--exact")
    assert result.code == 0, result.err
    cluster.wait_equal()
    assert all(contents(node.mnt) == saved for node in cluster.nodes)


def test_backup_keeps_a_file_that_it_cannot_read(node, tmp_path, image):
    file = tmp_path / "image"
    strace = ["strace", "-o", tmp_path / "trace", "-P", file, "--inject=pread64:error=EIO"]
    result = run([*strace, PROGRAM, "backup", node.mnt, file])
    assert result.code == 1 and file.read_bytes() == image, result


def test_room_for_the_daemons_copies_is_checked_first(workspace, tmp_path):
    """Three copies of the large file fit, but not with the daemon's reserve."""
    node = small_node(workspace, "size=100M")
    old, new = {"a": b"old", "z": b"o" * 6 * MIB}, {"a": b"new", "z": b"n" * 6 * MIB}
    put(node.mnt, old)
    succeeds("backup", node.mnt, tmp_path / "equal.tar")
    node.stop()  # its snapshot shrinks the Raft log
    node.start().wait_settled()
    ballast = node.data / ".dqlitefs/ballast"
    ok("fallocate", "-l", str(shutil.disk_usage(node.data).free - 24 * MIB), ballast)
    fails("nothing was changed", "restore", pack(tmp_path / "a.tar", new), node.mnt, "--exact")
    fails("MiB free", "import", put(tmp_path / "source/more", new).parent, node.mnt)
    assert contents(node.mnt) == old and not node.status().get("maintenance")
    succeeds("restore", tmp_path / "equal.tar", node.mnt, "--exact")
    ballast.unlink()
    succeeds("restore", tmp_path / "a.tar", node.mnt, "--exact")
    assert contents(node.mnt) == new


def test_overwritten_database_needs_room_for_one_copy_and_no_reserve(workspace, tmp_path):
    node = small_node(workspace, "size=200M")
    make_database(tmp_path / "large", ["x" * 12 * MIB, "y"])
    old = (tmp_path / "large").read_bytes()
    new = {"a": old.replace(b"x" * 100, b"z" * 100, 1)}
    put(node.mnt, {"a": old})
    node.stop()  # its snapshot shrinks the Raft log
    node.start().wait_settled()
    ok("fallocate", "-l", str(shutil.disk_usage(node.data).free - 20 * MIB), node.data / ".dqlitefs/ballast")
    succeeds("restore", pack(tmp_path / "a.tar", new), node.mnt, "--force")
    assert contents(node.mnt) == new


@pytest.mark.parametrize("old_mib, free_mib", [(1, 60), (24, 36)])
def test_changed_pages_of_a_database_need_room_in_the_raft_log(workspace, tmp_path, old_mib, free_mib):
    node = small_node(workspace, "size=200M")
    make_database(tmp_path / "old", ["o" * old_mib * MIB, "y"])
    make_database(tmp_path / "new", ["n" * 24 * MIB, "y"])
    put(node.mnt, {"a": (tmp_path / "old").read_bytes()})
    node.stop()  # its snapshot shrinks the Raft log
    node.start().wait_settled()
    restores_only_with_more_room(node, tmp_path, {"a": (tmp_path / "new").read_bytes()}, free_mib)


def test_earlier_files_need_room_in_the_raft_log(workspace, tmp_path):
    node = small_node(workspace, "size=400M", "64M")
    restores_only_with_more_room(node, tmp_path, dict.fromkeys("abc", b"n" * 16 * MIB), 145)


def restores_only_with_more_room(node, tmp_path, files, free_mib):
    words = "restore", pack(tmp_path / "a.tar", files), node.mnt, "--force"
    ballast = node.data / ".dqlitefs/ballast"
    ok("fallocate", "-l", str(shutil.disk_usage(node.data).free - free_mib * MIB), ballast)
    fails("nothing was changed", *words)
    assert not node.status().get("maintenance")
    ballast.unlink()
    succeeds(*words)
    assert contents(node.mnt) == files


def test_inodes_are_checked_first(workspace, tmp_path):
    node, files = small_node(workspace, "nr_inodes=1000"), {str(i): b"x" * 5000 for i in range(600)}
    fails("need 1200 inodes", "restore", pack(tmp_path / "a.tar", files), node.mnt)
    fails("need 1200 inodes", "import", put(tmp_path / "source", files), node.mnt)
    assert not os.listdir(node.mnt)


def test_exact_restore_replaces_each_kind_with_each_other(node, tmp_path):
    make_database(tmp_path / "small", ["x", "y"])
    image = (tmp_path / "small").read_bytes()
    kinds = {
        "database": {"a.db": image},
        "part": {"a.db": image[:5000]},
        "zeros": {"a.db": bytes(8) + b"page" * 2046},
        "empty": {"a.db": b""},
        "link": {"a.db": "elsewhere"},
        "folder": {"a.db/below": b"text"},
        "namesake": {"a.db-wal": b"text"},
        "both": {"a.db": b"text", "a.db-wal": b"text"},
        "side-folder": {"a.db-journal/below": b"text"},
        "side-link": {"a.db-wal": "elsewhere"},
    }
    pairs = list(itertools.product(kinds, [*kinds, "crashed"]))
    sql(node, "kept.db", "CREATE TABLE t(x)")
    for saved, later in pairs:
        put(node.path(f"top/{saved} {later}"), kinds[saved])
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    before = contents(node.path("top"))
    shutil.rmtree(node.path("top"))
    for saved, later in pairs:
        put(node.path(f"top/{saved} {later}"), kinds.get(later, kinds["database"]))
        if later == "crashed":
            connection = Connection(node, f"top/{saved} {later}/a.db")
            connection.execute("PRAGMA journal_mode=wal")
            connection.execute("INSERT INTO t VALUES(1)")
            connection.kill9()
    succeeds("restore", tmp_path / "a.tar", node.mnt, "--exact")
    after = contents(node.path("top"))
    assert not sorted(name for name in before | after if before.get(name) != after.get(name))


@pytest.mark.parametrize("policy", ["local", "refuse"])
def test_restore_replaces_files_where_regular_files_are_not_replicated(workspace, tmp_path, image, policy):
    node = Node(workspace, "n1", options=[f"--files={policy}", "--local=*.txt"]).start().wait_settled()
    put(node.mnt, {"a.txt": b"old", "emptied.db": image, "filled.db": b""})
    new = {"a.txt": b"new", "emptied.db": b"", "filled.db": image}
    result = dqlitefs("restore", pack(tmp_path / "a.tar", new), node.mnt, "--force")
    assert result.code == 0 and contents(node.mnt) == new, result.err


def database_with_wal(folder):
    """The files of a database whose only row is in its -wal."""
    with closing(sqlite3.connect(folder / "a.db")) as connection:
        connection.executescript("CREATE TABLE t(x); PRAGMA journal_mode=wal; INSERT INTO t VALUES(1)")
        return {name: (folder / name).read_bytes() for name in ("a.db", "a.db-wal")}


@pytest.fixture(name="view")
def view_fixture(node, tmp_path):
    """A bind of the mount's "a folder"."""
    view = tmp_path / "view"
    view.mkdir()
    node.path("a folder").mkdir()
    ok("mount", "--bind", node.path("a folder"), view)
    yield view
    ok("umount", view)


def test_import_into_the_bind_of_a_folder_sees_a_copied_wal(node, tmp_path, view):
    pair = database_with_wal(tmp_path)
    source = put(tmp_path / "source", {"a.db": pair.pop("a.db")})
    fails("the mount has a.db-wal", "import", source, put(view, pair))
    assert contents(view) == pair
    (view / "a.db-wal").unlink()
    result = dqlitefs("import", put(source, {"b": b"b"}), view)
    assert result.code == 0 and "local file" not in result.err, result
    assert sql(node, "a folder/a.db", "SELECT count(*) FROM t") == "0"


def test_export_of_the_bind_of_a_folder_keeps_a_part_of_a_database(tmp_path, view, image):
    files = {"upload": image[:5000]}
    succeeds("export", put(view, files), tmp_path / "out")
    assert contents(tmp_path / "out") == files


def test_verify_of_the_bind_of_a_folder_reads_its_files(view):
    put(view, {"upload": b"text" * 5000})
    result = dqlitefs("verify", view)
    assert result.code == 0 and "1 copies of regular files, sound" in result.out, result


def test_restore_into_the_bind_of_a_folder_sees_an_open_database(node, tmp_path, view, image):
    put(view, {"a": b"old", "z.db": image})
    connection = Connection(node, "a folder/z.db")
    connection.execute("PRAGMA journal_mode=wal")
    connection.execute("INSERT INTO t VALUES(1)")
    fails("nothing was changed", "restore", pack(tmp_path / "a.tar", {"a": b"new", "z.db": image}), view, "--force")
    assert (view / "a").read_bytes() == b"old"


def test_restore_into_the_bind_of_a_folder_removes_a_copied_wal(node, tmp_path, view):
    pair = database_with_wal(tmp_path)
    put(view, pair)
    result = dqlitefs("restore", pack(tmp_path / "a.tar", {"a.db": pair["a.db"], "b": b"b"}), view, "--force")
    assert sql(node, "a folder/a.db", "SELECT count(*) FROM t") == "0"
    assert result.code == 0 and "local file" not in result.err, result


def test_import_puts_no_database_beside_a_copied_wal(node, tmp_path):
    pair = database_with_wal(tmp_path)
    source = put(tmp_path / "source/folder", {"a.db": pair.pop("a.db")}).parent
    put(node.path("folder"), pair)
    fails("the mount has folder/a.db-wal", "import", source, node.mnt)
    assert contents(node.path("folder")) == pair
    node.path("folder/a.db-wal").unlink()
    succeeds("import", source, node.mnt)
    assert sql(node, "folder/a.db", "SELECT count(*) FROM t") == "0"
