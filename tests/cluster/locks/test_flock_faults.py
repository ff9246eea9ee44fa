"""A lock meets a late commit, a revocation, or replication that waits for the locking process."""

import fcntl
import struct

import pytest

import lock_agents
from harness import LEADER_ONLY, Cluster, Network, sql, until
from lock_agents import BUSY, DONE, start_cluster
from releases import OLDEST
from same_files import wait_everywhere
from transfers import OPTIONS, away, wait_serving, write

agents = lock_agents.agents  # a fixture

PATIENT = [*OPTIONS, "--reads=fresh"]  # with strict reads, a reader that holds up a transfer is soon revoked
COUNT = "db.execute('SELECT count(*) FROM t').fetchall()[0][0]"


def begin_reading(agent):
    assert agent("bool(db := __import__('sqlite3').connect('a.db', 60)), bool(db.execute('BEGIN'))") == "(True, True)"
    assert agent(COUNT) == "0"


def test_holder_that_could_not_fence_does_not_overwrite_a_late_commit(workspace, agents):
    network = Network(workspace, 3)
    options = "--commit-interval=5", "--election-timeout", "1250", "--commit-timeout", "60"
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
    leader, cut_off, follower = cluster.nodes
    follower.options = [*follower.options, LEADER_ONLY]
    cluster.start(hold=OLDEST).have_lead(follower)  # at that level each node has its own mode
    (waiter,) = agents(follower, name="counter")
    assert waiter("os.write(fd, b'1'), os.fsync(fd)") == "(1, None)"
    cluster.have_lead(leader)
    (holder,) = agents(cut_off, name="counter")
    assert holder("flock(fd, EX), os.pwrite(fd, b'2', 0)") == "(None, 1)"
    network.cut(1)
    holder.send("os.fsync(fd)")
    assert waiter("flock(fd, EX), os.pread(fd, 1, 0)") == "(None, b'1')"
    network.heal(1)
    assert holder.receive() == DONE
    cluster.have_lead(follower)
    assert waiter("os.pwrite(fd, b'2', 0), os.fsync(fd)") == "EIO"
    assert waiter("flock(fd, UN), flock(fd, EX), os.pread(fd, 1, 0)") == "(None, None, b'2')"
    assert waiter("os.pwrite(fd, b'3', 0), os.fsync(fd)") == "(1, None)"
    wait_everywhere(cluster, "counter", "3")


def test_lost_flock_bars_its_file_for_other_descriptors_too(workspace, agents):
    """flock(1) holds the lock, and its command opens the file again."""
    network = Network(workspace, 3)
    options = "--election-timeout", "1250"
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, cut_off, _ = cluster.nodes
    cluster.have_lead(leader)
    holder, command, successor, rival = agents(cut_off, cut_off, cut_off, leader, name="counter")
    assert holder("flock(fd, EX)") == DONE
    network.cut(1)
    assert rival("flock(fd, EX), os.pwrite(fd, b'5', 0), os.fsync(fd), flock(fd, UN)") == "(None, 1, None, None)"
    network.heal(1)
    wait_everywhere(cluster, "counter", "5")
    assert command("os.pwrite(fd, b'1', 0), os.fsync(fd)") == "EIO"
    assert command("os.open('counter', os.O_WRONLY | os.O_TRUNC)") == "EIO"
    assert successor("flock(fd, EX), os.pread(fd, 1, 0)") == "(None, b'5')"
    assert successor("os.pwrite(fd, b'6', 0), os.fsync(fd), flock(fd, UN)") == "(1, None, None)"
    assert holder("flock(fd, UN)") == "EIO"
    assert command("os.pwrite(fd, b'7', 0), os.fsync(fd)") == "(1, None)"
    wait_everywhere(cluster, "counter", "7")


def test_holder_that_is_cut_off_reports_a_late_commit_only_if_nobody_had_its_lock(workspace, agents):
    """Each lock guards another file, which its next holder does not fence."""
    network = Network(workspace, 3)
    options = "--commit-interval=5", "--election-timeout", "1250", "--commit-timeout", "60"
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, cut_off, _ = cluster.nodes
    cluster.have_lead(leader)
    locks = {"flock": "flock(fd, EX)", "lockf": "sys.modules['fcntl'].lockf(fd, EX)", "alone": "flock(fd, EX)"}
    calls = {"fsync": "os.fsync(data)", "close": "os.close(data)", "dsync": "os.write(data, b'late')"}
    cases = [("flock", "fsync"), ("flock", "close"), ("flock", "dsync"), ("lockf", "fsync"), ("alone", "fsync")]
    holders, rivals = {}, {}
    for lock, call in cases:
        name, flags = f"{lock}-{call}", "os.O_DSYNC" if call == "dsync" else "0"
        (leader.mnt / f"{name}.data").write_text("old")
        holder, rival = agents(cut_off, leader, name=f"{name}.job")
        assert holder(locks[lock]) == DONE
        assert holder(f"os.write(data := os.open('{name}.data', os.O_RDWR | {flags}), b'new')") == "3"
        holders[lock, call], rivals[lock, call] = holder, rival
    network.cut(1)
    for (_, call), holder in holders.items():
        holder.send(calls[call])
    del rivals["alone", "fsync"]
    for (lock, _), rival in rivals.items():
        assert rival(locks[lock]) == DONE
    network.heal(1)

    assert {case: holder.receive() for case, holder in holders.items()} == {
        case: "EIO" if case in rivals else DONE for case in cases
    }


@pytest.mark.parametrize("count", [1, 20, 200])
def test_unlock_commits_all_files_of_its_process(shared_cluster, agents, count):
    here, there = shared_cluster.nodes[:2]
    holder, bystander, successor = agents(here, here, there)
    opens = f"len(fds := [os.open(f'guarded-{count}-{{i}}', os.O_RDWR | os.O_CREAT) for i in range({count})])"
    assert {agent(opens) for agent in (holder, bystander, successor)} == {str(count)}
    assert holder("flock(fd, EX), {os.write(each, b'x') for each in fds}") == "(None, {1})"
    assert bystander("os.pwrite(fds[0], b'y', 1)") == "1"
    assert holder("flock(fd, UN)") == DONE
    assert successor("flock(fd, EX), {os.pread(each, 1, 0) for each in fds}") == "(None, {b'x'})"


def test_revoked_handle_keeps_its_lock_and_gets_no_new_one(shared_cluster, db, agents):
    here, there = shared_cluster.nodes[:2]
    sql(there, f"old-{db}", "CREATE TABLE t(x)", busy_ms=10000)
    holder, revoked = agents(here, here, name=f"old-{db}")
    assert holder("flock(fd, EX)") == DONE
    (there.mnt / f"old-{db}").rename(there.mnt / db)
    (other,) = agents(here, name=db)
    assert other("flock(fd, EX | NB)") == BUSY
    assert holder("flock(fd, UN)") == DONE
    assert revoked("flock(fd, EX)") == "ESTALE"
    assert other("flock(fd, EX | NB)") == DONE


def test_reader_that_holds_up_a_transfer_is_refused_a_lock_and_others_wait(workspace, agents):
    cluster = start_cluster(workspace, *PATIENT)
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    write(leader, "a.db", "CREATE TABLE t(x)")
    (leader.mnt / "job").write_text("1")
    reader, other = agents(node, node, name="job")
    begin_reading(reader)
    with away(node, leader) as seen:
        write(leader, "a.db", "INSERT INTO t VALUES (1)")
        (leader.mnt / "job").write_text("2")
    other.send("flock(fd, SH), os.pread(fd, 1, 0)")
    reader.send("flock(fd, SH)")
    until("it is refused", lambda: "refused a lock" in seen.text(), 60)
    assert reader.receive() == "EDEADLOCK"
    assert reader(f"{COUNT}, db.commit()") == "(0, None)"
    wait_serving(node, seen)
    assert other.receive() == "(None, b'2')"
    assert reader(f"flock(fd, SH), {COUNT}") == "(None, 1)"


@pytest.mark.parametrize("command, in_child", [(fcntl.F_OFD_SETLK, False), (fcntl.F_SETLK, True)], ids=["ofd", "child"])
def test_ofd_reader_and_child_of_a_reader_are_refused_too(workspace, agents, command, in_child):
    cluster = start_cluster(workspace, *PATIENT)
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    write(leader, "a.db", "CREATE TABLE t(x)")
    (leader.mnt / "job").write_text("1")
    (reader,) = agents(node, name="job")
    shared = struct.pack("hhqqi4x", fcntl.F_RDLCK, 0, 0x40000002, 510, 0)
    assert reader(f"bool(__import__('fcntl').fcntl(db := os.open('a.db', 0), {command}, {shared}))") == "True"
    with away(node, leader) as seen:
        write(leader, "a.db", "INSERT INTO t VALUES (1)")
        (leader.mnt / "job").write_text("2")
    child = "__import__('subprocess').run(['flock', '-s', '0'], stdin=fd, capture_output=True).stderr"
    reader.send(child if in_child else "flock(fd, SH)")
    until("it is refused", lambda: "refused a lock" in seen.text())
    assert "deadlock" in reader.receive().lower()
    assert reader("os.close(db)") == DONE
    wait_serving(node, seen)


def test_reader_that_holds_up_a_commit_is_refused_a_lock_on_that_database(workspace, agents):
    """Only the leader writes, so a follower's reader blocks no writer."""
    cluster = start_cluster(workspace, "--mode=single", "--locks=cluster")
    here, there = cluster.followers()[0], cluster.wait_leader()
    write(there, "a.db", "CREATE TABLE t(x)")
    (reader,) = agents(here, name="a.db")
    begin_reading(reader)
    write(there, "a.db", "INSERT INTO t VALUES (1)")
    assert reader("flock(fd, EX)") == "EDEADLOCK"
    assert reader(f"db.commit(), flock(fd, EX), {COUNT}") == "(None, None, 1)"


def test_reader_that_holds_up_names_is_refused_a_lock_and_others_wait(workspace, agents):
    """The reader delays a commit to two databases. The removal of the second waits for that, as do later names."""
    cluster = start_cluster(workspace, "--mode=single", "--reads=fresh")  # a strict node would revoke the reader
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    for name in "a.db", "b.db":
        write(leader, name, "CREATE TABLE t(x)")
    leader.path("data").write_text("old")
    holder, reader, other = agents(leader, node, node, name="job")
    assert other("os.read(data := os.open('data', os.O_RDONLY), 3)") == "b'old'"
    assert holder("flock(fd, EX)") == DONE
    begin_reading(reader)
    both = "BEGIN; INSERT INTO main.t VALUES (1); INSERT INTO b.t VALUES (1); COMMIT"
    sql(leader, "a.db", f"ATTACH '{leader.path('b.db')}' AS b; {both}", busy_ms=10000)
    leader.path("b.db").unlink()
    leader.path("data").rename(leader.path("moved"))
    leader.path("moved").write_text("new")
    assert holder("flock(fd, UN)") == DONE
    other.send("flock(fd, SH), os.pread(data, 3, 0)")
    assert reader("flock(fd, SH)") == "EDEADLOCK"
    assert reader(f"{COUNT}, db.commit()") == "(0, None)"
    assert other.receive() == "(None, b'new')"
    assert reader("flock(fd, SH), open('moved').read()") == "(None, 'new')"
