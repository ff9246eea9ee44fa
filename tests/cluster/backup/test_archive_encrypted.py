"""The recipe of docs/recipes/encryption.md for an encrypted archive, against rclone's server on loopback."""

import os
import re
import subprocess
import time

import pytest

from archive_remotes import Store, wait_uploaded
from ciphers import files_with, manual
from harness import PROGRAM, run, sql, sql_file

SECRET = "a row that nobody may read"


@pytest.mark.soak
def test_encrypted_archive_is_restored_and_shows_nothing(workspace, node):
    store, secure = Store(workspace, "webdav"), workspace.base / "secure"
    secure.mkdir()
    env = {"PATH": f"{os.path.dirname(PROGRAM)}:{store.env['PATH']}"}
    configure, setup, archive, restore = (
        block.replace("/var/lib/app", str(node.mnt)).replace("/srv/secure", str(secure))
        for block in manual("An encrypted archive", "sh")
    )
    assert re.findall("'rclone .*?'", setup) == re.findall("'rclone .*?'", archive)
    assert run(["sh", "-ec", configure], env=env).code == 0
    sql(node, "a.db", f"CREATE TABLE t(x); INSERT INTO t VALUES('{SECRET}')")
    archiver = subprocess.Popen(["sh", "-c", f"exec {archive.strip()} --interval 0.3"], env={**os.environ, **env})
    workspace.children.append(archiver)
    wait_uploaded(node, time.time())
    sql(node, "a.db", "INSERT INTO t SELECT x FROM t")
    archiver.terminate()
    assert archiver.wait(60) == 0

    uploaded = [path for path in store.root.rglob("*") if path.is_file()]
    assert len(uploaded) >= 2
    assert all(path.read_bytes().startswith(b"RCLONE\0\0") and "." not in path.name for path in uploaded)
    assert files_with(SECRET.encode(), store.root) == []
    result = run(["sh", "-ec", restore], 120, env=env)
    assert result.code == 0, result
    assert sql_file(secure / "then" / "a.db", "SELECT x FROM t").splitlines() == [SECRET] * 2
    remote = " ".join(re.findall("--(?:list|fetch) '.*?'", restore))
    assert " commit a.db\n" in run(["sh", "-c", f"dqlitefs log {remote}"], 120, env=env).out
