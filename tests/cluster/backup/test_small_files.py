"""`restore` and `import` hand small new files to the daemon in batches, and `backup` gets them from it."""

import fcntl
import hashlib
import io
import json
import os
import shutil
import struct
import subprocess
import tarfile
import time

import pytest

from archives import Archiver
from backups import pack
from copies import describe, dqlitefs, empty, fails, make_database, succeeds
from harness import LEVEL, PROGRAM, PYTHON, Cluster, LossyDisk, Node, Workspace, run, until
from power import check_log, lose_power
from preloads import preloaded
from small_files import CONTENT, FILES, files_of, fill

# A child of pytest would inherit its peak.
PEAK_KIB = "import os, sys; print(os.wait4(os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ), 0)[2].ru_maxrss)"
EXT4_IOC_SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)


def started(workspace, count):
    cluster = Cluster(workspace, count).start()
    cluster.wait_follows()
    until("the newest level", lambda: all(node.status()["format"]["needed"] == LEVEL for node in cluster.nodes))
    return cluster


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        yield started(workspace, 2)


@pytest.fixture
def node(cluster):
    empty(cluster.followers()[0].mnt)
    return cluster.followers()[0]


def count_calls(node, trace, *words):
    """The system calls on the mount, and the connections to the daemon."""
    before = node.status()["commit_index"]
    result = run(["strace", "-y", "-o", trace, PROGRAM, *words, node.mnt], 90)
    assert result.code == 0 and f"{FILES} other files" in result.out, result
    assert (node.status()["commit_index"] - before) // FILES == 2, "one entry for a file, with its tag"
    return sum(f"<{node.mnt}" in line or line.startswith("connect(") for line in trace.read_text().splitlines())


def test_small_files_cost_no_call_of_their_own(cluster, node, tmp_path):
    source, backup = fill(tmp_path / "source/sub", FILES).parent, tmp_path / "a.tar"
    os.utime(source / "sub", (5, 5))

    def check():
        for each in cluster.nodes:
            times = [each.path(f"sub/{name}").stat().st_mtime for name in CONTENT]
            assert times == list(range(2000, 2000 + FILES))
            assert describe(each.mnt) == describe(source) and each.path("sub").stat().st_mtime == 5

    assert count_calls(node, tmp_path / "trace", "import", source) < FILES / 2
    check()
    succeeds("backup", node.mnt, backup)
    shutil.rmtree(node.path("sub"))
    assert count_calls(node, tmp_path / "trace", "restore", backup) < FILES / 2
    check()


def make_albums(top, count):
    for i in range(count):
        album = fill(top / f"shelf{i % 2}/album{i}", 4)
        os.chown(album, i % 3, i % 5)
        album.chmod([0o755, 0o2750, 0o1777][i % 3])
    return top


def with_times(top):
    return describe(top), {str(path.relative_to(top)): path.lstat().st_mtime_ns for path in top.rglob("*")}


def test_small_folders_share_batches_and_are_walked_once(cluster, node, tmp_path):
    albums = 100
    source, backup, trace = make_albums(tmp_path / "source", albums), tmp_path / "a.tar", tmp_path / "trace"

    def calls_in_albums(*words):
        result = run(["strace", "-y", "-o", trace, PROGRAM, *words], 90)
        assert result.code == 0 and f"{4 * albums} other files" in result.out, result
        assert all(with_times(each.mnt) == with_times(source) for each in cluster.nodes)
        lines = trace.read_text().splitlines()
        assert sum(line.startswith("connect(") for line in lines) < albums / 2
        return [line for line in lines if f"<{node.mnt}/shelf" in line and "album" in line]

    assert not calls_in_albums("import", source, node.mnt)
    assert not calls_in_albums("backup", node.mnt, backup)
    empty(node.mnt)
    assert not calls_in_albums("restore", backup, node.mnt)


def test_entries_that_no_batch_takes_keep_their_folders_as_they_were(node, tmp_path):
    source, backup = make_albums(tmp_path / "source", 8), tmp_path / "a.tar"
    (source / "shelf0/album0/f001").chmod(0o4755)
    (source / "shelf0/album2/f001").write_bytes(os.urandom(300_000))
    (source / "shelf0/album4/link").symlink_to("f001")
    (source / "shelf1/album1/twin").hardlink_to(source / "shelf0/album6/f002")
    fill(source / "shelf1/album3/a-wal/below", 2)
    fill(source / "shelf1/album5/empty", 0)
    succeeds("import", source, node.mnt)
    assert with_times(node.mnt) == with_times(source)
    with node.path("shelf1/album7/f003").open("rb"):
        succeeds("backup", node.mnt, backup)
    with tarfile.open(backup) as tar:
        assert len(tar.getnames()) == len(set(tar.getnames()))
    empty(node.mnt)
    succeeds("restore", backup, node.mnt)
    assert with_times(node.mnt) == with_times(source)


def test_backup_takes_no_small_file_that_the_disk_has_changed(workspace, tmp_path):
    node = started(workspace, 1).nodes[0]
    succeeds("import", make_albums(tmp_path / "source", 80), node.mnt)
    backing = node.data / "shelf1/album9/f001"
    about = backing.stat()
    with backing.open("r+b") as file:
        file.write(b"rotten")
    os.utime(backing, ns=(about.st_atime_ns, 0))
    fails("album9/f001", "backup", node.mnt, tmp_path / "a.tar")


def await_snapshot(node):
    """Afterwards a start no longer makes the files from the log. The node needs a log of 16M."""
    index = node.status()["commit_index"]
    node.path("filler").write_bytes(os.urandom(5 << 20))
    until("a snapshot", lambda: node.status()["log"]["snapshot_index"] >= index, 60)
    node.path("filler").unlink()


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_import_survives_a_power_cut(workspace, tmp_path, has_snapshot):
    source = make_albums(tmp_path / "source", 80)
    node = Node(workspace, "n1", options=["--log-size", "16M"], disk=LossyDisk(workspace, "disk")).start()
    until("the newest level", lambda: node.status()["format"]["needed"] == LEVEL)
    succeeds("import", source, node.mnt)
    if has_snapshot:
        await_snapshot(node)
    lose_power(node)
    node.disk.restore(1)
    assert describe(node.start().wait_settled().mnt) == describe(source)
    check_log(node)


def cut_power_of_ext4(image, point):
    """Drops what the file system has not written to its image, and mounts that again."""
    fd = os.open(point, os.O_RDONLY)
    assert os.fstat(fd).st_dev != image.stat().st_dev, "not the test's own file system"
    fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, WITHOUT_FLUSH)
    os.close(fd)
    # A copy, because another test's mount namespace may keep the dead file system and its loop device.
    assert run(["cp", image, f"{image}.after"], 60).code == 0
    assert run(["umount", "--lazy", point], 60).code == 0
    assert run(["mount", "-o", "loop", f"{image}.after", point], 60).code == 0


def mount_ext4(folder):
    """Returns the image and the mount point of a new file system whose syncfs() is trusted."""
    if tuple(map(int, os.uname().release.split("-")[0].split(".")[:2])) < (5, 17):
        pytest.skip("syncfs() is not trusted here")
    image, point = folder / "disk.img", folder / "disk"
    point.mkdir()
    assert run(["mkfs.ext4", "-q", "-b", "4096", image, "200M"], 60).code == 0
    if run(["mount", "-o", "loop", image, point], 60).code:
        pytest.skip("no loop device")
    return image, point


@pytest.mark.parametrize("albums", [2, 50])
def test_export_syncs_before_the_first_name_and_after_the_last(node, workspace, tmp_path, albums):
    source, trace = make_albums(tmp_path / "source", albums), tmp_path / "trace"
    make_database(source / "a.db", ["x"])
    succeeds("import", source, node.mnt)
    image, point = mount_ext4(workspace.base)
    strace = ["strace", "-yo", trace, "--trace=fsync,fdatasync,syncfs,renameat,renameat2,pwrite64"]
    result = run([*strace, PROGRAM, "export", node.mnt, point / "out"], 90)
    assert result.code == 0, result
    cut_power_of_ext4(image, point)
    assert describe(point / "out") == describe(source)
    lines = trace.read_text().splitlines()
    assert not [line for line in lines if line.startswith("pwrite64") and ".dqlitefs-export" in line], "a second copy"
    calls = [line.split("(")[0] for line in lines if "sync" in line.split("(")[0] or '".dqlitefs-export"' in line]
    names = [i for i, call in enumerate(calls) if call.startswith("rename")]
    assert len(names) == 4 * albums + 1
    if albums == 2:
        assert "syncfs" not in calls and all(calls[i - 1] == "fsync" for i in names)
    else:
        assert "syncfs" in calls[: names[0]] and "syncfs" in calls[names[-1] :] and len(calls) - len(names) < albums
    assert run(["umount", point], 60).code == 0


def test_imported_files_that_share_a_sync_survive_a_power_cut(workspace, tmp_path, tmp_path_factory):
    source, hold, syncs = make_albums(tmp_path / "source", 160), tmp_path / "hold", tmp_path / "syncs"
    (source / "held.bin").write_text("the first file")
    hold.touch()
    node = Node(workspace, "n1", options=["--log-size", "16M"])
    image, point = mount_ext4(node.dir)
    node.data = point / "data"
    node.data.mkdir()
    library = preloaded(tmp_path_factory, "held_sync")
    node.prefix = ["prlimit", "--nofile=4096", "env", f"LD_PRELOAD={library}", f"HOLD={hold}", f"SYNCS={syncs}"]
    node.start()
    until("the newest level", lambda: node.status()["format"]["needed"] == LEVEL)
    succeeds("import", source, node.mnt)
    hold.unlink()
    until("one sync for many files", lambda: "syncfs data" in syncs.read_text())
    await_snapshot(node)
    node.kill9()
    cut_power_of_ext4(image, point)
    assert describe(node.start().wait_settled().mnt) == describe(source)


def test_reading_a_backup_takes_little_memory_for_each_file(tmp_path):
    def peak_bytes(count):
        backup = pack(tmp_path / "a.tar", {f'a "{i}", }}': b"" for i in range(count)})
        words = PYTHON, "-Sc", PEAK_KIB, PROGRAM, "restore", "--check", backup
        result = run(["env", "ASAN_OPTIONS=quarantine_size_mb=0:detect_leaks=0", *words], 90)
        assert result.code == 0 and f"{count} other files" in result.out, result
        return int(result.out.split()[-1]) * 1024

    assert (peak_bytes(10000) - peak_bytes(2000)) / 8000 < 300


def test_kernel_forgets_the_missing_names_and_the_listing(cluster, node, tmp_path):
    source = fill(tmp_path / "source", 3)
    for _ in range(40):  # a node caches a directory after a quiet second
        assert not any(files_of(each.mnt) or each.path("f001").exists() for each in cluster.nodes)
        time.sleep(0.05)
    succeeds("import", source, node.mnt)
    for each in cluster.nodes:
        assert each.path("f001").exists() and files_of(each.mnt) == files_of(source)


def test_files_with_rules_of_their_own_keep_them(cluster, node, tmp_path):
    source = fill(tmp_path / "source", 6)
    make_database(source / "f002.db", ["row"])
    (source / "etilqs_3").write_text("1")
    (source / "f004").chmod(0o4755)
    (source / "link").hardlink_to(source / "f005")
    node.path("f001").write_text("of an application")
    node.path("f000").mkdir()
    result = fails("left out f001: the mount has another file", "import", source, node.mnt)
    assert "left out f000" in result.err and node.path("f000").is_dir()
    node.path("f000").rmdir()
    assert "etilqs_3 was imported as a local file" in result.err and "1 database and 6 other files" in result.out
    assert node.path("f001").read_text() == "of an application"
    assert [each for each in cluster.nodes if each.path("etilqs_3").exists()] == [node]
    node.path("f001").unlink()
    succeeds("import", source, node.mnt)
    assert describe(node.mnt) == describe(source) and node.path("link").stat().st_nlink == 2


@pytest.mark.parametrize("option", ["ro", "rw"])
def test_bind_mount_keeps_its_directory_and_its_mode(node, tmp_path, option):
    source, point = fill(tmp_path / "source", 3), fill(tmp_path / "point", 0)
    node.path("sub").mkdir()
    script = f'mount -o bind,{option} "$1" "$2" && echo bound && "$3" import "$4" "$2"'
    bound = node.mnt if option == "ro" else node.path("sub")
    result = run(["unshare", "-m", "sh", "-c", script, "sh", bound, point, PROGRAM, source], 60)
    assert "bound" in result.out and result.code == (option == "ro"), result
    assert os.listdir(node.mnt) == ["sub"]


def test_killed_restore_is_continued_beside_its_last_batch(node, tmp_path):
    words = "restore", pack(tmp_path / "a.tar", CONTENT), node.mnt, "--if-empty"
    trace = ["strace", "-o", tmp_path / "trace", "--trace=setsockopt"]
    assert run([*trace, PROGRAM, *words], 90).code == 0
    calls = (tmp_path / "trace").read_text().splitlines()
    sent = next(i for i, call in enumerate(calls, 1) if "\\0" * 16 in call)  # it lifts the time limit for the answer
    empty(node.mnt)
    assert run([*trace, f"--inject=setsockopt:signal=KILL:when={sent}", PROGRAM, *words], 90).code != 0
    succeeds(*words)
    assert files_of(node.mnt) == CONTENT


@pytest.mark.parametrize("victim", ["own", "leader"])
def test_killed_daemon_leaves_only_complete_files(workspace, tmp_path, victim):
    cluster = started(workspace, 3)
    leader, (node, other) = cluster.leader(), cluster.followers()
    words = "restore", pack(tmp_path / "a.tar", CONTENT), node.mnt, "--force"
    process = subprocess.Popen([PROGRAM, *words])
    workspace.children.append(process)
    until("the first file", lambda: set(os.listdir(node.data)) - {".dqlitefs"}, pause=0.001)
    (node if victim == "own" else leader).kill9()
    code = process.wait(90)
    cluster.restart_dead()
    cluster.wait_follows()
    found = {name: data for name, data in files_of(other.mnt).items() if name in CONTENT}
    assert found.items() <= CONTENT.items() and (code or found == CONTENT)
    assert dqlitefs(*words).code == 0 and files_of(other.mnt) == CONTENT
    cluster.wait_equal()
    assert other.status()["files"]["count"] == FILES, "no staging file is left"


def test_archive_and_log_command_follow_files_that_began_with_content(workspace, tmp_path):
    source, node = fill(tmp_path / "source", 3), started(workspace, 1).nodes[0]
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    succeeds("import", source, node.mnt)
    for top in source, node.mnt:
        (top / "f001").write_text("changed")
    archiver.wait_has(node.status()["commit_index"])
    assert archiver.end() == 0
    succeeds("restore", archiver.folder, tmp_path / "restored")
    assert files_of(tmp_path / "restored") == files_of(source)
    node.kill9()
    lines = map(json.loads, run([PROGRAM, "log", "--data", node.data, "--json"]).out.splitlines())
    entries = [line for line in lines if line.get("database") == "f001" and "type" in line]
    assert (entries[0]["type"], entries[0]["version"]) == ("create", 1)
    assert entries[-1]["type"] == "commit" and all(entry["effect"] for entry in entries)


def test_list_in_another_spelling_is_compared_all_the_same(tmp_path):
    """Python escapes the name, so the digests of the sums differ."""
    backup = pack(tmp_path / "a.tar", {"\u00e4": b"content"})
    succeeds("restore", "--check", backup)
    backup.write_bytes(backup.read_bytes().replace(b"content", b"changed"))
    fails("does not match its list", "restore", "--check", backup)


@pytest.mark.parametrize(
    "sums",
    [
        '"sha256": {PAIR,}',
        '"sha256": {PAIR}, "sha256": {}',
        '"sha256":{}, "other": { "sha256": {PAIR}}',
        '"sha256":{}, "\\"sha256": {PAIR}',
    ],
)
def test_right_sums_in_a_wrong_list_are_refused(tmp_path, sums):
    listed = '{"format": 1, "taken": "then", ' + sums.replace("PAIR", f'"a": "{hashlib.sha256().hexdigest()}"') + "}"
    with tarfile.open(tmp_path / "a.tar", "w") as tar:
        tar.addfile(tarfile.TarInfo("a"))
        info = tarfile.TarInfo(".dqlitefs-backup.json")
        info.size = len(listed)
        tar.addfile(info, io.BytesIO(listed.encode()))
    fails("damaged", "restore", "--check", tmp_path / "a.tar")
