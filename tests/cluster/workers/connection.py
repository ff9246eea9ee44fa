#!/usr/bin/python3
"""An SQLite connection that somebody else drives: one request a line, one reply a line.

    connection.py DATABASE BUSY_MS

A line is a marshalled value in hexadecimal. The tests start thousands of these processes, and importing json and the
Python half of sqlite3 would double the cost of each.
"""

import marshal
import sys

import _sqlite3 as sqlite3

path, busy_ms = sys.argv[1], int(sys.argv[2])
# autocommit: transactions begin and end where the driver says so
db = None

for line in sys.stdin:
    statement, parameters = marshal.loads(bytes.fromhex(line))
    try:
        if db is None:
            db = sqlite3.connect(
                path, timeout=busy_ms / 1000, isolation_level=None, uri=path.startswith("file:")
            )
        reply = {"rows": db.execute(statement, parameters).fetchall()}
    except sqlite3.Error as error:
        reply = {"error": str(error), "code": getattr(error, "sqlite_errorname", None)}
    print(marshal.dumps(reply).hex(), flush=True)
if db:
    db.close()
