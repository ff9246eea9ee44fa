"""Calls on an open file do what they do on a local disk: O_SYNC, mappings, locks, set-ID bits, fallocate."""

import pytest

from children import finish, python, start
from harness import PYTHON, Cluster, LossyDisk, Node, SqlError, Workspace, run, sql, until
from lock_agents import BUSY, DONE, Agent, start_cluster
from sampling import chance_for


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        workspace.base.chmod(0o755)
        yield start_cluster(workspace, "--max-file", "8M")


@pytest.fixture
def agents():
    """Each has `fd`, and the modules `ctypes`, `fcntl` and `mmap`."""
    made = []

    def make(name, *nodes):
        for node in nodes:
            made.append(Agent(node, name))
            assert made[-1]("exec('import ctypes, fcntl, mmap', globals())") == DONE
        return made[-len(nodes) :]

    yield make
    for agent in made:
        agent.process.kill()
        agent.process.wait(20)


def read(node, name):
    return run(["cat", node.path(name)]).out.rstrip("\0")


# ---- synchronous writes ----

SYNCHRONOUS = {
    "sync": ("os.O_WRONLY | os.O_SYNC", "0"),
    "append": ("os.O_WRONLY | os.O_APPEND | os.O_DSYNC", "0"),
    "readable-append": ("os.O_RDWR | os.O_APPEND | os.O_SYNC", "0"),
    "direct": ("os.O_RDWR | os.O_DIRECT | os.O_DSYNC", "0"),
    "cached": ("os.O_RDWR | os.O_SYNC", "0"),
    "each-dsync": ("os.O_WRONLY", "os.RWF_DSYNC"),
    "each-sync": ("os.O_WRONLY | os.O_APPEND", "os.RWF_SYNC"),
}
# Python's mmap keeps a descriptor, whose close would commit.
MAP_AND_CLOSE = """
import ctypes
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
fd = os.open("unmapped", os.O_RDWR | os.O_CREAT)
os.ftruncate(fd, 1 << 20)
held = os.open("unmapped", os.O_RDONLY)
address = ctypes.c_void_p(libc.mmap(None, ctypes.c_size_t(1 << 20), 3, 1, fd, ctypes.c_long(0)))
os.close(fd)
ctypes.memset(address, ord("m"), 1 << 20)
assert libc.munmap(address, ctypes.c_size_t(1 << 20)) == 0
"""


def test_synchronous_writes_and_unmapped_pages_survive_their_node(three):
    script = "import os\n" + MAP_AND_CLOSE
    for name, (flags, each) in SYNCHRONOUS.items():
        script += f"fd = os.open('{name}', {flags} | os.O_CREAT)\n"
        script += f"for i in range(3): os.pwritev(fd, [b'%d' % i], i, {each})\n"
    node = three.followers()[0]
    writer = start(node, script + "print('written'); input()")
    assert writer.stdout.readline() == "written\n"
    node.kill9()
    writer.kill()
    writer.wait(20)
    survivor = three.wait_leader()
    kept = {name: read(survivor, name) for name in SYNCHRONOUS}
    unmapped = len(read(survivor, "unmapped"))
    node.start()
    three.wait_follows()
    assert (kept, unmapped) == (dict.fromkeys(SYNCHRONOUS, "012"), 1 << 20)


def test_synchronous_copy_of_a_database_commits_with_its_last_write(three, agents):
    a, b, _ = three.nodes
    sql(a, "source.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(20000))", busy_ms=10000)
    (copier,) = agents("source.db", a)
    assert copier("(image := os.read(fd, 1 << 20)) and None") == DONE
    assert copier("(copy := os.open('copy.db', os.O_WRONLY | os.O_CREAT | os.O_SYNC)) and None") == DONE
    assert copier("{os.write(copy, image[i : i + 4096]) for i in range(0, len(image), 4096)}") == "{4096}"
    assert sql(b, "copy.db", "SELECT length(x) FROM t", busy_ms=10000) == "20000"


# ---- locks ----


@pytest.mark.parametrize("guard", ["mapped", "guard", "closed"])
def test_next_holder_sees_what_was_stored_into_a_mapping(three, agents, guard):
    unlock = {"mapped": "flock(fd, UN)", "guard": "flock(fd, SH), flock(fd, UN)", "closed": "os.close(fd)"}[guard]
    python(three.nodes[0], "open('mapped', 'wb').write(bytes(8192))")
    holders = agents(guard, *three.nodes)
    for holder in holders:
        assert holder("(counter := mmap.mmap(os.open('mapped', os.O_RDWR), 8192))[5000]") == "0"
    for turn in range(6):
        holder = holders[turn % 3]
        if guard == "closed":
            assert holder("(fd := os.open('closed', os.O_RDONLY)) and None") == DONE
        assert holder("flock(fd, EX) or counter[5000]") == str(turn)
        assert holder(f"[counter.__setitem__(5000, {turn + 1}), {unlock}] and None") == DONE


def test_flock_on_a_new_file_that_is_called_like_a_database_holds_across_nodes(three, agents):
    """bbolt locks its file while it is empty."""
    a, b = agents("bolt.db", *three.nodes[:2])
    assert a("flock(fd, EX)") == DONE
    assert b("flock(fd, EX | NB)") == BUSY
    assert a("os.write(fd, b'pages'), os.fsync(fd)") == "(5, None)"
    assert b("flock(fd, EX | NB)") == BUSY


def test_flock_on_a_file_that_the_node_cannot_create_is_refused(workspace, agents):
    cluster = Cluster(workspace, count=2, options=["--follow-writer=off"]).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    for name in "job", "job.db":
        (refused,) = agents(name, follower)
        assert refused("flock(fd, EX | NB)") == "ENOLCK"
        (holder,) = agents(name, leader)
        assert holder("flock(fd, EX | NB)") == DONE
        until("the follower has the file", lambda refused=refused: refused("flock(fd, EX | NB)") == BUSY)
    assert "flock refused: the file is new" in follower.log_text()


LOCKF = "fcntl.lockf(fd, EX | NB)"


@pytest.mark.parametrize("name", ["mutex", "mutex.db"])
def test_empty_file_can_be_locked_and_written_on_each_node_in_turn(three, agents, name):
    """The fence of a node that does not write it keeps no lock out."""
    holders = agents(name, *three.nodes)
    assert holders[0]("os.fsync(fd)") == DONE
    for holder in holders:
        assert holder(LOCKF) == DONE
        assert holder("os.pwrite(fd, b'4711', 0), os.fsync(fd)") == "(4, None)"
        assert holder("os.ftruncate(fd, 0), os.fsync(fd)") == "(None, None)"
        assert holder("os.close(fd)") == DONE
    for holder in agents(name, *three.nodes):
        assert holder(LOCKF) == holder("os.close(fd)") == DONE


def test_sqlite_still_finds_an_empty_file_locked_while_another_node_writes_it(three, agents):
    a, b, _ = three.nodes
    python(a, "open('first', 'w').close()")
    (first,) = agents("unrelated", a)
    assert first("(db := __import__('sqlite3').connect('first', isolation_level=None, timeout=20)) and None") == DONE
    assert first("[db.execute('BEGIN IMMEDIATE'), db.execute('CREATE TABLE t(x)')] and None") == DONE
    with pytest.raises(SqlError, match="database is locked"):
        sql(b, "first", "BEGIN IMMEDIATE")
    assert first("db.execute('COMMIT') and None") == DONE
    assert sql(b, "first", "INSERT INTO t VALUES(1); SELECT count(*) FROM t", busy_ms=20000) == "1"


# ---- set-ID bits ----

CHANGES = """
import ctypes, os, sys
def opened(name, flags): return os.open(name, flags)
changes = {
    "direct": lambda name: os.write(opened(name, os.O_WRONLY), b"x"),
    "cached": lambda name: os.write(opened(name, os.O_RDWR), b"x"),
    "append": lambda name: os.write(opened(name, os.O_RDWR | os.O_APPEND), b"x"),
    "truncate": lambda name: os.truncate(name, 2),
    "ftruncate": lambda name: os.ftruncate(opened(name, os.O_WRONLY), 2),
    "o_trunc": lambda name: opened(name, os.O_WRONLY | os.O_TRUNC),
    "fallocate": lambda name: os.posix_fallocate(opened(name, os.O_WRONLY), 0, 100),
    "open": lambda name: opened(name, os.O_WRONLY),
    "chown": lambda name: os.chown(name, 0, 0),
    "chown_nobody": lambda name: os.chown(name, -1, -1),
}
files = [(f"{start}{how}-{uid}-{mode:o}", how, uid, mode) for how in changes for uid, mode, start in
         [(0, 0o6777, ""), (1234, 0o6777, ""), (1234, 0o6777, "etilqs_")]]
files += [(f"inert-{mode:o}", "direct", 1234, mode) for mode in (0o2666, 0o4666)]
"""
MAKE = """
os.mkdir("set-id")
os.chdir("set-id")
for name, how, uid, mode in files:
    with open(name, "w") as file:
        file.write("content")
        file.flush()
        os.fchown(file.fileno(), 0, 1)
        os.fchmod(file.fileno(), mode)
for name, how, uid, mode in files:
    os.setegid(uid)
    os.seteuid(uid)
    try:
        changes[how](name)
    except PermissionError:
        pass
    os.seteuid(0)
    print(name, oct(os.stat(name).st_mode))
"""
SHOW = """
for name, *_ in files:
    if not name.startswith("etilqs_"):
        print(name, oct(os.stat("set-id/" + name).st_mode))
"""


def test_set_id_bits_go_as_on_a_local_disk(three):
    local = run([PYTHON, "-c", CHANGES + MAKE], cwd=three.workspace.base)
    assert local.code == 0, local
    expected = local.out.strip().splitlines()
    assert {"direct-1234-6777 0o100777", "direct-0-6777 0o106777"} <= set(expected)
    assert python(three.followers()[0], CHANGES + MAKE, timeout=90).splitlines() == expected
    for node in three.nodes:
        assert python(node, CHANGES + SHOW).splitlines() == [line for line in expected if "etilqs_" not in line]


def test_set_id_bits_go_at_once_where_only_the_leader_writes(workspace):
    local = run([PYTHON, "-c", CHANGES + MAKE], cwd=workspace.base)
    assert local.code == 0, local
    leader = Cluster(workspace, options=["--mode=single"]).start().wait_follows()
    assert python(leader, CHANGES + MAKE, timeout=90) == local.out.strip()


def test_write_through_an_old_descriptor_clears_a_bit_that_another_node_has_set(three, agents):
    a, b, c = three.nodes
    (writer,) = agents("planted", b)
    assert writer("os.write(fd, b'old'), os.fsync(fd), os.setuid(1234)") == "(3, None, None)"
    python(a, "import os; os.chmod('planted', 0o4755)")
    until("the writer's node has it", lambda: (b.data / "planted").stat().st_mode & 0o4000)
    assert writer("os.write(fd, b'new')") == "3"
    assert python(c, "import os; print(oct(os.stat('planted').st_mode))") == "0o100755"


def test_later_chmod_of_another_process_wins_over_that_of_the_writer(three, agents):
    writer, other = agents("modes", three.nodes[0], three.nodes[0])
    assert writer("os.write(fd, b'x'), os.fchmod(fd, 0o666)") == "(1, None)"
    assert other("os.fchmod(fd, 0o600), oct(os.fstat(fd).st_mode)") == "(None, '0o100600')"
    assert writer("os.fsync(fd), oct(os.fstat(fd).st_mode)") == "(None, '0o100600')"


def test_chmod_by_the_writer_of_a_file_with_content_shows_on_all_nodes(three, agents):
    (writer,) = agents("logged", three.nodes[0])
    assert writer("os.write(fd, b'x'), os.fsync(fd), os.write(fd, b'y'), os.fchmod(fd, 0o604)") == "(1, None, 1, None)"
    assert python(three.nodes[1], "import os; print(oct(os.stat('logged').st_mode))") == "0o100604"


# ---- chmod and chown that change nothing ----

TREE = """
import os
os.makedirs("same/folder")
for i in range(10):
    with open(f"same/folder/{i}", "w") as file:
        file.write("content" * (i % 2))
os.symlink("folder", "same/link")
"""


def test_chmod_and_chown_that_change_nothing_make_no_entry(three):
    def entries(node, *command):
        before = three.wait_leader().status()["commit_index"]
        assert run([*command, node.path("same")], timeout=90).code == 0
        return three.wait_leader().status()["commit_index"] - before

    python(three.nodes[0], TREE, timeout=90)
    assert entries(three.nodes[0], "chown", "-R", "12:34") >= 13
    for node in three.nodes:
        until("no entry for chown", lambda node=node: entries(node, "chown", "-R", "12:34") == 0)
        until("no entry for chmod", lambda node=node: entries(node, "chmod", "-R", "u+rw") == 0)
    assert entries(three.nodes[1], "chown", "-R", "12:35") >= 13
    assert set(run(["find", three.nodes[2].path("same"), "-printf", "%U:%G\\n"]).out.split()) == {"12:35"}


def test_chmod_to_the_mode_that_a_lagging_node_shows_takes_effect(three, agents):
    leader, lagging = three.wait_follows(), three.followers()[0]
    (holder,) = agents("lagging", lagging)
    assert holder("os.write(fd, b'x'), os.fsync(fd), os.fchmod(fd, 0o644)") == "(1, None, None)"
    lagging.pause()
    try:
        python(leader, "import os; open('ahead', 'wb').write(os.urandom(4 << 20)); os.chmod('lagging', 0o600)")
        holder.send("os.fchmod(fd, 0o644)")
    finally:
        lagging.resume()
    assert holder.receive() == DONE
    assert python(leader, "import os; print(oct(os.stat('lagging').st_mode))") == "0o100644"


# ---- fallocate ----


def fallocate(node, name, *options):
    """The message of a failure, else the size. The tool does not fall back to writing."""
    result = run(["fallocate", *options, node.path(name)])
    return result.err.split(": ")[-1].strip() if result.code else int(run(["stat", "-c%s", node.path(name)]).out)


@pytest.mark.parametrize("name", ["allocated", "allocated.db", "etilqs_allocated"])
def test_fallocate_grows_a_file_and_never_shrinks_it(three, name):
    node = three.followers()[0]
    assert fallocate(node, name, "-l", "10000") == 10000
    assert fallocate(node, name, "-l", "100") == 10000
    assert fallocate(node, name, "--keep-size", "-l", "1M") == 10000
    assert fallocate(node, name, "-o", "20000", "-l", "1") == 20001
    assert fallocate(node, name, "--zero-range", "-l", "100") == "Operation not supported"
    refusal = "No space left on device" if name.startswith("etilqs_") else "File too large"
    assert fallocate(node, name, "-l", "1P") == refusal
    for other in [node] if name.startswith("etilqs_") else three.nodes:
        assert other.path(name).read_bytes() == bytes(20001)


def test_fallocate_keeps_what_another_node_has_appended(three, agents):
    a, b = agents("grown", *three.nodes[:2])
    assert a("os.write(fd, b'a'), os.fsync(fd), os.pread(fd, 1, 0)") == "(1, None, b'a')"
    assert b("os.pwrite(fd, b'bcd', 1)") == "3"
    assert a("os.posix_fallocate(fd, 0, 2), os.pread(fd, 9, 0)") == "(None, b'abcd')"
    assert b("os.pwrite(fd, b'ef', 4), os.fsync(fd)") == "(2, None)"
    until("it is applied", lambda: (a.node.data / "grown").stat().st_size == 6)
    assert a("os.pread(fd, 1, 0), os.posix_fallocate(fd, 0, 7), os.pread(fd, 9, 0)") == "(b'a', None, b'abcdef\\x00')"


def test_write_back_of_a_mapping_keeps_what_another_node_has_appended(three, agents):
    """The kernel zeroes the page behind the size that it knows, and nothing tells it the new size before that."""
    a, b = agents("tail", *three.nodes[:2])
    assert a("os.write(fd, b'ab'), os.fsync(fd), globals().update(m=mmap.mmap(fd, 2))") == "(2, None, None)"
    assert b("os.pwrite(fd, b'cd', 2), os.fsync(fd)") == "(2, None)"
    until("it is applied", lambda: (a.node.data / "tail").stat().st_size == 4)
    assert a("m.__setitem__(0, ord('x')), m.flush()") == "(None, None)"
    assert read(a.node, "tail") == "xbcd"


def test_fallocate_leaves_a_database_as_it_is(three):
    node = three.nodes[0]
    sql(node, "whole.db", "CREATE TABLE t(x)", busy_ms=10000)
    assert fallocate(node, "whole.db", "-l", "1M") == "Operation not supported"
    assert fallocate(node, "after-the-refusal", "-l", "5") == 5
    three.check_sound("whole.db")


# ---- what the mount tells of itself ----


def test_listing_has_the_type_of_a_pipe_and_pathconf_the_longest_name(three):
    node = three.nodes[0]
    python(node, "import os; os.mkdir('types'); os.mkfifo('types/pipe')")
    assert python(node, "import os; print([entry.is_file() for entry in os.scandir('types')])") == "[False]"
    python(node, "import os; open('n' * os.pathconf('.', 'PC_NAME_MAX'), 'w').close()")


# ---- several nodes at once ----

MIXED = """
import mmap, os, random, sys
random.seed(sys.argv[1])
print("ready")
input()
for turn in range(4):
    fd = os.open("mixed", random.choice([os.O_RDWR, os.O_RDWR | os.O_DSYNC, os.O_RDWR | os.O_APPEND]))
    os.ftruncate(fd, random.randrange(5, 20))
    with mmap.mmap(fd, 4) as mapping:
        for _ in range(3):
            mapping[0] = turn
            os.pwrite(fd, b"y", 3)
        os.ftruncate(fd, random.randrange(5, 20))
    os.close(fd)
"""


def test_writes_and_truncations_beside_dirty_mappings_end_without_an_error(three, soak):
    """The write-back of a page waits for the delegation. No thread that the grant needs may wait for that page."""
    chance = chance_for(soak)
    python(three.nodes[0], "open('mixed', 'w').write('0123456789')")
    writers = [start(node, MIXED, str(chance.random())) for node in three.nodes * 2]
    assert [writer.stdout.readline() for writer in writers] == ["ready\n"] * 6
    for writer in writers:
        print(file=writer.stdin, flush=True)
    for writer in writers:
        finish(writer)
    assert len({node.path("mixed").read_bytes() for node in three.nodes}) == 1


@pytest.mark.parametrize("removal", ["os.unlink(name)", "os.rename('other', name)"])
def test_holder_keeps_its_writes_when_a_removal_overtakes_their_commit(three, agents, removal):
    """The holder's node is paused, so it commits before it has heard of the removal."""
    leader, node = three.wait_follows(), three.followers()[0]
    for _ in range(2):
        python(leader, "open('other', 'w').write('other')")
        (holder,) = agents("overtaken", node)
        assert holder("os.ftruncate(fd, 0), os.write(fd, b'mine')") == "(None, 4)"
        node.pause()
        holder.send("os.fsync(fd), os.write(fd, b'!'), os.pread(fd, 9, 0), os.close(fd)")
        python(leader, f"import os; name = 'overtaken'; {removal}")
        node.resume()
        assert holder.receive() == "(None, 1, b'mine!', None)"


def test_fsync_of_a_directory_keeps_the_name_of_a_local_file(workspace, soak):
    disk = LossyDisk(workspace, "disk")
    node = Node(workspace, "n1", options=["--files=local"], disk=disk).start()
    script = """
        import os, sys
        os.makedirs(sys.argv[1])
        os.write(os.open(sys.argv[1] + "/new", os.O_WRONLY | os.O_CREAT | os.O_SYNC), b"kept")
        os.rename(sys.argv[1] + "/new", sys.argv[1] + "/final")
        os.fsync(os.open(sys.argv[1], os.O_RDONLY))
    """
    for seed in range(4 if soak else 2):
        until("the node leads", lambda: node.status()["leads"])
        python(node, script, f"{seed}/inner")
        node.lose_power()
        disk.restore(seed)
        node.start(timeout=30)
        assert read(node, f"{seed}/inner/final") == "kept"
