"""Another program removes, empties or damages backing files. Any member's copy repairs a file, and one that no
member has harms no other."""

import contextlib
import errno
import os
import shutil
import tarfile

import pytest

from archives import Archiver, restore
from fetching import PAGE, Fetches, fill, outgrow
from harness import PROGRAM, Cluster, Connection, Node, SqlError, Writer, drop_cache, flip, run, sql, until
from holders import Program, holding
from lost_files import CONTENT, OPTIONS, given_up, held_at, restart, stopped, unrepaired, wait_content
from preloads import preloaded

FILES = ["folder/a", "folder/b", "folder/deep/c"]
ROWS = "SELECT count(*), sum(length(x)) FROM t"
HARMS = {
    "removed": os.unlink,
    "emptied": lambda path: os.truncate(path, 0),
    "flipped": lambda path: flip(path, 2 * PAGE + 9),
}


@pytest.fixture
def trio(workspace):
    """No daemon has a file open, and no start replays their content."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader = cluster.leader()
    leader.path("folder/deep").mkdir(parents=True)
    for name in FILES:
        leader.path(name).write_bytes(CONTENT)
    leader.path("folder/empty").touch()
    leader.path("folder/link").symlink_to("a")
    os.link(leader.path("folder/b"), leader.path("folder/hard"))
    for name in (*FILES, "folder/empty", "folder/deep"):
        os.chown(leader.path(name), 12, 34)
        os.chmod(leader.path(name), 0o750)
    fill(leader, "app.db", 20)
    cluster.wait_equal()
    restart(cluster)
    return cluster


def wait_rows(node, rows="20|78000", db="app.db"):
    """A query may fail during a repair. The first one that succeeds must be right."""

    def query():
        with contextlib.suppress(SqlError):
            return [sql(node, db, ROWS, busy_ms=5000)]
        return None

    assert until(f"{node} reads the database", query) == [rows]


def wait_verified(cluster):
    until("all copies are sound", lambda: run([PROGRAM, "verify", cluster.nodes[0].mnt]).code == 0)


def attributes(path):
    found = path.stat()
    return found.st_mode & 0o777, found.st_uid, found.st_gid


@pytest.mark.parametrize("when", ["running", "stopped"])
def test_last_copy_repairs_all_others_wherever_it_is(trio, when):
    time_ns = trio.leader().path(FILES[0]).stat().st_mtime_ns
    seen = [Fetches(node) for node in trio.nodes]
    with stopped(trio) if when == "stopped" else contextlib.nullcontext():
        for name, keeper in zip([*FILES, "app.db"], [*trio.nodes, trio.nodes[2]]):
            for node, harm in zip([node for node in trio.nodes if node is not keeper], HARMS.values()):
                harm(node.data / name)
    for node in trio.nodes:
        for name in FILES:
            wait_content(node, name)
            assert attributes(node.path(name)) == (0o750, 12, 34)
        assert node.path(FILES[0]).stat().st_mtime_ns == time_ns
        wait_rows(node)
    assert not any(each.begun() for each in seen)


def test_pages_come_from_copies_that_are_all_damaged(trio):
    for number, node in enumerate(trio.nodes):
        for page in {0, 1, 2} - {number}:
            flip(node.data / FILES[0], page * PAGE)
    for node in trio.nodes:
        wait_content(node, FILES[0])


@pytest.mark.parametrize("when", ["running", "stopped"])
def test_file_that_no_node_has_harms_no_other(trio, workspace, when):
    with stopped(trio) if when == "stopped" else contextlib.nullcontext():
        for node in trio.nodes:
            for name, harm in zip(FILES, HARMS.values()):
                harm(node.data / name)
            (node.data / "app.db").unlink()
    lost = {*FILES, "app.db"}
    outgrow(trio.wait_leader(), "other.db")
    joined = Node(workspace, "joined", options=OPTIONS).start(join=trio.leader().address, timeout=60)
    for node in (*trio.nodes, joined):
        for name in lost:
            with pytest.raises(OSError) as failure:
                node.path(name).read_bytes()
            assert failure.value.errno == errno.EBADMSG
        until("the status names them", lambda: given_up(node) == lost)
        assert run([PROGRAM, "status", node.mnt, "--check"]).code == 6
    previous = trio.leader()
    previous.kill9()
    sql(joined, "other.db", "DELETE FROM t", busy_ms=20000)
    previous.start()
    joined.path("draft").write_bytes(b"new")
    joined.path("draft").rename(joined.path(FILES[0]))
    for name in (*FILES[1:], "folder/hard", "app.db"):
        joined.path(name).unlink()
    wait_verified(trio)
    for node in (*trio.nodes, joined):
        assert not unrepaired(node)
        wait_content(node, FILES[0], b"new")


def test_transfer_spares_the_last_copy(trio):
    leader, (keeper, other) = trio.leader(), trio.followers()
    keeper.stop()
    outgrow(leader, "other.db")
    for node in leader, other:
        for name, harm in zip(FILES, HARMS.values()):
            harm(node.data / name)
    with pytest.raises(OSError):
        leader.path(FILES[0]).read_bytes()
    until("the log has the remedy", lambda: "start the other nodes" in leader.log_text())
    seen = Fetches(keeper)
    keeper.start(timeout=60)
    seen.wait()
    for node in trio.nodes:
        for name in FILES:
            wait_content(node, name)
            assert attributes(node.path(name)) == (0o750, 12, 34)


def test_spared_copy_takes_the_mode_and_owner_of_a_restarted_leader(trio):
    leader, (keeper, other) = trio.leader(), trio.followers()
    name = FILES[0]
    keeper.stop()
    os.chown(leader.path(name), 56, 78)
    os.chmod(leader.path(name), 0o600)
    outgrow(leader, "other.db")
    for node in leader, other:
        HARMS["flipped"](node.data / name)
    for node in leader, other:
        with pytest.raises(OSError):
            node.path(name).read_bytes()
        until("the node gives up", lambda: unrepaired(node))
    for node in other, leader:
        node.stop()
    for node in leader, other:
        node.launch()
    for node in leader, other:
        node.wait_mounted(60)
    seen = Fetches(keeper)
    keeper.start(timeout=60)
    seen.wait()
    for node in trio.nodes:
        wait_content(node, name)
    assert [attributes(node.data / name) for node in trio.nodes] == [(0o600, 56, 78)] * 3


def test_spared_copy_keeps_nothing_stale_after_a_replay_of_all_its_pages(trio, kill_at, tmp_path):
    leader, (keeper, other) = trio.leader(), trio.followers()
    name, page, gate = FILES[0], b"n" * PAGE, tmp_path / "gate"
    keeper.stop()
    for size in 0, 3 * PAGE:
        os.truncate(leader.path(name), size)
    os.chmod(leader.path(name), 0o600)
    outgrow(leader, "other.db")
    os.mkfifo(gate)
    stop = ["KILL_CALL=unlinkat", "KILL_SUFFIX=renamed-until", "KILL_WHEN=before", "KILL_N=1", f"KILL_WAITS={gate}"]
    keeper.prefix = ["env", f"LD_PRELOAD={kill_at}", *stop]
    seen = Fetches(keeper)
    keeper.launch()
    with held_at(gate, "the transfer has its manifest, and no file yet"):
        assert seen.begun()
        with open(leader.path(name), "r+b") as file:
            for offset in 0, 2 * PAGE:
                os.pwrite(file.fileno(), page, offset)
        drop_cache(leader, name)
        for node in leader, other:
            until("the page is in the backing file", lambda: (node.data / name).read_bytes().startswith(page))
            flip(node.data / name, 9)
        with pytest.raises(OSError):
            leader.path(name).read_bytes()
    keeper.wait_mounted(60)
    seen.wait()
    with open(other.data / name, "r+b") as file:  # a repeated transfer leaves nothing to replay
        file.write(page)
    wait_content(keeper, name, page + bytes(PAGE) + page)
    assert attributes(keeper.path(name)) == (0o600, 12, 34)


def restart_under(cluster, node, *environment):
    node.stop()
    node.prefix = ["env", *environment]
    node.start()
    cluster.wait_equal()


@pytest.mark.parametrize("harm", ["emptied", "removed"])
def test_repair_takes_no_mode_or_owner_from_members_that_lag(trio, kill_at, tmp_path, harm):
    leader, name = trio.leader(), FILES[0]
    gates = {node: tmp_path / node.name for node in trio.followers()}
    stop = ["KILL_CALL=pwrite", "KILL_SUFFIX=deep/c", "KILL_WHEN=before", "KILL_N=1"]
    for node, gate in gates.items():
        os.mkfifo(gate)
        restart_under(trio, node, f"LD_PRELOAD={kill_at}", *stop, f"KILL_WAITS={gate}")
    with open(leader.path("folder/deep/c"), "ab") as file:
        file.write(b"x")
    seen = Fetches(leader)
    with contextlib.ExitStack() as lag:
        for gate in gates.values():
            lag.enter_context(held_at(gate, "a follower applies no more"))
        os.chown(leader.path(name), 56, 78)
        os.chmod(leader.path(name), 0o600)
        HARMS[harm](leader.data / name)
        with contextlib.suppress(OSError):
            leader.path(name).read_bytes()
        until("the first attempt ends", lambda: "is repaired" in seen.text() or unrepaired(leader))
    wait_content(leader, name)
    assert attributes(leader.data / name) == (0o600, 56, 78)


def test_repair_keeps_a_mode_that_was_set_after_the_members_answer(trio, tmp_path_factory, tmp_path):
    leader, (victim, other) = trio.leader(), trio.followers()
    name, gate = FILES[0], tmp_path / "gate"
    for node in other, leader:
        restart_under(trio, node, f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_attributes')}", f"HELD_UNTIL={gate}")
    victim.stop()
    HARMS["emptied"](victim.data / name)
    os.chown(victim.data / name, 0, 0)
    leader = trio.wait_leader()
    os.mkfifo(gate)
    victim.launch()
    with held_at(gate, "a member has read the attributes"):
        gate.unlink()
        os.chmod(leader.path(name), 0o600)
        until("the mode is applied", lambda: attributes(victim.data / name)[0] == 0o600)
    victim.wait_mounted(60)
    wait_content(victim, name)
    assert attributes(victim.data / name) == (0o600, 12, 34)


@pytest.mark.parametrize("change", ["-m", "-a", "write"])
def test_repair_keeps_a_time_that_was_set_after_the_members_answer(trio, tmp_path_factory, tmp_path, change):
    name, gate, field = FILES[0], tmp_path / "gate", "st_atime_ns" if change == "-a" else "st_mtime_ns"
    os.truncate(trio.leader().path(name), 2 * len(CONTENT))  # after a last hole, the repair also sets the size
    trio.wait_equal()
    restart(trio)
    leader, (victim, other) = trio.leader(), trio.followers()
    for node in other, leader:
        restart_under(trio, node, f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_attributes')}", f"HELD_UNTIL={gate}")
    victim.stop()
    HARMS["emptied"](victim.data / name)
    leader = trio.wait_leader()
    os.mkfifo(gate)
    victim.launch()
    with held_at(gate, "a member has read the attributes"):
        gate.unlink()
        if change == "write":
            with leader.path(name).open("r+b") as file:
                file.write(CONTENT[:100])
        else:
            assert run(["touch", change, "-d", "@1000", leader.path(name)]).code == 0
        changed_ns = getattr(leader.path(name).stat(), field)
        until("the time is applied", lambda: getattr((victim.data / name).stat(), field) == changed_ns)
    victim.wait_mounted(60)
    wait_content(victim, name, CONTENT + bytes(len(CONTENT)))
    assert (victim.data / name).stat().st_mtime_ns == (leader.data / name).stat().st_mtime_ns


def test_file_that_is_put_back_is_used(trio):
    for node in trio.nodes:
        (node.data / FILES[0]).unlink()
    assert run([PROGRAM, "verify", trio.leader().mnt]).code == 6
    until("all give up", lambda: all(map(unrepaired, trio.nodes)))
    (trio.followers()[0].data / FILES[0]).write_bytes(CONTENT)
    for node in trio.nodes:
        wait_content(node, FILES[0])


@pytest.mark.parametrize("count", [2, 3])
def test_removed_folder_takes_new_files(trio, count):
    leader = trio.leader()
    for node in [leader, *trio.followers()][:count]:
        shutil.rmtree(node.data / "folder")
    leader.path("folder/deep/new").write_bytes(CONTENT)
    if count == 3:
        for name in (*FILES, "folder/hard"):
            leader.path(name).unlink()
    wait_verified(trio)
    restart(trio)
    for node in trio.nodes:
        assert attributes(node.path("folder/deep")) == (0o750, 12, 34)
        assert os.readlink(node.path("folder/link")) == "a"
        assert node.path("folder/empty").read_bytes() == b""
        for name in ["folder/deep/new"] + [*FILES, "folder/hard"] * (count == 2):
            assert node.path(name).read_bytes() == CONTENT


def test_hashes_that_all_nodes_have_lost_come_from_the_files(trio):
    sparse = bytes(PAGE) + b"x" + bytes(99 * PAGE - 1) + b"y"
    with open(trio.leader().path("sparse"), "wb") as file:
        file.write(sparse[: PAGE + 1])
        file.seek(100 * PAGE)
        file.write(b"y")
    trio.wait_equal()
    with stopped(trio):
        for node in trio.nodes:
            for path in node.data.glob(".dqlitefs/sums-*"):
                path.unlink()
        (trio.nodes[0].data / FILES[0]).unlink()
    for node in trio.nodes:
        wait_content(node, FILES[0])
        wait_content(node, "sparse", sparse)
        wait_rows(node)


def test_repaired_hashes_survive_a_crash(trio):
    node = trio.followers()[0]
    node.stop()
    for path in node.data.glob(".dqlitefs/sums-*"):
        path.unlink()
    snapshot = node.data / ".dqlitefs/raft/snapshot"
    taken = snapshot.read_bytes()
    node.start()
    wait_verified(trio)
    until("no mark is left", lambda: not list(node.data.glob(".dqlitefs/damaged-*")))
    node.kill9()
    assert snapshot.read_bytes() == taken, "a snapshot has stored the hashes"
    before = node.log_text()
    assert "damaged" in before
    node.start()
    wait_verified(trio)
    assert "damaged" not in node.log_text().removeprefix(before)


def test_append_to_an_emptied_file_cuts_no_other_copy(trio):
    leader = trio.leader()
    with open(leader.path(FILES[0]), "ab", buffering=0) as file:
        os.truncate(leader.data / FILES[0], 0)
        with contextlib.suppress(OSError):
            file.write(b"more")
        with contextlib.suppress(OSError):
            file.close()
    wait_verified(trio)
    assert all(node.path(FILES[0]).read_bytes().startswith(CONTENT) for node in trio.nodes)


def test_open_database_survives_its_removal_from_all_nodes(trio):
    with Connection(trio.leader(), "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        trio.wait_equal()
        for node in trio.nodes:
            for path in node.data.glob("app.db*"):
                path.unlink()
        wait_verified(trio)
        assert all((node.data / "app.db").exists() for node in trio.nodes)
        connection.execute("INSERT INTO t VALUES(22, 'x')")
        with stopped(trio, "kill9"):
            connection.kill9()
    for node in trio.nodes:
        wait_rows(node, "22|78002")


@pytest.mark.parametrize("name", ["app.db", "app.db-wal"])
def test_open_database_that_is_emptied_is_repaired(trio, name):
    leader = trio.leader()
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        trio.wait_equal()
        os.truncate(leader.data / name, 0)
        wait_verified(trio)
        wait_rows(leader, "21|78001")


def test_connection_of_the_leader_continues_after_a_damaged_page(trio):
    leader = trio.leader()
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        drop_cache(leader, "app.db")
        flip(leader.data / "app.db", 5 * PAGE)
        wait_verified(trio)
        connection.execute("INSERT INTO t VALUES(22, 'x')")
        assert connection.value("PRAGMA integrity_check") == "ok"
    assert trio.leader() is leader


def test_database_is_repaired_while_another_node_writes_it(trio):
    leader, (first, second) = trio.leader(), trio.followers()
    fill(leader, "app.db", 500, first=21)
    trio.wait_equal()
    first.stop()
    for path in [first.data / "app.db", *first.data.glob(".dqlitefs/sums-*")]:
        path.unlink()
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("ALTER TABLE t RENAME TO old")
    writer = Writer([leader], "app.db", "--pause-ms", 2, "--busy-ms", 20000)
    writer.wait_acks(5)
    with Connection(second, "app.db", busy_ms=20000) as reader:
        reader.execute("SELECT count(*) FROM old")
        os.truncate(second.data / "app.db", 0)
        first.start(timeout=60)
        wait_verified(trio)
    writer.stop()
    trio.check_rows("app.db", [writer])
    trio.check_sound("app.db")


@pytest.mark.parametrize("harm", ["removed", "emptied"])
def test_wal_that_a_snapshot_needs_is_lost_after_a_crash(trio, harm):
    leader = trio.leader()
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        outgrow(leader, "other.db")
        connection.execute("CREATE TABLE later(x)")
        leader.kill9()
        connection.kill9()
    HARMS[harm](leader.data / "app.db-wal")
    seen = Fetches(leader)
    leader.start(timeout=60)
    assert seen.wait_repaired() >= 1
    wait_rows(leader, "21|78001")


def test_damaged_frame_of_an_open_wal_is_repaired(trio, workspace):
    leader = trio.leader()
    outgrow(leader, "other.db")
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        trio.wait_equal()
        wal = leader.data / "app.db-wal"
        flip(wal, wal.stat().st_size - 100)
        joined = Node(workspace, "joined", options=OPTIONS).start(join=leader.address)
        for node in joined, leader:
            wait_rows(node, "21|78001")


def test_single_node_keeps_the_wal_for_a_file_that_is_put_back(workspace):
    node = Node(workspace, "alone", options=OPTIONS).start()
    fill(node, "app.db", 20)
    with Connection(node, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        taken = (node.data / "app.db").read_bytes()
        os.truncate(node.data / "app.db", 0)
        assert run([PROGRAM, "verify", node.mnt]).code == 6
        until("the node gives up", lambda: unrepaired(node))
        (node.data / "app.db").write_bytes(taken)
        wait_rows(node, "21|78001")


def test_restart_does_not_forget_damage(trio):
    """Reads are not checked while a commit is under way, so the file must stay out of service."""
    for node in trio.nodes:
        flip(node.data / "app.db", 5 * PAGE)
    assert run([PROGRAM, "verify", trio.leader().mnt]).code == 6
    until("all give up", lambda: all(map(unrepaired, trio.nodes)))
    with stopped(trio, "kill9"):
        pass
    assert [unrepaired(node) for node in trio.nodes] == [{"app.db"}] * 3
    flip(trio.nodes[0].data / "app.db", 5 * PAGE)
    wait_verified(trio)
    until("no mark is left", lambda: not any(list(node.data.glob(".dqlitefs/damaged-*")) for node in trio.nodes))


@pytest.mark.parametrize("pages", [[10], [10, 900]])
def test_large_file_serves_while_its_other_pages_are_checked(trio, pages):
    leader, content = trio.leader(), os.urandom(1000 * PAGE)
    leader.path("large").write_bytes(content)
    trio.wait_equal()
    seen = Fetches(leader)
    for page in pages:
        flip(leader.data / "large", page * PAGE)
    assert run([PROGRAM, "verify", leader.mnt]).code == 6
    assert seen.wait_repaired() == len(pages)
    assert "serves again" in seen.text()
    assert (leader.data / "large").read_bytes() == content


def test_backups_keep_the_other_files_safe(trio, workspace):
    leader = trio.leader()
    earlier, later, archive, restored = (workspace.base / name for name in ["1.tar", "2.tar", "archive", "restored"])
    assert run([PROGRAM, "backup", leader.mnt, earlier]).code == 0
    complete = earlier.read_bytes()
    archiver = Archiver(workspace, leader, archive, "--base-every", "1s")
    archiver.wait_base()
    restart(trio)
    for node in trio.nodes:
        for name in FILES[1], "app.db":
            (node.data / name).unlink()
    fill(leader, "other.db", 2)
    for command in ["backup", leader.mnt, later], ["backup", leader.mnt, earlier], ["restore", later, "--check"]:
        result = run([PROGRAM, *command])
        assert result.code == 1 and "damaged" in result.err, result
    assert earlier.read_bytes() == complete
    with tarfile.open(later) as tar:
        assert {*FILES, "app.db", "other.db"} - set(tar.getnames()) == {FILES[1], "app.db"}
    until("a base lacks them", lambda: "base backup lacks a file" in archiver.log.read_text())
    leader.path("last").write_bytes(CONTENT)
    archiver.end()
    assert restore(archive, restored).code == 0
    assert (restored / "last").read_bytes() == (restored / FILES[1]).read_bytes() == CONTENT


def test_run_restarts_the_application_whose_database_was_emptied(trio, workspace):
    leader = trio.leader()
    supervisor = [PROGRAM, "run", leader.mnt, "--on-leader", "--settle=0", "--"]
    application = Program(workspace, *supervisor, *holding(leader.path("app.db"), "open")).wait_holds()
    with Connection(leader, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        os.truncate(leader.data / "app.db", 0)
        application.wait_holds(2)
    wait_rows(leader, "21|78001")


@contextlib.contextmanager
def crashing_after_commit(node, commit_in):
    """Leaves a last commit that the backing file of app.db lacks, and kills the node after the body."""
    node.start()
    fill(node, "app.db", 20)
    fill(node, "other.db", 2)
    node.stop()
    node.start()
    with Connection(node, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        if commit_in == "wal":
            outgrow(node, "other.db")
        yield
        node.kill9()
        connection.kill9()


def start_without_database(workspace, commit_in, prefix=()):
    """Returns a single node, and the backing file that was taken from it. That file lacks the last commit."""
    node = Node(workspace, "alone", options=OPTIONS, prefix=prefix)
    with crashing_after_commit(node, commit_in):
        pass
    taken = (node.data / "app.db").rename(workspace.base / "taken")
    node.start()
    until("the node gives up", lambda: unrepaired(node))
    return node, taken


def substitutes(node):
    return list(node.data.glob(".dqlitefs/substitute-*"))


@pytest.mark.parametrize("commit_in", ["log", "wal"])
@pytest.mark.parametrize("when", ["running", "stopped", "restarted"])
def test_file_that_is_put_back_gets_the_replayed_commits(workspace, commit_in, when):
    node, taken = start_without_database(workspace, commit_in)
    if when != "running":
        outgrow(node, "other.db")
        node.kill9()
    if when == "restarted":
        node.start()
        until("the node gives up", lambda: unrepaired(node))
    taken.rename(node.data / "app.db")
    if when == "stopped":
        node.start()
    wait_rows(node, "21|78001")
    until("no substitute is left", lambda: not substitutes(node))


def test_replayed_commit_outlasts_a_full_disk(workspace, tmp_path_factory):
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'refused_link')}"]
    node, taken = start_without_database(workspace, "log", prefix)
    node.stop()
    taken.rename(node.data / "app.db")
    node.start()
    wait_rows(node, "21|78001")


def test_replayed_commit_outlasts_the_removal_of_its_substitute(workspace):
    node, taken = start_without_database(workspace, "log")
    substitutes(node)[0].unlink()
    until("the substitute is kept again", lambda: substitutes(node))
    outgrow(node, "other.db")
    node.kill9()
    taken.rename(node.data / "app.db")
    node.start()
    wait_rows(node, "21|78001")


def test_snapshots_continue_after_a_wrong_file_was_put_back_and_removed(workspace):
    node, taken = start_without_database(workspace, "log")

    def holds_substitute():
        return "substitute-" in run(["ls", "-l", f"/proc/{node.process.pid}/fd"]).out

    node.kill9()
    node.start()  # opens the substitute by its name, and replays the commit
    assert holds_substitute()
    wrong = shutil.copy(node.data / "other.db", node.data / "app.db")
    until("the node uses the wrong file", lambda: not holds_substitute())
    wrong.unlink()
    outgrow(node, "other.db")
    node.kill9()
    taken.rename(node.data / "app.db")
    node.start()
    wait_rows(node, "21|78001")


def test_commit_of_a_lost_file_outlasts_a_crash_after_its_replayed_rename(workspace, tmp_path_factory):
    node = Node(workspace, "alone", options=OPTIONS)
    with crashing_after_commit(node, "wal"):
        content = (node.data / "app.db").read_bytes()
        obstacles = [sums.with_name(sums.name.replace("sums", "moved")) for sums in node.data.glob(".dqlitefs/sums-*")]
        for obstacle in obstacles:
            obstacle.mkdir()
        with pytest.raises(OSError):  # committed, but not carried out
            node.path("app.db").rename(node.path("new.db"))
    for obstacle in obstacles:
        obstacle.rmdir()
    (node.data / "app.db").unlink()
    killer = f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}"
    node.prefix = ["env", killer, "KILL_CALL=unlinkat", "KILL_SUFFIX=wal-[0-9]*", "KILL_N=1"]
    node.launch()
    until("the -wal is dropped", lambda: not node.running)
    node.kill9()
    node.prefix = []
    (node.data / "new.db").write_bytes(content)
    node.start()
    wait_rows(node, "21|78001", "new.db")


def test_crash_while_an_open_file_is_written_again_keeps_its_mode_and_owner(trio, tmp_path_factory):
    node = trio.followers()[0]
    node.stop()
    killer = f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}"
    node.prefix = ["env", killer, "KILL_CALL=fchown", f"KILL_SUFFIX={FILES[0]}", "KILL_WHEN=before", "KILL_N=1"]
    node.start()
    opened = os.open(node.path(FILES[0]), os.O_RDONLY)
    (node.data / FILES[0]).unlink()
    until("the copy lacks only its attributes", lambda: not node.running)
    with contextlib.suppress(OSError):
        os.close(opened)
    node.kill9()
    node.prefix = []
    node.start()
    wait_content(node, FILES[0])
    assert attributes(node.path(FILES[0])) == (0o750, 12, 34)


def test_lost_file_does_not_get_the_mode_of_a_newer_file_with_its_former_name(trio):
    leader, node = trio.leader(), trio.followers()[0]
    leader.path(FILES[0]).write_bytes(CONTENT[::-1])  # the replay brings every page
    leader.path(FILES[0]).rename(leader.path("former"))
    leader.path(FILES[0]).write_bytes(CONTENT)
    leader.path(FILES[2]).rename(leader.path("removed"))
    leader.path("removed").unlink()
    wait_content(node, FILES[0])
    trio.wait_equal()
    node.kill9()
    (node.data / "former").unlink()
    node.start()
    wait_content(node, "former", CONTENT[::-1])
    assert attributes(node.path("former")) == (0o750, 12, 34)
    wait_content(node, FILES[0])
    assert node.log_text().count("a renamed file is gone") == 1


def test_removal_of_a_lost_file_removes_its_substitute(workspace):
    node, _ = start_without_database(workspace, "log")
    assert substitutes(node)
    node.path("app.db").unlink()
    until("no substitute is left", lambda: not substitutes(node))


def test_database_that_the_replay_removes_is_not_lost(workspace):
    node = Node(workspace, "alone", options=OPTIONS).start()
    fill(node, "app.db", 20)
    fill(node, "other.db", 2)
    with Connection(node, "app.db", busy_ms=20000) as connection:
        connection.execute("INSERT INTO t VALUES(21, 'x')")
        outgrow(node, "other.db")
        node.path("app.db").unlink()
        node.kill9()
        connection.kill9()
    seen = Fetches(node)
    node.start()
    assert not node.path("app.db").exists() and not substitutes(node)
    assert "does not match" not in seen.text() and "damaged" not in seen.text()
