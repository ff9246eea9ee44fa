#!/usr/bin/python3
"""A pool of SQLite connections in one process. Each input line is a JSON list: a connection's number and SQL.

    pool.py URI

Instead of SQL, "peek" opens and closes the file without SQLite, and "fork" runs a child that inherits the descriptors.
The replies are those of connection.py.
"""

import json
import marshal
import os
import sqlite3
import sys

uri = sys.argv[1]
pool = [sqlite3.connect(uri, uri=True, timeout=10, isolation_level=None) for _ in range(3)]

for line in sys.stdin:
    number, statement = json.loads(line)
    reply = {"rows": []}
    try:
        if statement == "peek":
            open(uri[len("file:") :].split("?")[0], "rb").close()
        elif statement == "fork":
            os.waitpid(os.fork() or os._exit(0), 0)
        else:
            reply["rows"] = pool[number].execute(statement).fetchall()
    except sqlite3.Error as error:
        reply = {"error": str(error), "code": error.sqlite_errorname}
    print(marshal.dumps(reply).hex(), flush=True)
for connection in pool:
    connection.close()
