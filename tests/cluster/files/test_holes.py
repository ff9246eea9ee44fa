"""The holes of a regular file take no space, on any node and on every way that the file takes."""

import ast

import pytest

from archives import Archiver, restore
from children import finish, python, shell, start
from harness import Cluster, Workspace, until
from transfers import OPTIONS, away, wait_serving

PAGE = 4096
MIB = 1 << 20
SIZE = 512 * MIB
MIDDLE = SIZE // 2
FEW_BYTES = 3 * MIB  # the kernel writes a mapping back in units of up to 2 MiB

# As Badger and LMDB: the size first, and then stores through a mapping.
STORE = f"""
import mmap, os, sys
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT | os.O_TRUNC)
os.ftruncate(fd, {SIZE})
with mmap.mmap(fd, 0) as mapping:
    mapping[{MIDDLE}:{MIDDLE} + 5] = sys.argv[2].encode()
    mapping.flush()
os.close(fd)
"""
EXTENTS = """
import errno, os, sys
fd, end, found = os.open(sys.argv[1], os.O_RDONLY), 0, []
try:
    while True:
        begin = os.lseek(fd, end, os.SEEK_DATA)
        end = os.lseek(fd, begin, os.SEEK_HOLE)
        found.append((begin, end))
except OSError as error:
    assert error.errno == errno.ENXIO
print(found)
"""
HOLD = "import os, sys; fd = os.open(sys.argv[1], os.O_RDONLY); print(); input(); print(os.pread(fd, 5, 0))"


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield Cluster(workspace, options=OPTIONS).start()


def used_bytes(node, name):
    return (node.data / name).stat().st_blocks * 512


def read(node, name, offset):
    script = f"import os; print(os.pread(os.open({name!r}, os.O_RDONLY), 5, {offset}))"
    return ast.literal_eval(python(node, script))


def extents(node, name):
    return ast.literal_eval(python(node, EXTENTS, name))


def check_sparse(nodes, name, text):
    for node in nodes:
        until(f"{node} has it", lambda node=node: node.path(name).exists() and read(node, name, MIDDLE) == text)
        assert node.path(name).stat().st_size == SIZE
        assert read(node, name, 0) == bytes(5)
        assert used_bytes(node, name) < FEW_BYTES, node


def test_mapped_file_stays_sparse_through_a_rewrite_and_a_restart(three):
    leader, follower = three.wait_leader(), three.followers()[0]
    for text in b"first", b"again":
        before = leader.status()["log"]["last_index"]
        python(leader, STORE, "store", text.decode())
        assert leader.status()["log"]["last_index"] < before + 20  # an entry holds at most 1 MiB
        check_sparse(three.nodes, "store", text)
    follower.kill9()
    follower.start()
    check_sparse([follower], "store", b"again")
    three.wait_equal()


def test_stat_and_lseek_show_the_holes(three):
    leader = three.wait_leader()
    script = f"""
import os
fd = os.open("shown", os.O_WRONLY | os.O_CREAT)
os.pwrite(fd, b"a" * 5000, {PAGE})
os.pwrite(fd, b"b", {MIDDLE} + 7)
os.ftruncate(fd, {SIZE})
print(os.fstat(fd).st_blocks * 512, os.lseek(fd, 0, os.SEEK_DATA), os.lseek(fd, 5000, os.SEEK_HOLE))
"""
    used, data, hole = map(int, python(leader, script).split())
    assert 3 * PAGE <= used < MIB and (data, hole) == (PAGE, 3 * PAGE)
    three.wait_equal()
    for node in three.nodes:
        expected = [(PAGE, 3 * PAGE), (MIDDLE, MIDDLE + PAGE), (SIZE - PAGE, SIZE)]
        until(f"{node} shows them", lambda node=node, expected=expected: extents(node, "shown") == expected)
    shell(leader, "cp shown copied")
    assert extents(leader, "copied") == extents(leader, "shown")


def test_store_that_only_the_kernel_has_is_no_hole(three):
    leader = three.wait_leader()
    script = f"""
import mmap, os
with open("dirty", "w+b") as file:
    file.truncate({8 * MIB})
    os.fsync(file.fileno())
    mapping = mmap.mmap(file.fileno(), 0)
mapping[{MIB}:{MIB} + 5] = b"dirty"
print()
input()
"""
    mapper = start(leader, script)
    mapper.stdout.readline()
    assert any(begin <= MIB < end for begin, end in extents(leader, "dirty"))
    finish(mapper)


def test_local_file_keeps_its_holes_when_it_is_renamed(three):
    leader = three.wait_leader()
    python(leader, STORE, "etilqs_promoted", "local")
    shell(leader, "mv etilqs_promoted promoted")
    check_sparse(three.nodes, "promoted", b"local")


def test_snapshot_transfer_keeps_holes_and_makes_them(three):
    """The node lacks one file. In two others it has data where the leader has a hole, and one of these is open."""
    leader, node = three.wait_leader(), three.followers()[0]
    shell(leader, "head -c 4M /dev/urandom > closed; echo content > open")
    three.wait_equal()
    until("it is applied", lambda: read(node, "open", 0) == b"conte")
    holder = start(node, HOLD, "open")
    holder.stdout.readline()
    with away(node, leader) as seen:
        shell(leader, "truncate -s 0 closed open")
        for name in "new", "closed", "open":
            python(leader, STORE, name, "later")
    wait_serving(node, seen)
    for name in "new", "closed", "open":
        check_sparse([node], name, b"later")
    assert finish(holder) == str(bytes(5))


def test_archive_keeps_the_holes_of_its_base_and_of_its_log(three):
    leader, base = three.wait_leader(), three.workspace.base
    shell(leader, "rm -f -- *")
    python(leader, STORE, "in-base", "older")
    archiver = Archiver(three.workspace, leader, base / "archive")
    archiver.wait_base()
    python(leader, STORE, "in-log", "newer")
    archiver.wait_has(leader.status()["log"]["last_index"])
    assert archiver.end() == 0
    assert sum(path.stat().st_size for path in (base / "archive").rglob("*")) < 20 * MIB
    result = restore(base / "archive", base / "restored")
    assert result.code == 0, result
    for name, text in ("in-base", b"older"), ("in-log", b"newer"):
        with (base / "restored" / name).open("rb") as file:
            file.seek(MIDDLE)
            assert file.read(5) == text
        assert (base / "restored" / name).stat().st_blocks * 512 < FEW_BYTES
