"""A restore gives nobody more access than its source does, into a mount or into a plain directory."""

import os
import random
import tarfile

from backups import pack
from copies import describe, dqlitefs, fails, grow, succeeds
from harness import Node, run, sql, sql_file

USER = 4711


def test_backup_restores_into_a_plain_directory(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start().wait_settled()
    file, out = workspace.base / "backup.tar", workspace.base / "out"
    grow(node.mnt, random.Random(7), 30)
    node.path("folder").mkdir()
    node.path("folder/first").write_text("text")
    os.link(node.path("folder/first"), node.path("second"))
    os.utime(node.path("folder"), (1000, 1000))
    os.chown(node.mnt, USER, USER)
    node.mnt.chmod(0o750)
    succeeds("backup", node.mnt, file)

    succeeds("restore", file, out)
    assert (out / "second").samefile(out / "folder/first") and (out / "folder").stat().st_mtime == 1000
    assert describe(out) == describe(node.mnt)
    assert (out.stat().st_uid, out.stat().st_mode & 0o777) == (USER, 0o750)
    fails("not an empty directory", "restore", file, out)
    for option in "--exact", "--force":
        fails("is not a dqlitefs mount", "restore", file, workspace.base / "typo/app", option)
    assert not (workspace.base / "typo").exists()
    disk = workspace.base / "disk"
    disk.mkdir()
    disk.chmod(0o755)
    succeeds("restore", file, disk)
    assert (disk.stat().st_uid, disk.stat().st_mode & 0o777) == (USER, 0o750)
    succeeds("restore", file, workspace.base / "one", "--only", "second")
    assert [path.read_text() for path in (workspace.base / "one").iterdir()] == ["text"]
    file.write_bytes(file.read_bytes()[:-3000])
    fails("backup", "restore", file, workspace.base / "none")
    assert not (workspace.base / "none").exists()


def test_open_file_of_another_user_does_not_get_the_restored_content(workspace, node):
    file, secret = workspace.base / "backup.tar", node.path("secret")
    secret.write_text("root's")
    secret.chmod(0o600)
    succeeds("backup", node.mnt, file)
    secret.unlink()
    secret.write_text("planted")
    os.chown(secret, USER, USER)
    with secret.open() as planted:
        result = dqlitefs("restore", file, node.mnt, "--force")
        assert result.code == 0 and f"(pid {os.getpid()}), or what it writes" in result.err, result
        assert planted.read() == "planted"
    assert (secret.read_text(), secret.stat().st_uid) == ("root's", 0)


def test_link_of_another_user_does_not_redirect_root(workspace, node):
    file, home, elsewhere = (workspace.base / name for name in ("backup.tar", "home", "elsewhere"))
    sql(node, "a.db", "CREATE TABLE t(x)")
    succeeds("backup", node.mnt, file)
    for folder in home, elsewhere:
        folder.mkdir()
    link = home / "link"
    link.symlink_to(elsewhere)
    for path in home, link:
        os.chown(path, USER, USER, follow_symlinks=False)
    for words in ("backup", node.mnt, link / "b"), ("restore", file, link), ("restore", file, link / "b"):
        fails(f"user {USER} controls the symbolic link", *words)
    assert not os.listdir(elsewhere)


def test_folder_of_bound_directories_is_not_taken_over_from_a_user(workspace, node):
    file, folder = workspace.base / "backup.tar", node.path(".bound-by-dqlitefs")
    folder.mkdir(0o700)
    succeeds("backup", node.mnt, file)
    folder.rmdir()
    os.chown(node.mnt, USER, USER)
    as_user = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
    assert run([*as_user, "mkdir", folder.name], cwd=node.mnt).code == 0
    fails("another user controls it", "restore", file, node.mnt, "--force")
    assert folder.stat().st_uid == USER
    succeeds("backup", node.mnt, file)  # as after `chown -R`: this backup gives root nothing
    succeeds("restore", file, node.mnt, "--force")


def test_damaged_database_fails_a_restore_into_a_directory(workspace):
    source, out = workspace.base / "a.db", workspace.base / "out"
    sql_file(source, "CREATE TABLE t AS SELECT zeroblob(100)")
    damaged = source.read_bytes()[:4096] + b"\xff" * 4096
    fails("a.db", "restore", pack(workspace.base / "bad.tar", {"a.db": damaged, "file": b"text"}), out)
    assert [(out / name).read_bytes() for name in ("a.db", "file")] == [damaged, b"text"]


def test_access_control_list_is_refused_rather_than_dropped(workspace, node):
    plain, file = pack(workspace.base / "plain.tar", {"file": b"text"}), workspace.base / "acl.tar"
    with tarfile.open(plain) as source, tarfile.open(file, "w") as packed:
        for member in source:
            if member.name == "file":
                member.pax_headers["SCHILY.acl.access"] = f"user::rw-,user:{USER}:rw-,group::---,mask::rw-,other::---"
            packed.addfile(member, source.extractfile(member))
    for target in node.mnt, workspace.base / "out":
        fails("access control list", "restore", file, target)
        assert not (target / "file").exists()
