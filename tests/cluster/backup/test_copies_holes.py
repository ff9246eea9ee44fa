"""The holes of a sparse file take no room in a backup, nor after its restore."""

import filecmp
import os

from copies import succeeds

MIB = 1 << 20
# The size of each file, and the offsets of its data.
SPARSE = {
    "middle": (24 * MIB, [9 * MIB + 5]),
    "ends": (8 * MIB + 4, [0, 8 * MIB]),
    "only-a-hole": (8 * MIB, []),
    "small": (100_000, [0]),
    os.fsdecode(b"caf\xe9 " + b"long" * 40): (8 * MIB + 1, [MIB]),
    "e\u0301": (8 * MIB, [0, MIB, 2 * MIB]),
}


def make_sparse_files(folder):
    folder.mkdir(exist_ok=True)
    for name, (size, offsets) in SPARSE.items():
        with open(folder / name, "wb") as file:
            file.truncate(size)
            for offset in offsets:
                os.pwrite(file.fileno(), b"data", offset)
    return folder


def check_sparse_files(folder, model, stored_in=None):
    for name in SPARSE:
        assert filecmp.cmp(folder / name, model / name, shallow=False), name
        assert ((stored_in or folder) / name).stat().st_blocks * 512 < MIB, name


def test_export_keeps_holes(workspace, node):
    model = make_sparse_files(workspace.base / "model")
    make_sparse_files(node.mnt)
    succeeds("export", node.mnt, workspace.base / "out")
    check_sparse_files(workspace.base / "out", model)
