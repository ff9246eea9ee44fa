"""Lock files and PID files are regular files in every mode, so they exclude the programs of all nodes."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from children import finish, python, start
from harness import PROGRAM, Cluster, Workspace, run, sql_file, until
from modes import MODES
from same_files import files_below, wait_everywhere

NAMES = ["plant.pid", "luarocks.lock", "write.lck", ".~notes", "refs/heads/main.lock"]


@pytest.fixture(scope="module", params=MODES)
def three(request):
    with Workspace() as workspace:
        yield Cluster(workspace, options=MODES[request.param]).start()


def writers(cluster):
    """A node for each of three programs."""
    leader = cluster.wait_follows()
    return [leader] * 3 if "--mode=single" in leader.options else cluster.nodes


def test_file_of_any_name_is_on_all_nodes_and_in_the_export(three, tmp_path):
    node = writers(three)[1]
    node.path("named/refs/heads").mkdir(parents=True)
    for name in NAMES:
        node.path(f"named/{name}").write_text(name)
        wait_everywhere(three, f"named/{name}", name)
    must(run([PROGRAM, "export", three.followers()[0].mnt, tmp_path / "out"]))
    assert files_below(tmp_path / "out/named") == {name: name.encode() for name in NAMES}


HOLD = """
import fcntl, sys
file = open(sys.argv[1], "w")
fcntl.flock(file, fcntl.LOCK_EX)
print("locked")
input()
"""


def test_flock_on_a_lock_file_excludes_all_nodes(three):
    holder = start(writers(three)[0], HOLD, "nightly.lock")
    assert holder.stdout.readline() == "locked\n"
    wait_everywhere(three, "nightly.lock", "")

    def attempts():
        return [run(["flock", "-n", "-E", "75", node.path("nightly.lock"), "true"]).code for node in three.nodes]

    assert attempts() == [75] * 3
    finish(holder)
    assert attempts() == [0] * 3


COUNT = """
import time
from os import rename
input()
accepted = 0
while accepted < 5:
    try:
        lock = open("counter.lock", "x")
    except FileExistsError:
        time.sleep(0.01)
        continue
    with lock:
        lock.write(str(int(open("counter").read()) + 1))
    rename("counter.lock", "counter")
    accepted += 1
"""


def test_increments_under_an_exclusive_lock_file_all_count(three):
    writers(three)[0].path("counter").write_text("0")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(finish, [start(node, COUNT) for node in writers(three)]))
    wait_everywhere(three, "counter", "15")


def test_sqlite_locks_with_a_dot_file(three):
    for number, node in enumerate(writers(three)):
        script = f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({number}); SELECT group_concat(x) FROM t"
        rows = sql_file(node.path("dotted.db"), script, busy_ms=20000, options=["-vfs", "unix-dotfile"])
    assert rows == "0,1,2" and not node.path("dotted.db.lock").exists()


def test_follower_that_cannot_write_needs_the_option_for_a_pid_file(workspace):
    cluster = Cluster(workspace, options=["--mode=single", "--local=*.pid"]).start()
    follower = cluster.followers()[0]
    assert "Read-only file system" in run(["sh", "-c", "echo 1 >app.lock"], cwd=follower.mnt).err
    for node in cluster.nodes:
        python(node, f"open('app.pid', 'x').write('{node.name}')")
    assert [node.path("app.pid").read_text() for node in cluster.nodes] == [node.name for node in cluster.nodes]


def git(*words):
    env = {**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_SYSTEM": "/dev/null"}
    return run(["git", "-c", "user.name=t", "-c", "user.email=t@example.org", *words], timeout=60, env=env)


def must(result):
    assert result.code == 0, result
    return result.out


def test_git_loses_no_accepted_push_while_refs_are_packed_and_deleted(three, tmp_path, soak):
    must(git("init", "-q", "--bare", "--template=", "-b", "main", writers(three)[0].path("repo.git")))
    for node in three.nodes:
        until(f"{node} has the repository", lambda: git("-C", node.path("repo.git"), "rev-parse").code == 0)

    def push(number, node):
        """Its accepted commits, and the branches that it has made and left."""
        work, remote, accepted = tmp_path / str(number), node.path("repo.git"), []
        must(git("init", "-q", "--template=", "-b", "main", work))
        for attempt in range(200):
            if git("-C", work, "fetch", "-q", remote, "main").code == 0:
                must(git("-C", work, "reset", "-q", "--hard", "FETCH_HEAD"))
            must(git("-C", work, "commit", "-q", "--allow-empty", "-m", f"{number} {attempt}"))
            if git("-C", work, "push", "-q", remote, "main").code:
                continue
            accepted.append(must(git("-C", work, "rev-parse", "HEAD")).strip())
            for branch in f"kept-{number}-{len(accepted)}", f"gone-{number}":
                git("-C", remote, "update-ref", f"refs/heads/{branch}", accepted[-1])
            git("-C", remote, "pack-refs", "--all")
            git("-C", remote, "update-ref", "-d", f"refs/heads/gone-{number}")
            if len(accepted) == (3 if soak else 1):
                return {f"kept-{number}-{n + 1}": commit for n, commit in enumerate(accepted)}
        raise AssertionError(f"{node} had only {len(accepted)} pushes accepted")

    with ThreadPoolExecutor(3) as pool:
        pushed = list(pool.map(push, range(3), writers(three)))
    kept = {branch: commit for made in pushed for branch, commit in made.items()}
    three.wait_equal()
    for node in three.nodes:
        repository = node.path("repo.git")
        assert set(kept.values()) <= set(must(git("-C", repository, "rev-list", "main")).split())
        assert must(git("-C", repository, "rev-parse", *kept)).split() == list(kept.values())
    must(git("-C", repository, "fsck"))
