"""counter.py DB NAME SECONDS [PAUSE_MS]: an application that adds one to a counter, again and again, and knows nothing of
nodes. It has a busy timeout, and begins its transactions with BEGIN IMMEDIATE.
It ends after SECONDS, but not before its standard input does.

Prints "ack VALUE SECONDS TOOK" for each transaction whose COMMIT returned: the value that it wrote, the monotonic time, and
how long the transaction took from its BEGIN on; "fail MESSAGE TOOK" for each that did not. After an error that may leave the
outcome open ("unknown") it is not repeated: the next one reads first, as ever.
"""

import select
import sqlite3
import sys
import time

path, name, seconds = sys.argv[1], sys.argv[2], float(sys.argv[3])
pause = float(sys.argv[4]) / 1000 if len(sys.argv) > 4 else 0
end = time.monotonic() + seconds
db = None
while time.monotonic() < end or not select.select([sys.stdin], [], [], 0)[0]:
    begun = time.monotonic()
    try:
        if db is None:
            db = sqlite3.connect(path, timeout=5, isolation_level=None)
            db.execute("PRAGMA mmap_size = 0")
        db.execute("BEGIN IMMEDIATE")
        value = db.execute("SELECT value FROM counter").fetchone()[0] + 1
        db.execute("UPDATE counter SET value = ?", (value,))
        db.execute("INSERT INTO steps VALUES (?, ?)", (value, name))
        db.execute("COMMIT")
        now = time.monotonic()
        print("ack", value, f"{now:.6f} {now - begun:.6f}", flush=True)
        if pause:
            time.sleep(pause)
    except sqlite3.Error as error:
        print("fail", error, f"{time.monotonic() - begun:.6f}", flush=True)
        if db is not None:
            db.close()  # its daemon may be another one by now
        db = None
        time.sleep(0.02)
