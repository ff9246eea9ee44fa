"""A cluster of the previous release in its mode `any` ends in the mode `all`, and one in `single` gets strict reads.
Each is upgraded node by node under writers, with a leader of either release."""

import pytest

import releases
from counters import DATABASES, VALUE, Load
from harness import LEVEL, PROGRAM, Cluster, Connection, Writer, run, sql, until
from lock_agents import BUSY, DONE, Agent
from machines import Machine
from releases import OLDEST, levels, no_complaints

release = releases.release  # a fixture

# The first test may have to build the release.
pytestmark = pytest.mark.limit(600)

LOCK = "__import__('fcntl').lockf(fd, EX | NB)"
ROUNDS = 10


def start_former(workspace, release, *options):
    cluster = Cluster(workspace, options=options)
    for node in cluster.nodes:
        node.program = release
    cluster.start()
    until("the log has the release's level", lambda: levels(cluster) == {OLDEST})
    return cluster


def upgrade(cluster, node):
    releases.change(node, PROGRAM)
    cluster.wait_voters()
    assert node.status()["reads"]["mode"] == "strict"


def lead_in_turn(cluster):
    """Yields a leader of each release that runs."""
    for node in {node.program: node for node in cluster.nodes}.values():
        cluster.have_lead(node)
        cluster.wait_follows()
        yield node


def upgraded(cluster):
    return [node for node in cluster.nodes if node.program == PROGRAM]


def wait_stored(cluster, mode, locks):
    until("the log has the newest level", lambda: levels(cluster) == {LEVEL})
    for node in cluster.nodes:

        def is_stored(node=node):
            words = run([PROGRAM, "settings", node.mnt]).out.split()
            return words[:2] == ["mode", mode] and words[4:6] == ["locks", locks] and "restart" not in words

        until(f"{node} has the stored mode", is_stored)
        assert node.status()["mode"] == mode


def newest(load, db):
    """The highest value that a writer has been told is committed."""
    outputs = [output for of, _, _, output in load.writers if of == db]
    return max(int(words[1]) for output in outputs for words in load.lines(output, "ack")[-1:])


def test_cluster_without_a_mode_ends_in_the_mode_all(workspace, release):
    cluster = start_former(workspace, release)
    load = Load(cluster)
    load.wait_for_all()
    for node in cluster.nodes:
        load.stop([node])
        upgrade(cluster, node)
        load.start(node)
        readers = [(db, Connection(new, db, busy_ms=5000)) for new in upgraded(cluster) for db in DATABASES]
        for _ in lead_in_turn(cluster):
            load.wait_for_all()
            for db, reader in readers * ROUNDS:
                committed = newest(load, db)
                assert reader.value(VALUE) >= committed
        for _, reader in readers:
            reader.close()
    wait_stored(cluster, "all", "cluster")
    load.wait_for_all()
    load.check()
    assert [Agent(node, "LOCK")(LOCK) for node in cluster.nodes] == [DONE, BUSY, BUSY]
    no_complaints(cluster.nodes)


def test_cluster_in_the_mode_single_gets_strict_reads(workspace, release):
    cluster = start_former(workspace, release, "--mode=single")
    for db, journal in DATABASES.items():
        sql(cluster.wait_leader(), db, f"PRAGMA journal_mode={journal}; CREATE TABLE rows(writer, seq, body)")
    writers = {db: [] for db in DATABASES}
    for node in cluster.nodes:
        upgrade(cluster, node)
        readers = [(db, Connection(new, db, busy_ms=5000)) for new in upgraded(cluster) for db in DATABASES]
        for leader in lead_in_turn(cluster):
            for db, journal in DATABASES.items():
                writers[db].append(Writer([leader], db, "--mode", journal.lower(), "--pause-ms", 20, "--once"))
                writers[db][-1].wait_acks(1)
            for db, reader in readers * ROUNDS:
                writer = writers[db][-1]
                committed = writer.acks()[-1][2]
                assert reader.value("SELECT max(seq) FROM rows WHERE writer = ?", writer.name) >= committed
            for *_, writer in writers.values():
                writer.stop()
        for _, reader in readers:
            reader.close()
    wait_stored(cluster, "single", "node")
    for db in DATABASES:
        cluster.check_rows(db, writers[db])
    no_complaints(cluster.nodes)


@pytest.mark.soak(unless=["--mode=any"])
@pytest.mark.parametrize("option", ["--mode=any", "--locks=node", "--follow-writer=on"])
def test_remembered_spelling_of_any_means_all_and_can_be_rolled_back(workspace, release, option):
    machine = Machine(workspace, "db1")
    assert (result := machine.run(release, "mount", machine.mnt, "--data", machine.data, option)).code == 0, result
    assert (result := machine.run(PROGRAM, "upgrade", "hold", machine.mnt)).code == 0, result
    for program, mode in (PROGRAM, "all"), (release, None):
        machine.umount()
        assert (result := machine.run(program, "mount", machine.mnt)).code == 0, result
        assert machine.status()["mode"] == mode
