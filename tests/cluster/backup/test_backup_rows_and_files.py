"""A backup holds the files that its rows name, as they were; or it names those that it does not, and fails."""

import os
import select
import signal
import stat
import subprocess
import tarfile

import pytest

from copies import dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, sql, sql_file, until
from preloads import preloaded


def remove(path):
    path.unlink()


def replace(path):
    """With the same size and time."""
    draft = path.with_name("draft")
    draft.write_text("new")
    os.utime(draft, ns=(0, path.stat().st_mtime_ns))
    draft.rename(path)


def overwrite(path):
    path.write_text("new")


def rewrite(path):
    """In place, with the same size and time."""
    mtime = path.stat().st_mtime_ns
    with path.open("r+") as file:
        file.write("new")
    os.utime(path, ns=(0, mtime))


class Backup:
    """Stops itself before it asks for the pause, and again when the writers have resumed."""

    def __init__(self, workspace, node, library):
        self.file = workspace.base / "backup.tar"
        env = {**os.environ, "LD_PRELOAD": str(library)}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        self.process = subprocess.Popen([PROGRAM, "backup", node.mnt, self.file], env=env, text=True, **pipes)
        workspace.children.append(self.process)
        self.wait_stopped()

    def wait_stopped(self):
        assert os.WIFSTOPPED(os.waitpid(self.process.pid, os.WUNTRACED)[1])

    def capture(self):
        self.process.send_signal(signal.SIGCONT)
        self.wait_stopped()

    def finish(self, code=0):
        self.process.send_signal(signal.SIGCONT)
        printed = self.process.communicate(timeout=60)[0]
        assert self.process.returncode == code, printed
        with tarfile.open(self.file) as tar:
            tar.extractall(self.file.with_name("out"))
        return printed, self.file.with_name("out")


@pytest.fixture(scope="module")
def stops(tmp_path_factory):
    return preloaded(tmp_path_factory, "stops_around_pause")


@pytest.mark.soak(
    unless=["remove-old", "replace-created_after_the_listing", "overwrite-old", "rewrite-created_after_the_listing"]
)
@pytest.mark.parametrize("is_late", [False, True], ids=["old", "created_after_the_listing"])
@pytest.mark.parametrize("change", (remove, replace, overwrite, rewrite))
def test_file_that_changes_after_the_capture_starts_the_backup_over(workspace, node, stops, change, is_late):
    photo = node.path("photo")
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(content)")
    if not is_late:
        photo.write_text("old")
    backup = Backup(workspace, node, stops)
    if is_late:
        photo.write_text("old")
    sql(node, "a.db", "INSERT INTO t VALUES('old')")
    backup.capture()
    sql(node, "a.db", "DELETE FROM t" if change is remove else "UPDATE t SET content = 'new'", busy_ms=20000)
    change(photo)
    printed, out = backup.finish()
    assert [path.read_text() for path in out.glob("photo")] == sql_file(out / "a.db", "SELECT * FROM t").split()
    assert "via a temporary copy, because photo was" in printed


def append(path, text):
    with path.open("a") as file:
        file.write(text)


def test_file_that_grows_and_is_rewritten_starts_the_backup_over(workspace, node, stops):
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("table").write_text("old rows")
    backup = Backup(workspace, node, stops)
    backup.capture()
    rewrite(node.path("table"))
    append(node.path("table"), ", and more")
    assert "via a temporary copy, because table was" in backup.finish()[0]


def test_file_that_grows_has_all_that_preceded_the_capture(workspace, node, stops):
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("log").write_text("1")
    node.path("empty").touch()
    os.link(node.path("log"), node.path("same"))
    backup = Backup(workspace, node, stops)
    append(node.path("log"), "2")
    append(node.path("empty"), "2")
    backup.capture()
    printed, out = backup.finish()
    assert [(out / name).read_text() for name in ("log", "same", "empty")] == ["12", "12", "2"]
    assert len(printed.splitlines()) == 1, printed


def test_stream_succeeds_beside_a_socket_and_growing_logs(workspace, node, monkeypatch, stops):
    monkeypatch.setenv("TMPDIR", str(workspace.base / "missing"))
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("large").write_bytes(os.urandom(2 << 20))
    os.mknod(node.path("socket"), stat.S_IFSOCK | 0o600)
    node.path("reopened.log").write_text("before\n")
    with node.path("open.log").open("ab", buffering=0) as log:
        log.write(b"before\n")
        command = [PROGRAM, "backup", node.mnt, "-", "--rate", "4M"]
        env = {**os.environ, "LD_PRELOAD": str(stops)}
        process = subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        workspace.children.append(process)

        def grow():
            log.write(b"meanwhile\n")
            append(node.path("reopened.log"), "meanwhile\n")

        for _ in range(2):  # before and after the capture, however late this process runs
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1])
            grow()
            process.send_signal(signal.SIGCONT)
        while not select.select([process.stdout], [], [], 0.01)[0]:
            grow()
        stream, errors = process.communicate(timeout=60)
    assert process.returncode == 0 and len(errors.splitlines()) == 1, errors
    (workspace.base / "stream").write_bytes(stream)
    succeeds("restore", workspace.base / "stream", workspace.base / "out")
    assert sorted(os.listdir(workspace.base / "out")) == ["a.db", "large", "open.log", "reopened.log"]
    for name in "open.log", "reopened.log":
        stored, whole = (workspace.base / "out" / name).read_text(), node.path(name).read_text()
        assert stored.startswith("before\n") and whole.startswith(stored) and stored != whole


def test_new_and_local_files_do_not_start_the_backup_over(workspace, node, stops):
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    node.path("etilqs_1").write_text("local")
    backup = Backup(workspace, node, stops)
    for name in ("draft", "brief"):
        node.path(name).write_text("late")
    node.path("draft").rename(node.path("late"))
    node.path("brief").unlink()
    backup.capture()
    node.path("etilqs_1").unlink()
    node.path("new").write_text("new")
    printed, out = backup.finish()
    assert len(printed.splitlines()) == 1 and (out / "late").read_text() == "late", printed


def test_rewrite_on_another_node_starts_the_backup_over(workspace, stops):
    cluster = Cluster(workspace, 2).start()
    leader, reader = cluster.wait_follows(), cluster.followers()[0]
    leader.path("photo").write_text("old")
    until("the file has arrived", lambda: [path.read_text() for path in reader.mnt.glob("photo")] == ["old"])
    backup = Backup(workspace, reader, stops)
    backup.capture()
    rewrite(leader.path("photo"))
    mtime = leader.path("photo").stat().st_mtime_ns
    until("the content has arrived", lambda: reader.path("photo").read_text() == "new")
    until("the time has arrived", lambda: reader.path("photo").stat().st_mtime_ns == mtime)
    assert "via a temporary copy, because photo was" in backup.finish()[0]


def test_backup_without_a_temporary_directory_names_the_file(workspace, node, stops, monkeypatch):
    """As in a container whose root is read-only."""
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("photo").write_text("old")
    monkeypatch.setenv("TMPDIR", str(workspace.base / "missing"))
    backup = Backup(workspace, node, stops)
    backup.capture()
    overwrite(node.path("photo"))
    printed, out = backup.finish(code=1)
    assert "photo was changed" in printed and (out / "a.db").exists()
    assert f"{backup.file} has the new backup" in printed and "TMPDIR" in printed


def test_stream_that_cannot_start_over_names_each_file(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("large").write_bytes(os.urandom(34 << 20))
    changes = (overwrite, remove, replace)
    for change in changes:
        node.path(change.__name__).write_text("old" * 100_000)  # small files come first
    process = subprocess.Popen([PROGRAM, "backup", node.mnt, "-"], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    workspace.children.append(process)
    first = os.read(process.stdout.fileno(), 1)  # the full pipe now holds it inside the large file
    for change in changes:
        change(node.path(change.__name__))
    rest, errors = process.communicate(timeout=60)
    printed = errors.decode()
    assert process.returncode == 1 and all(f"{change.__name__} was" in printed for change in changes), printed
    assert "repeat it with --via-copy" in printed
    (workspace.base / "stream").write_bytes(first + rest)
    fails("other files may have changed", "restore", workspace.base / "stream", "--check")
    sql(node, "a.db", "DROP TABLE t")
    result = dqlitefs("restore", workspace.base / "stream", node.mnt, "--only", "a.db", "--force")
    assert result.code == 0 and "other files may have changed" in result.err, result
    assert sql(node, "a.db", "SELECT count(*) FROM t") == "0"
