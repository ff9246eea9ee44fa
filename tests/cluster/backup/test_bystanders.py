"""What other programs on the node see while `restore` and `import` store files."""

import ctypes
import os
import struct
import subprocess
from contextlib import ExitStack

import pytest

from backups import pack, traced
from copies import describe, dqlitefs, empty, make_database, succeeds
from harness import LEVEL, PROGRAM, PYTHON, WORKERS, Node, run, until
from small_files import files_of, fill

EVENTS = [0x100, 0x2, 0x8]  # IN_CREATE, IN_MODIFY, IN_CLOSE_WRITE
NOBODY = 65534


@pytest.fixture
def node(workspace):
    node = Node(workspace, "n1").start()
    until("the newest level", lambda: node.status()["format"]["needed"] == LEVEL)
    node.mnt.chmod(0o755)
    return node


def read_as_nobody(node, *names):
    words = ["grep", "-rhs", "", *names]
    return subprocess.run(words, cwd=node.mnt, user=NOBODY, group=NOBODY, capture_output=True, check=False).stdout


def test_staging_file_is_closed_to_other_users(node):
    """It has the mode of its target, but not the protection of the target's directory."""
    name = ".~dqlitefs-staging-1-0"
    for each in name, "public":
        node.path("new").write_text(each)
        node.path("new").chmod(0o644)
        node.path("new").rename(node.path(each))
    node.stop()  # the kernel knows no real staging file's name
    node.start()
    assert read_as_nobody(node, name, "public") == b"public\n"


def test_staging_file_of_a_killed_daemon_is_no_data(node, tmp_path):
    node.path("new").write_text("left")
    node.path("new").rename(node.path(".~dqlitefs-staging-1-0"))
    succeeds("restore", pack(tmp_path / "a.tar", {"a": b"a"}), node.mnt, "--if-empty")
    assert os.listdir(node.mnt) == ["a"]


@pytest.mark.parametrize("option", ["--force", "--if-empty"])
def test_draft_is_as_private_as_its_directory(node, tmp_path, option):
    node.path("private").mkdir(0o700)
    node.path("private/open").mkdir(0o755)
    for name, text in ("a", "public"), ("private/open/key", "secret"):
        node.path(name).write_text(text * 50000)  # too large for a batch
        node.path(name).chmod(0o644)
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    empty(node.mnt)
    words = "restore", tmp_path / "a.tar", node.mnt, option
    assert traced(tmp_path, "renameat,renameat2", "error=EIO:signal=KILL:when=2", *words).code != 0
    seen = read_as_nobody(node, ".")
    assert (b"public" in seen, b"secret" in seen) == (True, False)
    succeeds(*words)
    assert sorted(os.listdir(node.mnt)) == ["a", "private"]
    assert node.path("private/open/key").read_text() == "secret" * 50000


def test_each_kind_of_draft_reaches_a_private_directory(node, tmp_path):
    private = node.path("private")
    private.mkdir(0o700)
    make_database(private / "a.db", ["one", "two"])
    for name in "etilqs_1", "first":
        (private / "new").write_text(name)
        (private / "new").rename(private / name)
    (private / "second").hardlink_to(private / "first")
    (private / "symbolic").symlink_to("first")
    before = describe(node.mnt)
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    empty(node.mnt)
    for _ in range(2):
        succeeds("restore", tmp_path / "a.tar", node.mnt, "--force")
        assert describe(node.mnt) == before


@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_stored_file_that_cannot_get_its_name_back_is_kept(node, tmp_path, mode):
    node.path("app").mkdir(mode)
    words = "restore", pack(tmp_path / "a.tar", {"app/etilqs_1": b""}), node.mnt, "--force"
    result = traced(tmp_path, "renameat,renameat2", "error=ENOSPC:when=2", *words)
    (kept,) = (path for path in node.mnt.rglob("*") if path.is_file())
    assert (result.code, kept.read_text()) == (1, "") and kept.name in result.err, result
    succeeds(*words)
    assert (os.listdir(node.mnt), node.path("app/etilqs_1").read_text()) == (["app"], "")


def events_by_name(watch):
    data, found = watch.read(1 << 20) or b"", {}
    while data:
        _, mask, _, size = struct.unpack_from("iIII", data)
        if size:  # else it concerns the directory
            found.setdefault(data[16 : 16 + size].rstrip(b"\0").decode(), []).append(mask)
        data = data[16 + size :]
    return found


@pytest.mark.parametrize(
    ("folder", "has_reader"), [pytest.param(".", False, marks=pytest.mark.soak), ("a/b", False), ("a", True)]
)
def test_inotify_reports_imported_files_to_an_unseen_watcher(node, tmp_path, folder, has_reader):
    """The reader opens files before they are announced, and must find them ever after. Those get no IN_CREATE."""
    libc, files = ctypes.CDLL(None), files_of(fill(tmp_path / "source" / folder, 70))
    target, opened = node.path(folder), {}
    target.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        watch = stack.enter_context(open(libc.inotify_init1(os.O_NONBLOCK), "rb", 0))
        assert libc.inotify_add_watch(watch.fileno(), bytes(target), sum(EVENTS)) >= 0
        process = subprocess.Popen(["unshare", "-pf", "--mount-proc", PROGRAM, "import", tmp_path / "source", node.mnt])
        node.workspace.children.append(process)

        def has_read_all():
            for name in sorted(os.listdir(target), reverse=True):
                if name not in opened:
                    opened[name] = stack.enter_context((target / name).open("rb"))
                assert (target / name).read_bytes() == files[name]
            return len(opened) == len(files)

        if has_reader:
            until("all files", has_read_all, pause=0)
        assert process.wait(90) == 0
        events = events_by_name(watch)
        assert events.keys() == files.keys()
        assert all(each == EVENTS or (has_reader and each == EVENTS[1:]) for each in events.values()), events
        assert all(os.readlink(f"/proc/self/fd/{file.fileno()}") == file.name for file in opened.values())
        assert all(file.read() == files[name] for name, file in opened.items())
    assert files_of(target) == files and "inotify" not in node.log_text()


def test_inotify_reports_imported_directories(node, tmp_path):
    libc, in_isdir = ctypes.CDLL(None), 0x40000000
    for name in "ab":
        fill(tmp_path / "source" / name, 3)
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", 0) as watch:
        assert libc.inotify_add_watch(watch.fileno(), bytes(node.mnt), EVENTS[0]) >= 0
        succeeds("import", tmp_path / "source", node.mnt)
        assert events_by_name(watch) == {name: [EVENTS[0] | in_isdir] for name in "ab"}
    assert describe(node.mnt) == describe(tmp_path / "source") and "inotify" not in node.log_text()


def test_restore_does_not_bypass_its_user_namespace(node, tmp_path):
    """It maps only root, so the kernel lets the command give no file to another user."""
    fill(node.path("sub"), 3)
    succeeds("backup", node.mnt, tmp_path / "a.tar")
    empty(node.mnt)
    result = run(["unshare", "-Ur", PROGRAM, "restore", tmp_path / "a.tar", node.mnt], 60)
    assert (result.code, os.listdir(node.path("sub"))) == (1, ["f000"]) and "sub/f001" in result.err, result


def test_import_does_not_bypass_an_idmapped_mount(node, tmp_path):
    """Its mapping lacks this user, so the kernel lets the command create nothing."""
    if tuple(map(int, os.uname().release.split("-")[0].split(".")[:2])) < (6, 12):
        pytest.skip("FUSE has idmapped mounts since Linux 6.12")
    mapped = fill(node.dir / "mapped", 0)
    assert run([PYTHON, "-B", WORKERS / "idmap.py", node.mnt, mapped, 100000]).code == 0
    result = dqlitefs("import", fill(tmp_path / "source", 3), mapped)
    assert (result.code, os.listdir(node.mnt)) == (1, []) and "3 left out" in result.out, result
