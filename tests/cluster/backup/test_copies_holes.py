"""The holes of a sparse file take no room in a backup, nor after its restore."""

import filecmp
import os
import shutil
import tarfile

import pytest
from archives import Archiver
from backups import unpack
from copies import succeeds
from small_disks import disks, small  # noqa: F401

MIB = 1 << 20
# The size of each file, and the offsets of its data.
SPARSE = {
    "middle": (24 * MIB, [9 * MIB + 5]),
    "ends": (8 * MIB + 4, [0, 8 * MIB]),
    "only-a-hole": (8 * MIB, []),
    "small": (100_000, [0]),
    "d" * 153 + "/" + "f" * 99: (8 * MIB, [0, MIB, 2 * MIB]),  # the longest path of a sparse member
}


def make_sparse_files(folder):
    folder.mkdir(exist_ok=True)
    for name, (size, offsets) in SPARSE.items():
        (folder / name).parent.mkdir(exist_ok=True)
        with open(folder / name, "wb") as file:
            file.truncate(size)
            for offset in offsets:
                os.pwrite(file.fileno(), b"data", offset)
    return folder


def check_sparse_files(folder, model, stored_in=None):
    for name in SPARSE:
        assert filecmp.cmp(folder / name, model / name, shallow=False), name
        assert ((stored_in or folder) / name).stat().st_blocks * 512 < MIB, name


def test_tar_unpacks_the_holes_of_a_backup(workspace, node):
    model, file = make_sparse_files(workspace.base / "model"), workspace.base / "backup.tar"
    make_sparse_files(node.mnt)
    succeeds("backup", node.mnt, file)
    assert file.stat().st_size < 2 * MIB
    succeeds("restore", file, "--check")
    check_sparse_files(unpack(file, workspace.base / "unpacked"), model)
    with tarfile.open(file) as tar:
        assert tar.extractfile("middle").read() == (model / "middle").read_bytes()


def test_holes_do_not_count_as_needed_room(workspace, small):  # noqa: F811
    node, disk = small
    with node.path("large").open("wb") as file:
        file.write(b"data")
        file.truncate(200 * MIB)
    assert disk.free() < 200 * MIB
    succeeds("backup", node.mnt, workspace.base / "backup")
    node.path("large").unlink()
    succeeds("restore", workspace.base / "backup", node.mnt)
    assert node.path("large").stat().st_size == 200 * MIB


def test_restore_keeps_holes_in_a_mount(workspace, node):
    model, file = make_sparse_files(workspace.base / "model"), workspace.base / "backup.tar.zst"
    make_sparse_files(node.mnt)
    succeeds("backup", node.mnt, file)
    node.path("ends").unlink()
    node.path("middle").write_bytes(b"x" * 2 * MIB)
    succeeds("restore", file, node.mnt, "--force")
    check_sparse_files(node.mnt, model, node.data)


def test_restore_into_a_directory_keeps_holes_under_any_name(workspace, node):
    names = [os.fsdecode(b"caf\xe9"), "e\u0301", "f" * 100, "f" * 101, "f" * 255, "d" * 160 + "/f"]
    node.path("d" * 160).mkdir()
    for name in names:
        with node.path(name).open("wb") as file:
            file.write(b"data")
            file.truncate(2 * MIB)
    succeeds("backup", node.mnt, workspace.base / "backup")
    succeeds("restore", workspace.base / "backup", workspace.base / "out")
    for path in (workspace.base / "out" / name for name in names):
        assert path.read_bytes() == b"data".ljust(2 * MIB, b"\0") and path.stat().st_blocks * 512 < MIB, path


def test_export_keeps_holes(workspace, node):
    model = make_sparse_files(workspace.base / "model")
    make_sparse_files(node.mnt)
    succeeds("export", node.mnt, workspace.base / "out")
    check_sparse_files(workspace.base / "out", model)


@pytest.mark.parametrize("way", ["restore", "archive", "import"])
def test_small_files_keep_their_holes(workspace, node, way):
    """Other small files are stored together, which writes all their bytes."""
    source, saved = workspace.base / "source" if way == "import" else node.mnt, workspace.base / "saved"
    wanted = {f"d/{size}": b"head".ljust(size, b"\0") for size in (9000, 60_000, 250_000)}
    wanted |= {"d/tail": bytes(40_960) + b"tail", "d/dense": b"x" * 100}
    (source / "d").mkdir(parents=True)
    for name, data in wanted.items():
        (source / name).write_bytes(data)
    if way == "import":
        succeeds("import", source, node.mnt)
    else:
        if way == "restore":
            succeeds("backup", node.mnt, saved)
        else:
            archiver = Archiver(workspace, node, saved)
            archiver.wait_base()
            assert archiver.end() == 0
        shutil.rmtree(node.path("d"))
        succeeds("restore", saved, node.mnt)
    succeeds("export", node.mnt, workspace.base / "out")
    for name, data in wanted.items():
        assert node.path(name).read_bytes() == data
        for copy in node.data / name, workspace.base / "out" / name:
            assert copy.stat().st_blocks * 512 <= 8192, copy
