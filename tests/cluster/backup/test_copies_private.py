"""A copy is as private as its source, also if only a directory above the source kept other users out."""

import os
import stat
import subprocess
import tempfile
from pathlib import Path

import pytest

from copies import dqlitefs, empty, fails, succeeds
from harness import PROGRAM, Node, run, until
from users import ALICE, BOB


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def bob_reads(path):
    return run(["setpriv", f"--reuid={BOB}", f"--regid={BOB}", "--clear-groups", "cat", path]).code == 0


@pytest.fixture
def public():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


@pytest.mark.parametrize("private", ["above", "mount point"])
def test_export_and_restore_keep_others_out(workspace, public, private):
    node = Node(workspace, "n1").start()
    until("it leads", lambda: node.status()["leads"])
    node.path("secret").write_text("secret")
    node.path("secret").chmod(0o644)
    workspace.base.chmod(0o700 if private == "above" else 0o755)
    node.mnt.chmod(0o755 if private == "above" else 0o700)
    succeeds("backup", node.mnt, public / "backup.tar")
    for name in "export-empty", "export-used", "restore-empty":
        (public / name).mkdir(mode=0o755)
        os.chown(public / name, ALICE, ALICE)
    (public / "export-used/notes").write_text("for all")
    for name in "export-new", "export-empty", "export-used":
        assert dqlitefs("export", node.mnt, public / name).code == 0
    for name in "restore-new", "restore-empty":
        succeeds("restore", public / "backup.tar", public / name)
    copies = list(public.glob("*/secret"))
    assert len(copies) == 5 and not [copy for copy in copies if bob_reads(copy)]
    assert bob_reads(public / "export-used/notes")


def test_export_beside_the_mount_keeps_its_mode(node, workspace):
    succeeds("export", node.mnt, workspace.base / "out")
    assert mode(workspace.base / "out") == mode(node.mnt) == 0o755


def test_redirected_backup_is_private(node, public):
    with open(public / "backup", "wb") as file:
        os.fchmod(file.fileno(), 0o644)
        subprocess.run([PROGRAM, "backup", node.mnt, "-"], stdout=file, timeout=60, check=True)
    assert mode(public / "backup") == 0o600


def test_import_into_a_public_mount_keeps_others_out(workspace, public):
    workspace.base.chmod(0o755)
    node = Node(workspace, "n1").start()
    until("it leads", lambda: node.status()["leads"])
    node.path("notes").write_text("for all")
    source = public / "source"
    (source / "a").mkdir(parents=True)
    (source / "a/secret").write_text("secret")
    (source / "linked").hardlink_to(source / "a/secret")
    (source / "small").write_text("secret")
    source.chmod(0o700)
    assert dqlitefs("import", source, node.mnt).code == 0
    assert [name for name in ("notes", "a/secret", "linked", "small") if bob_reads(node.path(name))] == ["notes"]

    empty(node.mnt)
    node.path("a").mkdir(mode=0o755)
    os.chown(node.path("a"), ALICE, ALICE)
    source.chmod(0o755)
    (source / "linked").unlink()
    (source / "a").chmod(0o700)
    fails("left out a: it is private", "import", source, node.mnt)
    os.chown(node.path("a"), 0, 0)
    succeeds("import", source, node.mnt)
    assert node.path("a/secret").exists() and not bob_reads(node.path("a/secret"))


def test_import_fails_beside_an_equal_file_that_is_more_public(node, workspace):
    source = workspace.base / "source"
    source.mkdir()
    for path, bits in (source / "key", 0o600), (node.path("key"), 0o644):
        path.write_text("secret")
        path.chmod(bits)
    result = dqlitefs("import", source, node.mnt)
    assert result.code == 1 and "chmod 600" in result.err, result
    node.path("key").chmod(0o600)
    succeeds("import", source, node.mnt)
