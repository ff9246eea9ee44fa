"""Commits as an engine might that follows SQLite's file format, but not its habits.

usage: other_engine.py DATABASE BEFORE AFTER [HABIT...]

BEFORE and AFTER are images of the database, with pages of 4096 bytes. The program prints "committed" or the name of an
errno, and ends without a close, so that no later call can make up for a commit that was missed.
"""

import errno
import fcntl
import os
import struct
import sys
from pathlib import Path

PAGE, SECTOR, NONCE, PENDING_BYTE = 4096, 512, 7, 1 << 30
MAGIC = bytes.fromhex("d9d505f920a163d7")
path, habits = sys.argv[1], set(sys.argv[4:])
before, after = (Path(name).read_bytes() for name in sys.argv[2:4])
changed = [at for at in range(0, len(after), PAGE) if before[at : at + PAGE] != after[at : at + PAGE]]


def write(fd: int, pieces: list[tuple[int, bytes]], habit: str) -> None:
    """Writes adjacent pieces, each at its offset, in the way that the habits with this prefix say."""
    if f"{habit}-merged" in habits:
        pieces = [(pieces[0][0], b"".join(data for _, data in pieces))]
    if f"{habit}-split" in habits:
        step = 7 if habit == "header" else 1000
        pieces = [(at + i, data[i : i + step]) for at, data in pieces for i in range(0, len(data), step)]
    for at, data in reversed(pieces) if f"{habit}-reversed" in habits else pieces:
        assert os.pwrite(fd, data, at) == len(data)


def write_journal() -> int:
    fd = os.open(path + "-journal", os.O_RDWR | os.O_CREAT, 0o644)
    old = [at for at in changed if at < len(before)]
    header = MAGIC + struct.pack(">5I", len(old), NONCE, len(before) // PAGE, SECTOR, PAGE)
    pieces = []
    for i, at in enumerate(old):
        page, start = before[at : at + PAGE], SECTOR + i * (PAGE + 8)
        checksum = struct.pack(">I", NONCE + sum(page[PAGE - 200 : 0 : -200]))
        pieces += [(start, struct.pack(">I", at // PAGE + 1)), (start + 4, page), (start + 4 + PAGE, checksum)]
    if "header-last" not in habits:
        write(fd, [(0, header.ljust(SECTOR, b"\0"))], "header")
    write(fd, pieces, "records")
    if "header-last" in habits:
        write(fd, [(0, header.ljust(SECTOR, b"\0"))], "header")
    os.fsync(fd)
    return fd


def end_journal(fd: int) -> None:
    changes = {
        "end-zero-byte": [(0, b"\0")],
        "end-zeros-split": [(at, bytes(4)) for at in range(0, 28, 4)],
        "end-zeros-reversed": [(at, bytes(4)) for at in range(24, -4, -4)],
        "end-other-magic": [(0, b"finished")],
        "end-inside-magic": [(4, bytes(4))],
    }
    sizes = {"end-truncate": 0, "end-cut-header": 16, "end-cut-records": SECTOR}
    end = next((habit for habit in habits if habit.startswith("end-")), "end-remove")
    if end in changes:
        write(fd, changes[end], "end")
    elif end in sizes:
        os.ftruncate(fd, sizes[end])
    else:
        if end != "end-remove-open":
            os.close(fd)
        os.unlink(path + "-journal")


def commit() -> None:
    fd, other = os.open(path, os.O_RDWR), os.open(path, os.O_RDWR)
    if "no-locks" not in habits:
        fcntl.lockf(fd, fcntl.LOCK_EX, 512, PENDING_BYTE)
    journal = None if "no-journal" in habits else write_journal()
    for at in reversed(changed) if "pages-reversed" in habits else changed:
        write(fd, [(at, after[at : at + PAGE])], "pages")
    if "unlock-first" in habits:
        fcntl.lockf(fd, fcntl.LOCK_UN, 512, PENDING_BYTE)
    os.fsync(other if "sync-other" in habits else fd)
    if journal is not None:
        end_journal(journal)


try:
    commit()
    print("committed", flush=True)
except OSError as error:
    print(errno.errorcode[error.errno or 0], flush=True)
os.kill(os.getpid(), 9)
