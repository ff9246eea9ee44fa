#!/usr/bin/python3
"""An application with many threads, each with a database of its own, which all commit at once.

    crowd.py DIRECTORY FIRST THREADS

Says "ready" when all databases are made. Then, for each line that it reads, every thread inserts a row, and it
prints the numbers of the databases in which that was committed.
"""

import json
import sqlite3
import sys
import threading

directory, first, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
begin, end = threading.Barrier(count + 1), threading.Barrier(count + 1)
committed = set()


def commit(number):
    db = sqlite3.connect(
        f"{directory}/crowd{number}.db", timeout=60, isolation_level=None, check_same_thread=False
    )
    db.execute("PRAGMA journal_mode=truncate").fetchall()
    db.execute("CREATE TABLE t(x)")
    end.wait()
    while True:
        begin.wait()
        try:
            db.execute("INSERT INTO t VALUES(1)")
            committed.add(number)
        except sqlite3.Error:
            pass
        end.wait()


threading.stack_size(256 << 10)
for number in range(first, first + count):
    threading.Thread(target=commit, args=(number,), daemon=True).start()
end.wait()
print("ready", flush=True)
for line in sys.stdin:
    committed.clear()
    begin.wait()
    end.wait()
    print(json.dumps(sorted(committed)), flush=True)
