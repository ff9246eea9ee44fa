"""The commands of the manual and of the chart, against the servers of rclone on loopback."""

import os
import re
import shlex
import shutil
import socket
import subprocess
import time

import pytest
from copies import empty
from harness import PROGRAM, TOP, free_port, run, sql, until
from test_archive import files
from test_archive_remote import commit, s3_programs, wait_uploaded

OPTIONS = ["--interval", "0.3", "--base-every", "1s"]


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


def of_the_manual(workspace, node):
    """The commands that archive, and that restore into an empty mount. `setup --archive-NAME` is `archive --NAME`."""
    text = (TOP / "docs/backup.md").read_text()

    def options(*names):
        return [f"--{name}=" + re.search(rf"--(?:archive-)?{name} '(rclone [^']*)'", text)[1] for name in names]

    archive = [PROGRAM, "archive", node.mnt, workspace.base / "spool", "--keep=1ms"]
    return archive + options("command", "list", "delete"), [PROGRAM, "restore", node.mnt, *options("list", "fetch")]


def of_the_chart(workspace, node, destination):
    """The same from the chart's script, in which only the paths of the container are replaced."""
    text, script = (TOP / "packaging/chart/scripts/archive.sh").read_text(), workspace.base / "archive.sh"
    for inside, here in (
        ("/dqlitefs/ld.so --library-path /dqlitefs /dqlitefs/dqlitefs", PROGRAM),
        ("/var/lib/dqlitefs", workspace.base),
        ("/shared/db", node.mnt),
    ):
        assert inside in text
        text = text.replace(inside, str(here))
    script.write_text(text)
    command = ["env", f"DESTINATION={destination}", "POD_NAME=a", "ARCHIVING_POD=a", "KEEP_DAYS=1ms", "sh", script]
    return [*command, "run"], [*command, "restore-if-empty"]


def long(*values):
    return pytest.param(*values, marks=pytest.mark.soak)


@pytest.mark.limit(300)
@pytest.mark.parametrize(
    "kind, commands, path",
    [
        long("webdav", "manual", "bucket/app"),
        ("webdav", "chart", ""),
        long("sftp", "chart", ""),
        long("webdav", "chart", "bucket/app/"),
        long("sftp", "manual", "bucket/app"),
        long("s3", "manual", "bucket/app"),
        long("s3", "chart", "bucket/app"),
    ],
)
def test_archive_is_uploaded_expired_and_restored(workspace, node, kind, commands, path):
    store = Store(workspace, kind)
    folder, rows = store.root / path, []
    if commands == "manual":
        archive, restore = of_the_manual(workspace, node)
    else:
        archive, restore = of_the_chart(workspace, node, f"store:{path}")
        result = run(restore, 120, env=store.env)
        assert result.code == 0 and "the archive is empty" in result.out, result
    sql(node, "a.db", "CREATE TABLE t(x)")
    archiver = subprocess.Popen([*archive, *OPTIONS], env={**os.environ, **store.env})
    workspace.children.append(archiver)
    wait_uploaded(node, time.time())
    first_base = files(folder, "base")[0][2]

    def has_expired():
        rows.append(str(len(rows)))
        commit(node, rows[-1])
        return not first_base.exists()

    until("the first base has expired", has_expired, 120)
    archiver.terminate()
    assert archiver.wait(60) == 0
    empty(node.mnt)
    result = run(restore, 120, env=store.env)
    assert result.code == 0 and sql(node, "a.db", "SELECT x FROM t").split() == rows, result
    # This server has one directory for both, but OpenSSH takes "store:" for the home and "store:/" for the root.
    assert "store:/" not in store.calls.read_text()


@pytest.mark.limit(300)
@pytest.mark.parametrize("kind", ["webdav", long("sftp"), long("s3")])
def test_loss_of_the_newest_file_is_noticed(workspace, node, kind):
    """On WebDAV, `rclone copy` replaces no file by another of the same size."""
    store = Store(workspace, kind)
    folder = store.root / "bucket/app"
    archive, restore = of_the_manual(workspace, node)
    sql(node, "a.db", "CREATE TABLE t(x);" + "INSERT INTO t VALUES(0);" * 10)  # each later index has two digits
    archiver = subprocess.Popen([*archive, "--interval", "0.1"], env={**os.environ, **store.env})
    workspace.children.append(archiver)
    until("an idle mark is uploaded", lambda: list(folder.glob("*-idle.json")), 120)
    sql(node, "a.db", "INSERT INTO t VALUES(1)")
    archiver.terminate()
    assert archiver.wait(60) == 0
    newest = files(folder, "log")[-1][2].name
    assert run(["rclone", "deletefile", f"store:bucket/app/{newest}"], 60, env=store.env).code == 0
    empty(node.mnt)
    result = run(restore, 120, env=store.env)
    assert result.code == 1 and "lacks the log's entries" in result.err, result
