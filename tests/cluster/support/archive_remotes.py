"""Remotes for an archive: a directory, and servers that rclone reaches."""

import os
import shlex
import shutil
import socket
import subprocess
import time
from datetime import datetime, timezone

import pytest

from harness import PROGRAM, TOP, free_port, run, sql, sql_file, until


class Store:
    """A server for the directory `root`. With `env`, rclone knows it as "store:", and knows nothing else."""

    def __init__(self, workspace, kind):
        rclone = s3_programs() / "rclone" if kind == "s3" else shutil.which("rclone")  # Debian's cannot serve S3
        if not rclone:
            pytest.skip("needs rclone")
        home, port, secret = workspace.base / "rclone", free_port(), os.urandom(16).hex()
        self.root, self.calls = home / "root", home / "calls"
        self.root.mkdir(parents=True)
        clean = ["env", "-i", f"HOME={home}", str(rclone), f"--config={home}/config"]
        login = f"user = test\npass = {run([*clean, 'obscure', secret]).out}"
        settings = {
            "webdav": f"url = http://127.0.0.1:{port}\nvendor = other\n{login}",
            "sftp": f"host = 127.0.0.1\nport = {port}\n{login}",
            "s3": f"provider = Rclone\nenv_auth = false\nendpoint = http://127.0.0.1:{port}\nregion = us-east-1\n"
            f"access_key_id = test\nsecret_access_key = {secret}\n",
        }
        (home / "config").write_text(f"[store]\ntype = {kind}\n{settings[kind]}")
        (home / "rclone").write_text(f'#!/bin/sh\necho "$*" >>{self.calls}\nexec {shlex.join(clean)} "$@"\n')
        (home / "rclone").chmod(0o755)
        self.env = {"PATH": f"{home}:{os.environ['PATH']}"}
        keys = [f"--auth-key=test,{secret}"] if kind == "s3" else ["--user=test", f"--pass={secret}"]
        serve = [*clean, "serve", kind, self.root, f"--addr=127.0.0.1:{port}", *keys]
        with open(home / "log", "wb") as log:
            workspace.children.append(subprocess.Popen(["setpriv", "--pdeathsig=KILL", *serve], stderr=log))

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        until("the server listens", listens, 60)


class Directory:
    """A remote whose name needs quoting. It records each download in `log`."""

    base_every = "200ms"  # no faster than it takes uploads

    def __init__(self, workspace):
        self.path = workspace.base / "the store"
        self.path.mkdir()
        self.log = workspace.base / "downloads"
        store = shlex.quote(str(self.path))
        self.upload, self.list, self.download = f'cp "$1" {store}', f"ls -l {store}", f'cp {store}/"$1" "$2"'
        self.delete = f'rm {store}/"$1"'

    def names(self):
        return run(["sh", "-c", self.list], 120).out.split()

    def restore(self, *arguments, fetch=None, list=None):
        self.log.write_text("")
        fetch = f'echo "$1" >>{self.log}; {fetch or self.download}'
        temp = self.log.with_name("temp")
        temp.mkdir(exist_ok=True)
        command = [PROGRAM, "restore", *arguments, "--list", list or self.list, "--fetch", fetch]
        result = run(command, 240, env={"TMPDIR": str(temp)})
        assert not list_of(temp), "downloads are left"
        return result

    def downloads(self):
        return sorted(self.log.read_text().split())


def s3_programs():
    """The directory with `weed` and `rclone`: $DQLITEFS_S3_PROGRAMS, or an environment from conda-forge."""
    if os.environ.get("DQLITEFS_S3_PROGRAMS"):
        return TOP / os.environ["DQLITEFS_S3_PROGRAMS"]
    prefix = TOP / "build" / "third-party" / "s3"
    if not (prefix / "bin" / "weed").exists() or not (prefix / "bin" / "rclone").exists():
        if not shutil.which("micromamba"):
            pytest.skip("needs micromamba, or a directory with weed and rclone in DQLITEFS_S3_PROGRAMS")
        result = run(["micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", "seaweedfs", "rclone"], 600)
        assert result.code == 0, result
    return prefix / "bin"


def list_of(directory):
    return list(directory.iterdir())


def rows(directory):
    found = sql_file(directory / "a.db", "SELECT group_concat(x) FROM t")
    shutil.rmtree(directory)
    return found


def as_time(seconds):
    return datetime.fromtimestamp(seconds, timezone.utc).isoformat()


def wait_uploaded(node, moment):
    until("it is uploaded", lambda: any((each["until"] or 0) > moment for each in node.status()["archives"]), 120)


def uploaded_moment(*nodes):
    """A time after the nodes' commits that their archives cover. A commit's time is when the archiver has seen it."""
    for _ in range(2):
        moment = time.time()
        for node in nodes:
            wait_uploaded(node, moment)
    return moment


def commit(node, value):
    """Returns the commit's index, and a time after it, when the archive is uploaded beyond both."""
    sql(node, "a.db", f"INSERT INTO t VALUES({value})", busy_ms=20000)
    return node.status()["commit_index"], as_time(uploaded_moment(node))
