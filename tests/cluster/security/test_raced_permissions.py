"""Another node changes a name between the kernel's lookup and the request. No call gains a right by that."""


import pytest

from children import finish, python, start
from harness import Cluster, Workspace, until
from preloads import preloaded
from users import ALICE, BOB

UNLINK, RMDIR, RENAME, CREATE = 10, 11, 12, 35  # FUSE opcodes

CALL = f"""
import errno, os, sys
from os import mkdir, rename, rmdir, unlink
alice, bob = {ALICE}, {BOB}

def be(uid):
    os.seteuid(0)
    os.setegid(uid)
    os.seteuid(uid)

def put(name, text, mode=0o600):
    fd = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    os.write(fd, text.encode())
    os.close(fd)

os.umask(0)
os.makedirs(sys.argv[1], 0o1777, exist_ok=True)
os.chdir(sys.argv[1])
be(bob)
try:
    exec(sys.argv[2])
    print("ok")
except OSError as error:
    print(errno.errorcode[error.errno])
"""
TREE = """
import os, sys
os.chdir(sys.argv[1])
print([(name, os.stat(name).st_uid, os.path.isdir(name) or open(name).read()) for name in sorted(os.listdir())])
"""
BEFORE = "put('f', 'first'); put('g', 'other'); mkdir('d')"
TAKEN = "be(alice); put('h', 'secret')"
REPLACED = "unlink('f'); be(alice); put('f', 'secret')"
RENEWED = "unlink('f'); put('f', 'second')"

# Bob's call in a sticky directory, its request, what overtakes that on another node, and Bob's result.
RACES = {
    "create": ("put('h', 'mine')", CREATE, TAKEN, "EACCES"),
    "create_shared": ("put('h', 'mine')", CREATE, "be(alice); put('h', 'common', 0o666)", "ok"),
    "create_read_only": ("put('h', 'mine')", CREATE, "put('h', 'kept', 0o400)", "EACCES"),
    "unlink": ("unlink('f')", UNLINK, REPLACED, "EPERM"),
    "unlink_own": ("unlink('f')", UNLINK, RENEWED, "ok"),
    "rename_source": ("rename('f', 'h')", RENAME, REPLACED, "EPERM"),
    "rename_target": ("rename('g', 'f')", RENAME, REPLACED, "EPERM"),
    "rename_new_target": ("rename('g', 'h')", RENAME, TAKEN, "EPERM"),
    "rename_own_target": ("rename('g', 'f')", RENAME, RENEWED, "ok"),
    "rmdir": ("rmdir('d')", RMDIR, "rmdir('d'); be(alice); mkdir('d')", "EPERM"),
}
# The default run has each race once, and these in both ways. The removal of a directory is never only logged: it does
# not return before all nodes show it.
BOTH = ("create", "unlink", "rename_target")
LOGGED = ("unlink_own", "rename_own_target")
CASES = [
    pytest.param(name, shown, marks=() if name in BOTH or (name in LOGGED) == (shown == "logged") else pytest.mark.soak)
    for name in RACES
    for shown in ("shown", "logged")
    if (name, shown) != ("rmdir", "logged")
]


def holding_cluster(workspace, tmp_path_factory):
    """A cluster, and the directory that holds back its last node: see workers/held_request.c."""
    hold = tmp_path_factory.mktemp("hold")
    holding = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={hold}"]
    return Cluster(workspace, 3, ["--fuse-uring=off"], prefixes=[(), (), holding]).start(), hold


@pytest.fixture(scope="module")
def held(tmp_path_factory):
    with Workspace() as workspace:
        yield holding_cluster(workspace, tmp_path_factory)


@pytest.mark.parametrize("name, shown", CASES)
def test_overtaken_call_is_judged_by_the_file_that_it_meets(held, name, shown):
    """The caller's node has either shown the other change when the request arrives, or only logged it."""
    cluster, hold = held
    call, opcode, overtaker, result = RACES[name]
    other, _, node = cluster.nodes
    request, applier = hold / str(opcode), hold / "applier"
    place, in_order = f"{name}-{shown}", f"{name}-{shown}-in-order"
    assert python(other, CALL, in_order, f"{BEFORE}; {overtaker}; be(bob); {call}") == result
    assert python(other, CALL, place, BEFORE) == "ok"
    request.touch()
    try:
        late = start(node, CALL, place, call)
        until("the request is held back", request.read_text)
        if shown == "logged":
            applier.touch()
            python(other, f"open('{place}.first', 'x').close()")
            until("the applier is held back", applier.read_text)
        assert python(other, CALL, place, overtaker) == "ok"
        if shown == "shown":
            cluster.wait_caught_up()
        index = other.status()["commit_index"]
        request.unlink()
        if shown == "logged":
            until("the call is in the Raft log", lambda: other.status()["commit_index"] > index)
    finally:
        request.unlink(missing_ok=True)
        applier.unlink(missing_ok=True)
    assert finish(late) == result
    assert python(other, TREE, place) == python(other, TREE, in_order)


@pytest.mark.leader_only
def test_file_that_a_follower_cannot_create_does_not_become_the_private_file_of_another_user(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    wait = "fd = os.open('{}', os.O_RDWR | os.O_CREAT, 0o600); print('open'); input(); assert os.pread(fd, 9, 0)"
    assert python(leader, CALL, "d", "pass") == "ok"
    for name, mode in ("a", 0o600), ("a.db", 0o600), ("b", 0o666), ("b.db", 0o666):
        early = start(follower, CALL, "d", wait.format(name))
        assert early.stdout.readline() == "open\n"
        if name == "a.db":
            assert python(follower, CALL, "d", "be(alice); os.open('a.db', os.O_RDWR | os.O_CREAT)") == "EACCES"
        assert python(leader, CALL, "d", f"be(alice); put('{name}', 'secret', {mode})") == "ok"
        assert python(follower, f"print(open('d/{name}').read())") == "secret"
        assert finish(early) == ("ok" if mode == 0o666 else "ESTALE"), name


def test_owner_and_root_remove_databases_from_a_sticky_directory(held):
    """The kernel keeps the name of a database, and checks it without a lookup."""
    node = held[0].nodes[1]
    make = "import sqlite3\nfor n in 'abc': c = sqlite3.connect(n + '.db'); c.execute('CREATE TABLE t(x)'); c.close()"
    node.workspace.base.chmod(0o755)
    assert python(node, CALL, "databases", make) == "ok"
    assert python(node, CALL, "databases", "be(alice); unlink('a.db')") == "EPERM"
    assert python(node, CALL, "databases", "rename('a.db', 'b.db'); unlink('b.db'); be(0); unlink('c.db')") == "ok"
    assert python(node, TREE, "databases") == "[]"


def test_directories_and_local_files_replace_names_in_a_sticky_directory(held):
    node = held[0].nodes[1]
    calls = "mkdir('d'); mkdir('e'); rename('d', 'e'); rename('e', 'd')\n"
    calls += "for text in 'ab': put('etilqs_f', text); rename('etilqs_f', 'f')"
    assert python(node, CALL, "kinds", calls) == "ok"
    assert python(held[0].nodes[0], TREE, "kinds") == str([("d", BOB, True), ("f", BOB, "b")])


def test_directory_that_moves_beside_a_rename_on_this_node_can_be_renamed_afterwards(held):
    """The kernel cannot follow the move while a rename between two directories is under way."""
    cluster, hold = held
    other, _, node = cluster.nodes
    request = hold / str(RENAME)
    assert python(other, CALL, "moved", "for d in 'x', 'y', 'x/d', 'p', 'q', 'p/e': mkdir(d)") == "ok"
    inside = start(node, "import os; os.chdir('moved/x/d'); print('inside'); input()")
    assert inside.stdout.readline() == "inside\n"
    request.touch()
    try:
        late = start(node, CALL, "moved", "rename('p/e', 'q/e')")
        until("the request is held back", request.read_text)
        assert python(other, CALL, "moved", "rename('x/d', 'y/d')") == "ok"
    finally:
        request.unlink()
    assert finish(late) == "ok"
    until("the rename succeeds", lambda: python(node, CALL, "moved", "rename('y/d', 'p/d')") == "ok")
    finish(inside)
