"""Names that another node changes: the kernel of each node finds out, whatever it had cached."""

import pytest

from children import finish, shell, start
from fetching import Fetches, flood, outgrow
from freshness import fresh_nodes, reads
from harness import Cluster, Network, Workspace, read_proc, sql, until
from same_files import wait_everywhere, wait_prints


@pytest.fixture(scope="module")
def cluster():
    """Three nodes. No request gives up within a test's time limit."""
    with Workspace() as workspace:
        options = ["--commit-timeout", "100", "--log-size", "4M"]
        yield Cluster(workspace, options=options).start()


@pytest.fixture
def pair(cluster):
    """The leader, and a follower."""
    return cluster.wait_follows(), cluster.followers()[0]


def cache_database(leader, follower, name):
    sql(leader, name, "CREATE TABLE t(x)", busy_ms=10000)
    wait_prints(follower, f"stat -c %s {name}", "8192\n")  # not opened: that would revoke the inode later
    shell(follower, f"stat {name}")


@pytest.mark.parametrize("name, content", [("became-a-file", "first"), ("emptied.db", "")])
def test_previous_name_of_what_was_a_database_is_free_after_a_rename(cluster, pair, name, content):
    leader, follower = pair
    cache_database(leader, follower, name)
    shell(leader, f"printf '{content}' >{name}; mv {name} saved-{name}")
    wait_prints(follower, f"test ! -e {name}", "")
    shell(follower, f"printf second >{name}")
    wait_everywhere(cluster, name, "second")
    wait_everywhere(cluster, f"saved-{name}", content)


def test_database_replaced_by_a_directory_is_entered(pair):
    leader, follower = pair
    cache_database(leader, follower, "grown")
    shell(leader, "rm grown; mkdir grown; printf inside >grown/file")
    wait_prints(follower, "cat grown/file", "inside")


def test_directory_replaced_by_a_file_is_written(cluster, pair):
    leader, follower = pair
    shell(leader, "mkdir shrunk")
    wait_prints(follower, "test -d shrunk", "")
    shell(leader, "mv shrunk gone; rmdir gone; printf first >shrunk; printf x >shrunk-done")
    wait_prints(follower, "cat shrunk-done", "x")
    wait_prints(follower, "printf second >shrunk", "")
    wait_everywhere(cluster, "shrunk", "second")


def test_directories_that_swap_their_names_are_told_apart(pair):
    leader, follower = pair
    shell(leader, "mkdir -p site/live site/next; printf 1 >site/live/v; printf 2 >site/next/v")
    wait_prints(follower, "cat site/live/v site/next/v", "12")
    follower.pause()  # it applies all three at once
    shell(leader, "cd site; mv live aside; mv next live; mv aside next")
    follower.resume()
    wait_prints(follower, "cat site/live/v site/next/v", "21")


def test_names_changed_before_a_snapshot_transfer_are_told_apart(cluster, pair):
    leader, follower = pair
    shell(leader, "mkdir blue green; printf 1 >blue/v; printf 2 >green/v")
    cache_database(leader, follower, "store")
    wait_prints(follower, "cat blue/v green/v", "12")
    fetches = Fetches(follower)
    follower.pause()
    flood(leader, "flood.db")
    shell(leader, "mv blue aside; mv green blue; mv aside green; rm store; mkdir store; printf 3 >store/v")
    outgrow(leader, "filler.db")
    follower.resume()
    fetches.wait()
    wait_prints(follower, "cat blue/v green/v store/v", "213")
    cluster.wait_caught_up()


def test_write_that_waited_on_a_stale_node_spares_the_renamed_file(workspace):
    network = Network(workspace, 3)
    options = ["--commit-timeout", "100", "--election-timeout", "1000", "--reads=fresh"]
    cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes(), options=options).start()
    here, there, _ = fresh_nodes(cluster)
    shell(here, "mkdir dir a b; for name in open cut dir/log a/job b/job; do printf old >$name; done")
    for name in ("open", "cut", "dir/log", "a/job", "b/job"):
        wait_everywhere(cluster, name, "old")
    network.cut(cluster.nodes.index(there))
    until(f"{there} is stale", lambda: not reads(there)["fresh"])
    shell(here, "mv open open.1; mv cut cut.1; mv dir dir.1; mv a/job a/taken; mv b/job b/taken")

    calls = ["open('open', 'w').write('new')", "os.truncate('cut', 0)", "open('dir/log', 'w').write('new')"]
    calls += ["os.rename('a/job', 'a/mine')", "os.unlink('b/job')"]
    children = [start(there, f"import os\ntry:\n  {c}\nexcept FileNotFoundError:\n  print('gone')") for c in calls]
    until("a call waits for the right to write", lambda: there.status()["follow_writer"]["waits_ms"])
    for child in children:
        until("the call waits", lambda: read_proc(child.pid, "wchan") == b"request_wait_answer")
    network.heal(cluster.nodes.index(there))
    assert [finish(child) for child in children] == ["", "gone", "gone", "gone", "gone"]
    for name, content in {"open": "new", "open.1": "old", "cut.1": "old", "dir.1/log": "old"}.items():
        wait_everywhere(cluster, name, content)
