"""A node whose disk hangs or is full, or whose link is slow, keeps no healthy node from writing or locking.

Each fault lasts until the healthy node has had its turn, so no test measures time. The simulator checks the bound.
"""

import subprocess
from contextlib import contextmanager

import pytest

from children import python
from counters import INCREMENT, VALUE, last_writer
from freshness import reads
from harness import PYTHON, Cluster, Connection, Hang, Network, SqlError, Workspace, run, sql, until
from lock_agents import DONE, Agent
from preloads import preloaded
from releases import OLDEST
from small_disks import Disk

STUTTER = """if True:
    import fcntl, os, sys, time
    FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
    fd = os.open(sys.argv[1], os.O_RDONLY)
    while os.path.exists(sys.argv[2]):
        fcntl.ioctl(fd, FIFREEZE, 0)
        time.sleep(0.4)
        fcntl.ioctl(fd, FITHAW, 0)
        time.sleep(0.002)"""


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = ["--log-size", "16M"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        cluster.disk = Disk(cluster.nodes[2])
        yield cluster.start()


@pytest.fixture
def cluster(shared):
    """The first node leads, and the last has a disk and a link that can fail."""
    shared.wait_voters()
    shared.wait_caught_up()
    shared.have_lead(shared.nodes[0])
    until("all nodes delegate", lambda: all(node.status()["delegations"]["on"] for node in shared.nodes))
    return shared


def must(*command):
    result = run(command)
    assert result.code == 0, result


@contextmanager
def hung_disk(cluster):
    must("fsfreeze", "--freeze", cluster.disk.point)
    try:
        yield
    finally:
        must("fsfreeze", "--unfreeze", cluster.disk.point)


@contextmanager
def slow_link(cluster):
    """Towards the last node."""
    tc = ["tc", "-n", cluster.network.hub, "qdisc"]
    must(*tc, "add", "dev", "p2", "root", "tbf", "rate", "1mbit", "burst", "5000", "latency", "50ms")
    try:
        yield
    finally:
        must(*tc, "del", "dev", "p2", "root")


def upload(node, name, size):
    python(node, f"import os, sys\nwith open(sys.argv[1], 'wb') as f: f.write(os.urandom({size}))", name)


def succeeds(connection):
    try:
        connection.receive()
    except SqlError:
        return False
    return True


def test_idle_holder_whose_applier_hangs_loses_the_delegation(cluster, db):
    healthy, _, sick = cluster.nodes
    with last_writer(sick, db) as idle, Connection(healthy, db, busy_ms=15000) as other:
        with hung_disk(cluster):
            python(healthy, "import os, sys\nos.mkdir(sys.argv[1])", "never-applied")
            other.execute(INCREMENT)
        cluster.wait_shown(db)
        idle.execute(INCREMENT)
        assert idle.value(VALUE) == 3


@pytest.mark.soak
@pytest.mark.parametrize("mode, leads", [("WAL", False), ("DELETE", True)])
def test_writer_on_a_hung_disk_loses_the_delegation_and_no_update_is_lost(cluster, db, mode, leads):
    healthy, _, sick = cluster.nodes
    if leads:
        cluster.have_lead(sick)
    with last_writer(sick, db, mode) as stuck, Connection(healthy, db, busy_ms=15000) as other:
        with hung_disk(cluster):
            stuck.send(INCREMENT)
            for _ in range(3):
                other.execute(INCREMENT)
        acknowledged = 4 + succeeds(stuck)
    cluster.check_sound(db)
    assert [int(sql(node, db, VALUE, busy_ms=20000)) for node in cluster.nodes] == [acknowledged] * 3
    sql(sick, db, INCREMENT, busy_ms=20000)


def test_late_commit_does_not_fail_the_transaction_of_the_next_holder(cluster, db):
    healthy, _, far = cluster.nodes
    with last_writer(far, db) as late, Connection(healthy, db, busy_ms=15000) as other:
        assert other.value(VALUE) == 1
        late.execute("BEGIN IMMEDIATE")
        late.execute(INCREMENT)
        cluster.network.cut(2)
        try:
            late.send("COMMIT")
            other.execute("BEGIN IMMEDIATE")
            other.execute("UPDATE counter SET value = value + 10")
        finally:
            cluster.network.heal(2)
        has_committed = succeeds(late)
        other.execute("COMMIT")
        assert not has_committed and other.value(VALUE) == 11


@contextmanager
def held(flag):
    """See workers/held_request.c."""
    flag.touch()
    try:
        yield flag
    finally:
        flag.unlink(missing_ok=True)


@pytest.mark.parametrize(
    "begins, reads",
    [("leaderless", "fresh"), pytest.param("granted", "fresh", marks=pytest.mark.soak), ("granted", "strict")],
)
def test_commit_of_a_dead_leader_precedes_the_next_transaction(workspace, db, tmp_path_factory, begins, reads):
    """The successor's node gets the delegation before it has applied that commit."""
    hold = tmp_path_factory.mktemp("hold")
    holding = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={hold}"]
    cluster = Cluster(workspace, 4, [f"--reads={reads}"], prefixes=[(), holding, (), ()])
    leader, healthy, *others = cluster.nodes
    # The transaction must outwait a split vote, which costs the others up to two election timeouts.
    for node in cluster.nodes:
        node.options = [*node.options, "--election-timeout", "5000" if node in others else "60000"]
    cluster.start(hold=OLDEST).wait_voters()
    with last_writer(leader, db) as dead, Connection(healthy, db) as successor:
        assert successor.value(VALUE) == 1
        with held(hold / "applier") as applier, held(hold / "wal") as wal:
            leader.path("obstacle").mkdir()
            until("the applier is held back", applier.read_text)
            dead.execute("BEGIN IMMEDIATE")
            dead.execute(INCREMENT)
            before = leader.status()["log"]["last_index"]
            for node in others:
                node.pause()
            dead.send("COMMIT")
            until("the commit has arrived", lambda: healthy.status()["log"]["last_index"] > before)
            leader.kill9()
            until("it asks for votes", lambda: healthy.status()["role"] == "candidate")
            successor.execute("BEGIN")
            if begins == "leaderless":
                successor.send(VALUE)
            assert not healthy.status()["leader"]
            for node in others:
                node.resume()
            until("the grant", lambda: healthy.status()["delegations"]["held"])
            until("the commit is delivered", lambda: healthy.status()["applied_index"] > before)
            applier.unlink()
            until("the commit is being applied", wal.read_text)
            if begins == "granted":
                successor.send(VALUE)
            with pytest.raises(Hang):
                successor.receive(0.2)
        successor.receive()
        successor.execute(INCREMENT)
        successor.execute("COMMIT")
        assert successor.value(VALUE) == 3


@pytest.mark.parametrize("name, mode", [("changed", 0o700), pytest.param("unchanged", 0o750, marks=pytest.mark.soak)])
def test_lagging_node_loses_the_delegation_while_a_change_locks_its_directory(cluster, name, mode):
    healthy, _, far = cluster.nodes
    changer = Agent(far, "changer.job")
    directory, db = str(far.mnt / name), f"{name}/app.db"
    assert changer(f"os.mkdir({directory!r}, 0o750)") == DONE
    changer(f"os.dup2(os.open({directory!r}, os.O_RDONLY), fd)")
    with last_writer(far, db, "DELETE") as stuck, Connection(healthy, db, busy_ms=15000) as other:
        assert other.value(VALUE) == 1
        stuck.execute("BEGIN IMMEDIATE")
        with slow_link(cluster):
            upload(healthy, "ballast", 3 << 20)
            changer.send(f"os.fchmod(fd, {mode})")
            other.execute(INCREMENT)
        changer.receive()
    changer.end()


def test_stale_node_loses_the_delegation_while_a_lookup_locks_its_directory(cluster, db):
    healthy, _, far = cluster.nodes
    changer = Agent(far, "maker.job")
    healthy.path("unconfirmed").mkdir(0o750)
    with last_writer(far, db, "DELETE") as stuck, Connection(healthy, db, busy_ms=15000) as other:
        assert other.value(VALUE) == 1
        stuck.execute("BEGIN IMMEDIATE")
        with slow_link(cluster):
            upload(healthy, "ballast", 3 << 20)
            healthy.path("unconfirmed").chmod(0o700)
            until("the node is stale", lambda: not reads(far)["fresh"])
            changer.send(f"os.mkdir('{far.path('made')}')")
            other.execute(INCREMENT)
        changer.receive()
    changer.end()


@pytest.mark.soak
def test_leader_with_a_slow_disk_hands_over(cluster, db):
    healthy, _, slow = cluster.nodes
    # Without --keep, leadership also moves to the node that commits most.
    must(healthy.program, "transfer", healthy.mnt, "--to", slow.address, "--keep", "600")
    flag = slow.dir / "stutters"
    flag.touch()
    with last_writer(healthy, db) as writer:

        def has_moved():
            writer.execute(INCREMENT)
            return "its disk is much slower" in slow.log_text()

        with subprocess.Popen([PYTHON, "-c", STUTTER, cluster.disk.point, flag]):
            try:
                # A pause shortens the stall that the next write sees, and only 0.3 s or more count here.
                until("the leader yields", has_moved, 30, pause=0.01)
                until("another node leads", lambda: cluster.leader() is not slow)
                writer.execute(INCREMENT)
            finally:
                flag.unlink()


def test_node_on_a_hung_disk_loses_its_flock(cluster):
    healthy, _, sick = cluster.nodes
    holder = Agent(sick, "hung.job")
    assert holder("flock(fd, EX)") == DONE
    waiter = Agent(healthy, "hung.job")
    waiter.wait_for("EX")
    with hung_disk(cluster):
        until("the healthy node has it", lambda: waiter.state() == "held")
    assert waiter.receive() == DONE
    assert holder("os.write(fd, b'late')") == "EIO"
    waiter.end()
    holder.end()


def test_flocks_that_are_lost_one_after_the_other_are_each_fenced_once(cluster):
    """The leader learns of each loss apart, so each grant carries another doubt."""
    leader, healthy, sick = cluster.nodes
    names = [f"lost-{n}.job" for n in range(4)]
    holders = [Agent(sick, name) for name in names]
    assert [holder("flock(fd, EX)") for holder in holders] == [DONE] * len(names)
    waiters = [Agent(healthy, name) for name in names]
    for waiter in waiters:
        waiter.wait_for("EX")
    before = leader.status()["commit_index"]
    with hung_disk(cluster):
        assert [waiter.receive() for waiter in waiters] == [DONE] * len(names)
        entries = leader.status()["commit_index"] - before
    for agent in holders + waiters:
        agent.end()
    # A fence is repeated if a later doubt reaches the node while it is under way.
    assert len(names) <= entries <= len(names) ** 2


def test_slow_link_costs_an_idle_delegation_but_no_transaction_and_no_flock(cluster, db):
    healthy, _, far = cluster.nodes
    locker = Agent(far, "slow.job")
    assert locker("flock(fd, EX)") == DONE
    with last_writer(far, "idle.db"), last_writer(far, db) as busy:
        with Connection(healthy, db, busy_ms=60000, timeout=60) as waiting:
            busy.execute("BEGIN IMMEDIATE")
            busy.execute(INCREMENT)
            with slow_link(cluster):
                upload(healthy, "upload", 5 << 20)
                sql(healthy, "idle.db", INCREMENT, busy_ms=15000)
                waiting.send(INCREMENT)
                until("a lease has passed", lambda: healthy.database(db)["delegation"]["waits_ms"] > 5500)
                assert "transaction open" in healthy.database(db)["delegation"]["waits_for"]
                assert far.status()["commit_index"] < healthy.status()["commit_index"]
                assert locker.state() == "held"
            cluster.wait_caught_up()
            busy.execute("COMMIT")
            waiting.receive()
            assert waiting.value(VALUE) == 3
    assert locker("flock(fd, UN)") == DONE
    locker.end()


def test_full_node_gives_a_flock_back_and_gets_it_when_it_has_caught_up(cluster):
    healthy, _, full = cluster.nodes
    other = Agent(healthy, "full.job")
    assert other("flock(fd, EX)") == other("flock(fd, UN)") == DONE
    trier, waiter = Agent(full, "full.job"), Agent(full, "full.job")
    cluster.disk.take()
    try:
        upload(healthy, "filler", 8 << 20)
        trier.send("flock(fd, SH | NB)")
        waiter.wait_for("SH")
        until("the full node has it", lambda: waiter.state(healthy) == "held")
        other.send("flock(fd, EX)")
        until("the healthy node has it", lambda: other.state() == "held")
        assert other.receive() == DONE
        assert trier.receive() == "ENOLCK"
        assert other("os.write(fd, b'new')") == "3"
        assert other("flock(fd, UN)") == DONE
    finally:
        cluster.disk.balloon.unlink()
    assert waiter.receive() == DONE
    assert waiter("os.pread(fd, 9, 0)") == "b'new'"
    for agent in (other, trier, waiter):
        agent.end()


def test_full_node_gets_no_flock_before_the_other_files_that_were_written_under_it(workspace):
    """Its new Raft log still has room, and the locked file is up to date."""
    cluster = Cluster(workspace)
    healthy, _, full = cluster.nodes
    disk = Disk(full)
    cluster.start().wait_voters()
    cluster.have_lead(healthy)
    upload(healthy, "guarded", 3)
    holder, trier, waiter = (Agent(node, "guard.job") for node in (healthy, full, full))
    assert holder("flock(fd, EX)") == DONE
    waiter.wait_for("SH")
    disk.keep_full()
    try:
        assert holder(f"os.write(os.open('{healthy.path('guarded')}', os.O_RDWR), b'n' * 200000)") == "200000"
        assert holder("flock(fd, UN)") == DONE
        until("the full node has it", lambda: waiter.state(healthy) == "held")
        assert trier("flock(fd, SH | NB)") == "ENOLCK"
        assert holder("flock(fd, EX)") == holder("flock(fd, UN)") == DONE
        assert waiter.state() == "waiting"
    finally:
        disk.give_back()
    assert waiter.receive() == DONE
    assert waiter(f"open('{full.path('guarded')}', 'rb').read().count(b'n')") == "200000"
    for agent in (holder, trier, waiter):
        agent.end()


def test_full_node_loses_the_delegation_while_a_call_waits_for_space(workspace, db):
    """Its new Raft log still has room, so the leader sees no lag."""
    cluster = Cluster(workspace)
    healthy, _, full = cluster.nodes
    disk = Disk(full)
    cluster.start().wait_voters()
    cluster.have_lead(healthy)
    until("all nodes delegate", lambda: all(node.status()["delegations"]["on"] for node in cluster.nodes))
    changer = Agent(full, "filler")
    assert changer("os.fchmod(fd, 0o600)") == DONE
    with last_writer(full, db, "DELETE") as stuck, Connection(healthy, db, busy_ms=15000) as other:
        assert other.value(VALUE) == 1
        stuck.execute("BEGIN IMMEDIATE")
        disk.keep_full()
        try:
            upload(healthy, "filler", 128 << 10)
            until("the applier waits", lambda: "free some space database=filler" in full.log_text())
            changer.send("os.fchmod(fd, 0o600)")
            other.execute(INCREMENT)
        finally:
            disk.give_back()
        changer.receive()
        with pytest.raises(SqlError):
            stuck.execute("UPDATE counter SET value = value + 10")
            stuck.execute("COMMIT")
        assert other.value(VALUE) == 2
    changer.end()


@pytest.mark.soak
def test_node_loses_the_delegation_while_a_call_waits_for_descriptors(workspace, db, tmp_path_factory):
    """Only the applier lacks one, so the leader sees no lag."""
    flag = workspace.base / "short"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'no_descriptor')}", f"SHORT_WHILE={flag}"]
    cluster = Cluster(workspace, prefixes=[(), (), prefix]).start()
    healthy, _, short = cluster.nodes
    cluster.wait_voters()
    cluster.have_lead(healthy)
    until("all nodes delegate", lambda: all(node.status()["delegations"]["on"] for node in cluster.nodes))
    changer = Agent(short, "changed")
    assert changer("os.fchmod(fd, 0o600)") == DONE
    with last_writer(short, db, "DELETE") as stuck, Connection(healthy, db, busy_ms=15000) as other:
        assert other.value(VALUE) == 1
        stuck.execute("BEGIN IMMEDIATE")
        flag.touch()
        try:
            upload(healthy, "victim", 1)
            until("the applier waits", lambda: "out of file descriptors" in short.log_text())
            changer.send(f"os.chmod('{short.path('victim')}', 0o600)")
            other.execute(INCREMENT)
        finally:
            flag.unlink()
        changer.receive()
        with pytest.raises(SqlError):
            stuck.execute("UPDATE counter SET value = value + 10")
            stuck.execute("COMMIT")
        assert other.value(VALUE) == 2
    changer.end()
