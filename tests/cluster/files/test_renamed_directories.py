"""Directories renamed as one: with all that is in them, at once, on every node; what goes on, what is refused,
and what is there after any crash."""

import errno
import json
import os
import subprocess

import pytest

from database_trees import (
    check_values,
    cut_anywhere,
    lead,
    listing,
    make,
    ok,
    restart_all,
    sync_tree,
    values,
    wait_listed,
)
from fetching import Fetches, outgrow
from harness import PYTHON, Cluster, Connection, LossyDisk, Node, run, sql, until

# rename(2) itself: mv copies where that fails
RENAME = "import os, sys; os.rename(*sys.argv[1:])"


def move(node, source, target):
    os.rename(node.path(source), node.path(target))


class Script:
    """A program that does what it is told, line by line, and prints a line for each."""

    def __init__(self, node, program):
        self.process = subprocess.Popen(
            [PYTHON, "-u", "-c", program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=node.mnt,
            text=True,
        )
        node.workspace.children.append(self.process)

    def ask(self, *words):
        self.process.stdin.write(json.dumps(words) + "\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline())

    def end(self):
        out, _ = self.process.communicate(timeout=20)
        assert self.process.returncode == 0, out
        return out


# ---- errors -----------------------------------------------------------------------------------------

# What a program does that renames all kinds of things to all kinds of names, and what it is told.
ATTEMPTS = """
import ctypes, errno, os
libc = ctypes.CDLL(None, use_errno=True)
def attempt(source, target, flags=0):
    failed = libc.renameat2(-100, source.encode(), -100, target.encode(), flags)
    print(source, target, flags, errno.errorcode[ctypes.get_errno()] if failed else "done")
for name in ("full", "full/deep", "empty", "other", "other/in"):
    os.mkdir(name)
open("full/deep/etilqs_a", "w").close()
open("etilqs_file", "w").close()
for target in ("full", "full/deep", "full/deep/new", "other", "other/in/new", "etilqs_file", "no/new",
               "etilqs_file/new", "x" * 256):
    attempt("full", target)
attempt("full/deep", "full")
attempt("etilqs_file", "empty")
attempt("none", "new")
attempt("full", "empty", 1)
attempt("full", "empty")
attempt("empty", "new", 1)
attempt("new/deep/../deep", "other/in")
attempt("other", "new/.")
print(sorted(os.path.join(*one) for one in os.walk(".") for one in [(one[0], *one[2])]))
"""


def test_refusals_are_those_of_a_local_disk(shared_node, workspace):
    here, there = workspace.base / "here", shared_node.path("errors")
    here.mkdir()
    ok("mkdir", "errors", node=shared_node)
    wanted, found = (run([PYTHON, "-c", ATTEMPTS], cwd=str(place)) for place in (here, there))
    assert wanted.code == 0, wanted
    assert found.out.splitlines() == wanted.out.splitlines(), found
    ok("rm", "-r", "errors", node=shared_node)


# ---- what goes on -----------------------------------------------------------------------------------

# Is in a directory, and has it, a file in it and one that is this node's alone open.
INHABITANT = """
import json, os, sys
os.chdir("p/in")
directory, lock = os.open(".", os.O_RDONLY), open("etilqs_this", "a+")
for line in sys.stdin:
    lock.write(json.loads(line)[0])
    lock.flush()
    lock.seek(0)
    answer = [sorted(os.listdir(directory)), sorted(os.listdir(".")), lock.read()]
    answer += [os.fstat(directory).st_ino == os.stat(".").st_ino, os.path.exists("x.db"), os.listdir("../..")]
    print(json.dumps(answer))
"""

# Writes to an ordinary file, which all nodes have, whatever it is called.
AUTHOR = """
import json, os, sys
notes = open("p/in/notes.txt", "a")
for line in sys.stdin:
    notes.write(json.loads(line)[0])
    notes.flush()
    os.fsync(notes.fileno())
    print(json.dumps(os.fstat(notes.fileno()).st_size))
"""

# Sees one directory after the other take the place of the one before.
OBSERVER = """
import os
there = lambda n: os.path.exists(f"step{n}/in/x.db")
n, seen = 0, 0
print(flush=True)
while n < 4:
    if not there(n):
        # upwards, so that it cannot slip through
        n = next(newer for newer in range(n + 1, 5) if there(newer))
        assert not any(there(older) or os.path.exists(f"step{older}") for older in range(n))
    seen += 1
print(seen)
"""


def test_directory_that_was_removed_elsewhere_is_not_there_to_be_renamed(shared_cluster):
    leader, follower = shared_cluster.leader(), shared_cluster.followers()[0]
    ok("sh", "-c", "mkdir goes; echo >stays", node=leader)
    until("the other node knows it", lambda: run(["stat", str(follower.mnt / "goes")]).code == 0)
    ok("rmdir", "goes", node=leader)

    def reason():
        """The kernel answers that itself where it believes in both."""
        try:
            os.rename(follower.mnt / "goes", follower.mnt / "stays")
        except OSError as error:
            return errno.errorcode[error.errno]

    until("its kernel has heard that it is gone", lambda: reason() == "ENOENT")
    ok("rm", "stays", node=leader)


def test_directory_is_renamed_with_all_that_is_in_it_on_every_node(workspace):
    cluster = Cluster(workspace, options=["--log-size", "4M", "--files=replicate"]).start()
    leader, follower = cluster.wait_leader(), cluster.followers()[0]
    ok("mkdir", "-p", "p/in/deep", "young", node=leader)
    make(leader, "p/in/x.db", 1)
    make(leader, "p/in/deep/y.db", 2, "DELETE")
    make(leader, "p/z.db", 3)
    cluster.wait_equal()
    wait_listed(cluster.nodes)
    inhabitants = {node: Script(node, INHABITANT) for node in (leader, follower)}
    for node, one in inhabitants.items():
        assert one.ask("a")[2] == "a"
    author = Script(leader, AUTHOR)
    assert author.ask("1") == 1
    ok("sh", "-c", "echo closed >p/in/deep/closed.txt", node=leader)
    cluster.wait_equal()

    # into a younger one: the order of their making is not that of their paths any more
    move(leader, "p", "young/q")
    names = ["young", "young/q", "young/q/in", "young/q/in/deep", "young/q/in/deep/closed.txt"]
    names += ["young/q/in/deep/y.db", "young/q/in/notes.txt", "young/q/in/x.db", "young/q/z.db"]

    def seen(node):
        return sorted(name for name in listing(node) if "/etilqs_" not in name)

    for node in cluster.nodes:
        until(f"{node} has it", lambda: seen(node) == names)
        until(f"{node} has forgotten it", lambda: run(["ls", str(node.mnt / "p")]).code != 0)
    wanted = {"young/q/in/x.db": "1", "young/q/in/deep/y.db": "2", "young/q/z.db": "3"}
    check_values(cluster.nodes, wanted)
    for node, one in inhabitants.items():
        files = ["deep", "etilqs_this", "notes.txt", "x.db"]
        by_descriptor, by_path, content, same, there, above = one.ask("b")
        assert [f for f in by_descriptor if "-" not in f] == files, by_descriptor
        assert [f for f in by_path if "-" not in f] == files, by_path
        assert (content, same, there, above) == ("ab", True, True, ["q"]), node
        assert ok("cat", "young/q/in/etilqs_this", node=node) == "ab"
        one.end()
    assert author.ask("2") == 2
    author.end()
    for node in cluster.nodes:
        until(f"{node} has the notes", lambda: ok("cat", "young/q/in/notes.txt", node=node) == "12")
        assert ok("cat", "young/q/in/deep/closed.txt", node=node) == "closed\n"
    sql(leader, "young/q/in/x.db", "INSERT INTO t VALUES(4)", busy_ms=5000)

    # a transaction on this node keeps it where it is; applications on others lose the database
    with Connection(leader, "young/q/z.db") as connection:
        connection.execute("BEGIN")
        assert connection.value("SELECT x FROM t") == 3
        attempt = run([PYTHON, "-c", RENAME, "young", "p"], cwd=str(leader.mnt))
        assert attempt.code and "busy" in attempt.err, attempt
        assert "has a transaction open" in leader.log_text()
    with Connection(follower, "young/q/z.db") as connection:
        assert connection.value("SELECT x FROM t") == 3
        ok("mkdir", "p", node=leader)
        move(leader, "young/q", "p")  # which is empty
        until("the follower has it", lambda: "p/z.db" in listing(follower))
        until("and no other", lambda: run(["test", "-e", follower.path("young/q")]).code)
    ok("rmdir", "young", node=leader)
    wanted = {"p/in/x.db": "1,4", "p/in/deep/y.db": "2", "p/z.db": "3"}
    check_values(cluster.nodes, wanted)

    # whoever looks while it moves sees the one or the other
    move(leader, "p", "step0")
    until("the follower has it", lambda: "step0/z.db" in listing(follower))
    observers = [Script(node, OBSERVER) for node in (follower, leader)]
    assert [one.process.stdout.readline() for one in observers] == ["\n"] * 2
    for n in range(4):
        move(leader, f"step{n}", f"step{n + 1}")
    for one in observers:
        assert int(one.end()) > 0
    move(leader, "step4", "p")
    check_values(cluster.nodes, wanted)

    # killed while they go back and forth, and away
    mover = subprocess.Popen(
        ["sh", "-c", "while mv -T p q && mv -T q p; do :; done"],
        cwd=leader.mnt,
        stderr=subprocess.DEVNULL,
    )
    workspace.children.append(mover)
    before = leader.status()["commit_index"]
    until("it has gone back and forth", lambda: leader.status()["commit_index"] > before + 2)
    restart_all(cluster.nodes)
    mover.wait(20)
    leader = cluster.wait_follows(30)

    def settled():
        found = [{name.split("/")[0] for name in listing(node)} for node in cluster.nodes]
        assert all(one == found[0] and len(one) == 1 for one in found), found
        return found[0]

    (now,) = until("one of the names", settled)
    wanted = {now + name[1:]: value for name, value in wanted.items()}
    check_values(cluster.nodes, wanted)

    # one that was away has to fetch, and finds its own files where they belong
    away = cluster.followers()[0]
    ok("sh", "-c", f"echo mine >{now}/in/etilqs_of", node=away)
    ok("sh", "-c", "echo 1 >file; mkdir folder; echo 2 >folder/file", node=leader)
    cluster.wait_equal()
    away.kill9()
    leader = cluster.wait_follows(30)
    ok("mkdir", "far", node=leader)
    move(leader, now, "far/r")
    ok("mkdir", now, node=leader)
    ok("sh", "-c", "rm -r file folder; mkdir file; echo 3 >file/x; echo 4 >folder", node=leader)
    fetches = Fetches(away)
    outgrow(leader, "large.db")
    away.start(timeout=60)
    fetches.wait()
    wanted = {"far/r" + name[1:]: value for name, value in wanted.items()}
    check_values(cluster.nodes, wanted)
    assert ok("cat", "far/r/in/etilqs_of", node=away) == "mine\n"
    assert ok("ls", "-A", now, node=away) == ""
    assert ok("cat", "file/x", "folder", node=away) == "3\n4\n"
    for node in cluster.nodes:
        assert " E " not in node.log_text(), node


LISTER = """
import os, subprocess
os.makedirs("p/in")
os.chdir("p/in")
for n in range(100):
    os.mkdir(f"dir{n}")
    open(f"etilqs_{n}", "w").close()
open("a.db", "w").close()
names = set(os.listdir("."))
moves = "for n in $(seq 15); do mv -T p q; mv -T q p; done"
with subprocess.Popen(["sh", "-ec", moves], cwd="../..") as mover:
    while mover.poll() is None:
        wrong = names ^ set(os.listdir("."))
        assert not wrong, wrong
print(len(names), mover.returncode)
"""


def test_directory_that_is_renamed_is_listed_whole(node):
    result = run([PYTHON, "-c", LISTER], timeout=100, cwd=node.mnt)
    assert result.out == "201 0\n", result


# Makes one of each kind in a directory that is renamed meanwhile, and removes it.
MAKER = """
import atexit, os, subprocess
os.makedirs("p/in")
os.chdir("p/in")
mover = subprocess.Popen(["sh", "-c", "while mv -T p q && mv -T q p; do :; done"], cwd="../..")
atexit.register(mover.kill)  # else a failure looks like a hang
seen = set()
for n in range(1000):
    for name in ("empty", "text.txt", "new.db", "etilqs_this"):
        with open(name, "w") as file:
            file.write("x" if name[0] == "t" else "")
    os.mkdir("dir")
    os.symlink("x", "link")
    os.rename("empty", "dir/other")
    os.chmod("text.txt", 0o600)
    assert len(os.listdir(".")) == 5, os.listdir(".")
    for name in ("dir/other", "text.txt", "new.db", "etilqs_this", "link"):
        os.unlink(name)
    os.rmdir("dir")
    seen.add(os.getcwd())
    if n > 3 and len(seen) == 2:
        break
mover.kill()
mover.wait()
print(len(seen))
"""


def test_directory_that_is_renamed_takes_what_is_made_in_it(shared_node):
    assert ok(PYTHON, "-c", MAKER, node=shared_node) == "2\n"
    # the last mv may outlive the shell that began it
    until("it is removed", lambda: run(["sh", "-c", "rm -r p || rm -r q"], cwd=str(shared_node.mnt)).code == 0)


# ---- on a disk that loses what was not synced -------------------------------------------------------


@pytest.mark.limit(240)
def test_power_cut_in_every_operation_leaves_one_of_the_two_names(workspace, soak):
    node = Node(workspace, "n1", options=("--log-size", "16M"), disk=LossyDisk(workspace, "disk"))
    node.disk.command("record")
    lead(node)

    def content():
        found = {}
        for path, about in listing(node).items():
            if about[0] == "d":
                found[path] = ""
            else:
                found[path] = ok("cat", path, node=node) if path.endswith("etilqs_w") else values(node, path)
        return found

    for name in ("a", "a/b", "c", "d"):
        ok("mkdir", name, node=node)
    make(node, "a/b/x.db", 1)
    make(node, "a/y.db", 2, "DELETE")
    make(node, "d/z.db", 3)
    ok("sh", "-c", "echo 4 >a/b/etilqs_w", node=node)
    sync_tree(node.data / ".dqlitefs" / "local")
    steps, first = [(0, 0, content())], node.disk.ops()
    for command in (
        ("a", "c"),  # which is empty; without any manifest so far
        ("c/b", "a"),
        "INSERT INTO t VALUES(11)",
        ("d", "c/d"),
        ("a", "c/d/e"),
        ("c", "a"),
    ):
        began = node.disk.ops()
        if isinstance(command, str):
            sql(node, "a/x.db", command)
        else:
            move(node, *command)
        steps.append((began, node.disk.ops(), content()))
    assert steps[-1][2] == {
        **dict.fromkeys(("a", "a/d", "a/d/e"), ""),
        **{"a/d/e/etilqs_w": "4\n", "a/d/e/x.db": "1,11", "a/d/z.db": "3", "a/y.db": "2"},
    }
    last = node.disk.ops()
    node.lose_power()
    cut_anywhere(node, steps, (first, last), 0 if soak else 3, content)
