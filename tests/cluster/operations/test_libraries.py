"""libarchive and libmicrohttpd are loaded at their first use."""

import subprocess
from pathlib import Path

from harness import PROGRAM, free_port, run, until


def test_daemon_without_http_loads_neither(shared_node):
    maps = Path(f"/proc/{shared_node.process.pid}/maps").read_text()
    assert "libc.so" in maps and "libarchive" not in maps and "libmicrohttpd" not in maps


def test_unusable_library_is_named_before_anything_is_changed(shared_node, workspace):
    backup, archive, folder, mount = (workspace.base / name for name in ("backup.tar", "archive", "lib", "mnt"))
    assert run([PROGRAM, "backup", shared_node.mnt, backup]).code == 0
    archiver = subprocess.Popen([PROGRAM, "archive", shared_node.mnt, archive])
    workspace.children.append(archiver)
    until("it has a base", lambda: any(archive.glob("*.zst")))
    archiver.terminate()
    archiver.wait(60)
    assert run([PROGRAM, "archive", shared_node.mnt, archive, "--forget"]).code == 0
    folder.mkdir()
    mount.mkdir()
    http = ["--foreground", "--data", workspace.base / "data", "--http", f"127.0.0.1:{free_port()}"]
    for library, words in (
        ("libarchive.so.13", ["restore", "--check", backup]),
        ("libarchive.so.13", ["restore", archive, workspace.base / "restored"]),
        ("libarchive.so.13", ["archive", shared_node.mnt, workspace.base / "new"]),
        ("libmicrohttpd.so.12", ["mount", mount, *http]),
    ):
        (folder / library).touch()
        before = set(workspace.base.rglob("*"))
        result = run(["env", f"LD_LIBRARY_PATH={folder}", PROGRAM, *words])
        assert result.code == 1 and result.err.strip().endswith(f"install {library}"), result.err
        assert "backup.tar" not in result.err
        assert set(workspace.base.rglob("*")) == before, words
