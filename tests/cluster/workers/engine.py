#!/usr/bin/python3
"""Drives a shared library of SQLite, of any version. support/engines.py has the protocol.

    engine.py LIBRARY

Python's sqlite3 module needs functions that old versions lack, so this program calls the library itself.
"""

import ctypes
import sys
from ctypes import POINTER, byref, c_char_p, c_int, c_void_p

READWRITE, CREATE, URI = 0x2, 0x4, 0x40

sqlite = ctypes.CDLL(sys.argv[1])
sqlite.sqlite3_errmsg.restype = sqlite.sqlite3_libversion.restype = c_char_p
connections, rows = {}, []


class Failure(Exception):
    pass


@ctypes.CFUNCTYPE(c_int, c_void_p, c_int, POINTER(c_char_p), c_void_p)
def add_row(_, count, values, names):
    rows.append(b"|".join(value or b"" for value in values[:count]).decode(errors="backslashreplace"))
    return 0


def check(db, code):
    if code:
        raise Failure(f"{sqlite.sqlite3_errmsg(db).decode()} ({sqlite.sqlite3_extended_errcode(db)})")


def execute(path, statement):
    if path not in connections:
        db = c_void_p()
        check(db, sqlite.sqlite3_open_v2(f"file:{path}".encode(), byref(db), READWRITE | CREATE | URI, None))
        connections[path] = db
    db = connections[path]
    if statement == "CLOSE":
        check(db, sqlite.sqlite3_close(connections.pop(path)))
    elif statement.startswith("PRAGMA busy_timeout="):  # which old versions ignore
        check(db, sqlite.sqlite3_busy_timeout(db, int(statement.partition("=")[2])))
    else:
        check(db, sqlite.sqlite3_exec(db, statement.encode(), add_row, None, None))


print("ok", sqlite.sqlite3_libversion().decode(), sep="\t", flush=True)
for line in sys.stdin:
    path, *statements = line.rstrip("\n").split("\t")
    rows.clear()
    try:
        for statement in statements:
            execute(path, statement)
        print("\t".join(["ok", *rows]), flush=True)
    except Failure as failure:
        print(f"error\t{statement[:40]}: {failure}", flush=True)
