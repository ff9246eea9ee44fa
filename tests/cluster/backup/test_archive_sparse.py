"""The holes of a file take no space in an archive, or after its restore."""

import os

from archives import Archiver, restore

MIB = 1 << 20
SIZE = 256 * MIB


def write_sparse(path):
    with open(path, "wb") as file:
        file.write(b"first")
        file.seek(SIZE // 2)
        file.write(b"middle")
        file.truncate(SIZE)


def test_holes_in_a_base_and_in_the_log_stay_holes(workspace, node):
    out = workspace.base / "out"
    write_sparse(node.path("before"))
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    write_sparse(node.path("after"))
    assert archiver.end() == 0
    assert sum(path.stat().st_size for path in archiver.folder.iterdir()) < 2 * MIB
    result = restore(archiver.folder, out)
    assert result.code == 0, result
    for name in "before", "after":
        stat = os.stat(out / name)
        assert stat.st_size == SIZE and stat.st_blocks * 512 < MIB, name
        with open(out / name, "rb") as file:
            assert file.read(6) == b"first\0" and os.pread(file.fileno(), 8, SIZE // 2 - 1) == b"\0middle\0"
