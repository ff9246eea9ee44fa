"""A web application that knows nothing of dqlitefs: guestbook.py CONFIGURATION

It keeps one connection and a lock file for its lifetime, and never reopens them. An entry is a row and a file.
"""

import fcntl
import json
import os
import signal
import sqlite3
import sys
from pathlib import Path
from wsgiref.simple_server import WSGIRequestHandler, make_server


class Quiet(WSGIRequestHandler):
    def log_request(self, *_):
        pass


def add(name):
    with open(directory / f"{name}.txt", "wb", buffering=0) as upload:
        upload.write(name.encode())
        os.fsync(upload)
    db.execute("INSERT INTO entries VALUES (?)", [name])


def application(request, respond):
    page = request["PATH_INFO"][1:]
    respond("200 OK", [("Content-Type", "application/json")])
    if request["REQUEST_METHOD"] == "POST":
        add(page)
    if page == "entries":
        names = db.execute("SELECT name FROM entries").fetchall()
        yield json.dumps([(directory / f"{name}.txt").read_text() for (name,) in names]).encode()
        return
    db.execute("SELECT max(rowid) FROM entries").fetchall()
    yield b"%d\n" % os.getpid()
    if page == "deadlock":
        db.execute("BEGIN IMMEDIATE")
        db.execute("INSERT INTO entries VALUES ('never committed')")
        signal.pause()


configuration = json.loads(Path(sys.argv[1]).read_text())
directory = Path(configuration["directory"])
lock = open(directory / "LOCK", "a")
fcntl.flock(lock, fcntl.LOCK_SH if configuration.get("is_shared") else fcntl.LOCK_EX)
db = sqlite3.connect(directory / "guestbook.db", configuration.get("busy_seconds", 5), isolation_level=None)
db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS entries(name PRIMARY KEY)")
host = configuration.get("host", "127.0.0.1")
make_server(host, configuration["port"], application, handler_class=Quiet).serve_forever()
