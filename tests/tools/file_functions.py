"""Python's file functions as a tool of the check. The argument names a function; tools.py describes the variables."""

import ctypes
import mmap
import os
import shutil
import sys

IN, OLD, OUT, CHUNK = os.environ["IN"], os.environ["OLD"], os.environ["OUT"], int(os.environ["CHUNK"])
AT_FDCWD, RENAME_EXCHANGE = -100, 2


def inputs():
    for name in sorted(os.listdir(IN)):
        with open(f"{IN}/{name}", "rb") as file:
            yield name, file.read()


def use_shutil():
    shutil.copytree(IN, "a")
    shutil.copytree("a", "b")
    shutil.copytree("b", "c")
    shutil.move("b", OUT)
    shutil.rmtree("a")


def use_download():
    """Reads and renames each file before its close."""
    for name, data in inputs():
        with open("part", "x+b", buffering=0) as file:
            for start in range(0, len(data), CHUNK):
                file.write(data[start : start + CHUNK])
                with open("part", "rb") as reader:
                    assert reader.read() == data[: start + CHUNK], "a reader gets other bytes"
            os.replace("part", name)
            os.fsync(file.fileno())


def use_mmap():
    for name, data in inputs():
        with open(name, "w+b") as file:
            file.truncate(len(data))
            if data:
                with mmap.mmap(file.fileno(), len(data)) as mapping:
                    mapping[:] = data
                    mapping.flush()


def use_unnamed():
    here = os.open(".", os.O_RDONLY)
    for name, data in inputs():
        with open(os.open(".", os.O_TMPFILE | os.O_WRONLY, 0o640), "wb", buffering=0) as file:
            file.write(data)
            os.link(f"/proc/self/fd/{file.fileno()}", name, dst_dir_fd=here)


def exchange(one, other):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, os.fsencode(one), AT_FDCWD, os.fsencode(other), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), one)


def use_exchange():
    shutil.copytree(OLD, "a")
    shutil.copytree(IN, "b")
    for name in sorted(os.listdir("a")):
        exchange(f"a/{name}", f"b/{name}")
    os.mkdir("c")
    exchange("b", "c")


if __name__ == "__main__":
    globals()[f"use_{sys.argv[1]}"]()
