"""GlusterFS with three replicas and its default options, from the packages that peers.py has unpacked.

The servers run in namespaces of their own. Their network has only a loopback interface, their /usr shows the packages,
and their /run, /var/lib and /var/log are empty. Only the client's mount appears outside, in the workspace.

    gluster.py PID MOUNTPOINT      copies that mount from the namespace of a process into this one
"""

import ctypes
import os
import subprocess
import sys
from pathlib import Path

HOST = "10.213.9.1"  # GlusterFS refuses bricks on 127.0.0.1
SERVERS = f"""set -e
ip link set lo up
ip address add {HOST}/32 dev lo
mount -t overlay -o "lowerdir=$1/usr:/usr" overlay /usr
volume=$(cat "$1/etc/glusterfs/glusterd.vol")
for folder in /run /var/lib /var/log; do mount -t tmpfs tmpfs $folder; done
mkdir /var/log/glusterfs
echo "$volume" > /run/glusterd.vol
glusterd --volfile /run/glusterd.vol
gluster --mode=script volume create bench replica 3 "{HOST}:$2/a" "{HOST}:$2/b" "{HOST}:$2/c" force
gluster --mode=script volume start bench
until [ "$(gluster volume status bench | grep -cE ' Y +[0-9]+')" -ge 4 ]; do sleep 0.2; done
touch "$2/ready"
exec sleep infinity
"""
CLONE_NEWNS, OPEN_TREE, OPEN_TREE_CLONE, MOVE_MOUNT, MOVE_MOUNT_F_EMPTY_PATH, AT_FDCWD = 0x20000, 428, 1, 429, 4, -100


def is_unpacked(packages: Path) -> bool:
    return (packages / "usr" / "sbin" / "glusterd").exists()


def start(workspace, packages: Path) -> Path:
    """Returns the mount point. Raises AssertionError, with the end of the log."""
    from harness import PYTHON, run, until

    home = workspace.base / "gluster"
    point, log = home / "mnt", home / "log"
    point.mkdir(parents=True)

    def spawn(*command):
        with open(log, "ab") as output:
            words = ["setpriv", "--pdeathsig=KILL", *map(str, command)]
            process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        workspace.children.append(process)
        return process

    def wait_for(what, process, check):
        until(what, lambda: process.poll() is not None or check(), 60, 0.1)
        assert process.poll() is None, f"GlusterFS has ended: {log.read_text(errors='replace').strip()[-500:]}"

    namespaces = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    servers = spawn(*namespaces, "sh", "-c", SERVERS, "sh", packages, home)
    wait_for("GlusterFS serves", servers, (home / "ready").exists)
    # The client looks its callers up in /proc, so it stays in their PID namespace.
    inside = ["nsenter", "--target", servers.pid, "--net", "--mount", "unshare", "--mount-proc"]
    client = spawn(*inside, "glusterfs", "--no-daemon", "--volfile-server", HOST, "--volfile-id", "bench", point)
    wait_for("GlusterFS is mounted", client, lambda: str(point) in Path(f"/proc/{client.pid}/mounts").read_text())
    result = run([PYTHON, "-B", __file__, client.pid, point], 60)
    assert result.code == 0, f"copying the mount of GlusterFS: {result.err.strip()[-500:]}"
    return point


def copy_mount(pid: str, point: bytes) -> None:
    libc = ctypes.CDLL(None, use_errno=True)

    def checked(result):
        if result < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return result

    own, other = (os.open(f"/proc/{each}/ns/mnt", os.O_RDONLY) for each in ("self", pid))
    checked(libc.setns(other, CLONE_NEWNS))
    tree = checked(libc.syscall(OPEN_TREE, AT_FDCWD, point, OPEN_TREE_CLONE))
    checked(libc.setns(own, CLONE_NEWNS))
    checked(libc.syscall(MOVE_MOUNT, tree, b"", AT_FDCWD, point, MOVE_MOUNT_F_EMPTY_PATH))


if __name__ == "__main__":
    copy_mount(sys.argv[1], os.fsencode(sys.argv[2]))
