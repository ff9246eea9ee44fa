"""Lock files exclude nobody on another node, so what their holder does to the locked file is conditional."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from children import finish, python, start
from harness import PROGRAM, Cluster, Workspace, run, until
from same_files import staging_files, wait_everywhere


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        cluster = Cluster(workspace).start()
        yield cluster


def wait_gone(cluster, name):
    for node in cluster.nodes:
        until(f"{node} has no {name}", lambda: run(["test", "-e", node.path(name)]).code == 1)


HOLDER = """
import errno, os, sys
name = sys.argv[1]
with open(sys.argv[2], "x") as lock:
    lock.write("mine")
print("locked")
input()
try:
    exec(sys.argv[3])
    print("done")
except OSError as error:
    print(errno.errorcode[error.errno])
"""
RENAME = "os.rename(sys.argv[2], name)"
RENAME_OTHER = "open(name + '.new', 'w').write('mine'); os.rename(name + '.new', name)"
REMOVE = "os.unlink(name)"

# What the target holds before, what happens to it, and what it holds then.
CHANGES = {
    "made": (None, "open(name, 'w').write('theirs')", "theirs"),
    "written": ("old", "open(name, 'r+').write('theirs')", "theirs"),
    "replaced": ("old", "open(name + '.tmp', 'w').write('theirs'); os.rename(name + '.tmp', name)", "theirs"),
    "removed": ("old", "os.unlink(name)", None),
    "made_and_removed": (None, "open(name, 'w').write('theirs'); os.unlink(name)", None),
}


def lock(node, name, action=RENAME, lock_file=None):
    holder = start(node, HOLDER, name, lock_file or f"{name}.lock", action)
    assert holder.stdout.readline() == "locked\n"
    return holder


def change(node, name, script):
    python(node, f"import os, sys; name = sys.argv[1]; {script}", name)


def wait_holds(cluster, name, content):
    if content is None:
        wait_gone(cluster, name)
    else:
        wait_everywhere(cluster, name, content)


def prepare(cluster, name, content):
    if content:
        change(cluster.nodes[0], name, f"open(name, 'w').write({content!r})")
        wait_everywhere(cluster, name, content)


@pytest.mark.parametrize(
    "kind, action, suffix",
    [(kind, RENAME, ".lock") for kind in CHANGES]
    + [("replaced", RENAME_OTHER, ".lock"), ("replaced", REMOVE, ".lck"), ("written", RENAME, "-other.lock")],
    ids=[*CHANGES, "rename_of_another_file", "removal", "lock_file_of_another_name"],
)
def test_holder_is_refused_after_a_change_by_another_node(three, request, kind, action, suffix):
    name, (before, script, after) = request.node.callspec.id, CHANGES[kind]
    node = three.nodes[1]
    prepare(three, name, before)
    holder = lock(node, name, action, name + suffix)
    change(three.nodes[2], name, script)
    three.wait_caught_up()
    wait_holds(three, name, after)
    assert finish(holder) == "ESTALE"
    wait_holds(three, name, after)
    assert run(["cat", node.path(name + suffix)]).out == "mine"
    assert staging_files(node) == []
    change(node, name + suffix, REMOVE)
    assert finish(lock(node, name)) == "done"
    wait_everywhere(three, name, "mine")


@pytest.mark.parametrize("kind", ["written", "replaced", "removed"])
def test_change_by_the_same_node_is_no_conflict(three, kind):
    name, (before, script, _) = f"own-{kind}", CHANGES[kind]
    node = three.nodes[1]
    prepare(three, name, before)
    holder = lock(node, name)
    change(node, name, script)
    assert finish(holder) == "done"
    wait_everywhere(three, name, "mine")


def test_lock_file_of_another_process_hinders_no_removal(three):
    node = three.nodes[1]
    holder = lock(node, "left", "pass")
    change(three.nodes[2], "left", CHANGES["made"][1])
    wait_everywhere(three, "left", "theirs")
    change(node, "left", REMOVE)
    assert finish(holder) == "done"


COUNT = """
import errno, os
input()
accepted = 0
while accepted < 5:
    with open("counter.lock", "x") as lock:
        lock.write(str(int(open("counter").read()) + 1))
    try:
        os.rename("counter.lock", "counter")
        accepted += 1
    except OSError as error:
        assert error.errno == errno.ESTALE, error
        os.unlink("counter.lock")
"""


def test_increments_on_three_nodes_all_count_across_a_transfer(three):
    prepare(three, "counter", "0")
    writers = [start(node, COUNT) for node in three.nodes]
    with ThreadPoolExecutor(3) as pool:
        ended = pool.map(finish, writers)
        three.have_lead(three.followers()[0])
        list(ended)
    wait_everywhere(three, "counter", "15")


def git(*words):
    env = {**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_SYSTEM": "/dev/null"}
    return run(["git", "-c", "user.name=t", "-c", "user.email=t@example.org", *words], timeout=60, env=env)


def must(result):
    assert result.code == 0, result
    return result.out


def test_git_loses_no_accepted_push_while_refs_are_packed_and_deleted(three, tmp_path, soak):
    must(git("init", "-q", "--bare", "--template=", "-b", "main", three.nodes[0].path("repo.git")))
    for node in three.nodes:
        until(f"{node} has the repository", lambda: git("-C", node.path("repo.git"), "rev-parse").code == 0)

    def push(node):
        """Its accepted commits, and the branches that it has made and left."""
        work, remote, accepted = tmp_path / node.name, node.path("repo.git"), []
        must(git("init", "-q", "--template=", "-b", "main", work))
        for attempt in range(200):
            if git("-C", work, "fetch", "-q", remote, "main").code == 0:
                must(git("-C", work, "reset", "-q", "--hard", "FETCH_HEAD"))
            must(git("-C", work, "commit", "-q", "--allow-empty", "-m", f"{node} {attempt}"))
            if git("-C", work, "push", "-q", remote, "main").code:
                continue
            accepted.append(must(git("-C", work, "rev-parse", "HEAD")).strip())
            for branch in f"kept-{node}-{len(accepted)}", f"gone-{node}":
                git("-C", remote, "update-ref", f"refs/heads/{branch}", accepted[-1])
            git("-C", remote, "pack-refs", "--all")
            git("-C", remote, "update-ref", "-d", f"refs/heads/gone-{node}")
            if len(accepted) == (3 if soak else 1):
                return {f"kept-{node}-{n + 1}": commit for n, commit in enumerate(accepted)}
        raise AssertionError(f"{node} had only {len(accepted)} pushes accepted")

    with ThreadPoolExecutor(3) as pool:
        kept = {branch: commit for made in pool.map(push, three.nodes) for branch, commit in made.items()}
    three.wait_equal()
    for node in three.nodes:
        repository = node.path("repo.git")
        assert set(kept.values()) <= set(must(git("-C", repository, "rev-list", "main")).split())
        assert must(git("-C", repository, "rev-parse", *kept)).split() == list(kept.values())
    must(git("-C", repository, "fsck"))


def test_lock_file_from_before_a_restart_is_judged_and_the_log_shows_the_condition(three):
    node = three.nodes[1]
    for name in "calm", "contested":
        prepare(three, name, "old")
        assert finish(lock(node, name, "pass")) == "done"
    try:
        os.getxattr(node.data / ".dqlitefs/local/calm.lock", "user.dqlitefs.seen")
    except OSError:
        pytest.skip("the data directory has no extended attributes")
    node.stop()
    change(three.nodes[2], "contested", CHANGES["written"][1])
    node.start()
    wait_everywhere(three, "contested", "theirs")
    script = """
        import errno, os
        try:
            os.rename("contested.lock", "contested")
        except OSError as error:
            print(errno.errorcode[error.errno])
        os.rename("calm.lock", "calm")
        """
    assert python(node, script) == "ESTALE"
    wait_everywhere(three, "calm", "mine")
    node.stop()
    lines = must(run([PROGRAM, "log", "--data", node.data, "--json"])).splitlines()
    text = must(run([PROGRAM, "log", "--data", node.data]))
    node.start()
    last = [entry for entry in map(json.loads, lines) if entry.get("to") == "calm"][-1]
    assert last["target_id"] > 0 and last["target_version"] > 0
    assert f"to calm, if that is still file {last['target_id']} at version {last['target_version']}" in text
