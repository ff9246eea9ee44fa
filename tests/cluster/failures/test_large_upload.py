"""A file that is too large for the disks, or for --max-file, fails alone, and the daemon log says why."""

import pytest

import small_disks
from children import finish, python, start
from harness import Cluster, Node, Writer, until
from small_disks import MIB, OPTIONS

disks = small_disks.disks  # a fixture

# Writes until it is refused. Prints the error and the MiB that were accepted, once the close has kept them.
UPLOAD = """
import errno, os, sys
name, how = sys.argv[1:]
fd = os.open(name, os.O_WRONLY | os.O_CREAT)
if how == "removed":
    os.write(fd, b"x")
    os.unlink(name)
piece, size = os.urandom(1 << 19), os.fstat(fd).st_size
try:
    while True:
        size += os.write(fd, piece)
        if how == "synced":
            os.fsync(fd)
except OSError as error:
    refusal = errno.errorcode[error.errno]
os.fsync(fd)
assert os.fstat(fd).st_size == size
print(refusal, size >> 20)
input()
"""


def upload(node, name, how="whole"):
    return start(node, UPLOAD, name, how)


def refused_after_mib(uploader):
    """The uploader keeps its file open."""
    line = uploader.stdout.readline()
    assert line.startswith("ENOSPC "), line + uploader.stdout.read()
    return int(line.split()[1])


def check_unharmed(cluster, leader, term, writer):
    writer.wait_acks(10, 60)
    python(leader, "open('note', 'wb').write(bytes(100000))")
    assert not writer.fails()
    assert (leader.status()["role"], leader.status()["term"]) == ("leader", term)
    assert not any("disk full" in node.log_text() for node in cluster.nodes)


@pytest.fixture
def begin(workspace, disks, db):
    """Starts three nodes with disks of these sizes, and an application on the first, which leads."""

    def start_all(*sizes_mib):
        cluster = Cluster(workspace, options=OPTIONS)
        for node, size_mib in zip(cluster.nodes, sizes_mib, strict=True):
            disks(node, size_mib)
        leader = cluster.nodes[0]
        cluster.start().have_lead(leader)
        writer = Writer([leader], db, "--mode", "wal", "--pause-ms", 20)
        writer.wait_acks(5, 60)
        return cluster, leader, leader.status()["term"], writer

    return start_all


@pytest.mark.soak(unless=["whole", "local", "two"])
@pytest.mark.parametrize("how", ["whole", "synced", "removed", "local", "two"])
def test_upload_that_does_not_fit_hurts_only_itself(begin, how):
    cluster, leader, term, writer = begin(160, 160, 160)
    names = {"local": ["etilqs_clip"], "two": ["clip", "other"]}.get(how, ["clip"])
    uploaders = [upload(leader, name, how) for name in names]
    assert sum(map(refused_after_mib, uploaders)) >= 20
    check_unharmed(cluster, leader, term, writer)
    assert "the disk of the data directory lacks room" in leader.log_text()
    assert f"disk_of={leader.data}" in leader.log_text()
    for uploader in uploaders:
        finish(uploader)


@pytest.mark.soak(unless=["leader"])
@pytest.mark.parametrize("small", ["leader", "majority"])
def test_upload_leaves_room_on_other_nodes(begin, small):
    cluster, leader, term, writer = begin(*([120, 600, 600] if small == "leader" else [600, 120, 120]))
    node = cluster.nodes[1] if small == "leader" else leader
    writer.wait_acks(100, 60)  # two seconds at least: each node has told of its disk since the last one joined
    uploader = upload(node, "clip")
    assert 10 <= refused_after_mib(uploader) < 100
    check_unharmed(cluster, leader, term, writer)
    assert "the disk of another node lacks room" in node.log_text()
    finish(uploader)


def test_small_disk_of_a_minority_refuses_no_upload(begin):
    _, leader, _, writer = begin(400, 400, 60)
    python(leader, f"import os; file = open('clip', 'wb'); file.write(os.urandom({40 * MIB})); file.close()")
    assert not writer.fails()


@pytest.mark.parametrize("call", ["pwrite(fd, b'x', 1 << 20)", "posix_fallocate(fd, 0, 2 << 20)"])
def test_refusal_for_size_names_the_option(workspace, call):
    node = Node(workspace, "n1", options=["--max-file", "1M"])
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    script = f"import os\nfd = os.open('big', os.O_WRONLY | os.O_CREAT)\ntry: os.{call}\nexcept OSError as e: print(e)"
    assert "File too large" in python(node, script)
    assert "larger than --max-file; mount with a larger one name=big max_file_bytes=1048576" in node.log_text()
