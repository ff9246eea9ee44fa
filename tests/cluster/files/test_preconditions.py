"""Two calls on two nodes at once end as they do in one of their two orders on a local disk."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from children import finish, python, start
from harness import PROGRAM, WORKERS, Cluster, Workspace, run, sql, until
from preloads import preloaded

RACE = WORKERS / "race.py"
FILES = "put('a', 'a'); put('b', 'b')"
SWAP = "os.rename('d', 'old'); os.rename('e', 'd')"
TWO_DIRECTORIES = "os.mkdir('d'); os.mkdir('e'); put('d/a', 'of d'); put('e/a', 'of e')"
SET = "os.setxattr('a', 'user.x', b'{}', os.XATTR_CREATE)"
LARGE = "os.setxattr('a', 'user.{}', b'v' * 2500)"

# What is there before, and the two calls.
RACES = {
    "rename_unlink": (FILES, "os.rename('a', 'b')", "os.unlink('a')"),
    "rename_rename": (FILES, "os.rename('a', 'b')", "os.rename('a', 'c')"),
    "rename_twice": ("put('a', 'a')", *["os.rename('a', 'b')"] * 2),
    "rename_back": (FILES, "os.rename('a', 'b')", "os.rename('b', 'a')"),
    "replace_unlink": (FILES, "os.rename('a', 'b')", "os.unlink('b')"),
    "replace_rename": (FILES, "os.rename('a', 'b')", "os.rename('b', 'c')"),
    "replace_chmod": (FILES, "os.rename('a', 'b')", "os.chmod('b', 0o600)"),
    "database_name": ("put('a.db', ''); put('b.db', '')", "os.rename('a.db', 'b.db')", "os.unlink('a.db')"),
    "directory_rmdir": ("os.mkdir('a')", "os.rename('a', 'b')", "os.rmdir('a')"),
    "directory_rename": ("os.mkdir('a')", "os.rename('a', 'b')", "os.rename('a', 'c')"),
    "directory_twice": ("os.mkdir('a')", *["os.rename('a', 'b')"] * 2),
    "directory_target": ("os.mkdir('a'); os.mkdir('b'); put('a/f', '')", "os.rename('a', 'b')", "os.rename('b', 'c')"),
    "exclusive_mkdir": ("", "os.mkdir('a')", "open('a', 'x').close()"),
    "create_mkdir": ("", "os.mkdir('a')", "os.close(os.open('a', os.O_RDWR | os.O_CREAT))"),
    "create_rmdir": ("os.mkdir('a')", "os.rmdir('a')", "os.close(os.open('a/f', os.O_RDWR | os.O_CREAT))"),
    "symlink_mkdir": ("", "os.mkdir('a')", "os.symlink('b', 'a')"),
    "swap_mkdir": (TWO_DIRECTORIES, SWAP, "os.mkdir('new', dir_fd=at)"),
    "swap_rename": (TWO_DIRECTORIES, SWAP, "os.rename('a', 'b', src_dir_fd=at, dst_dir_fd=at)"),
    "xattr_create": (FILES, SET.format("first"), SET.format("second")),
    "xattr_remove": (f"{FILES}; {SET.format('v')}", *["os.removexattr('a', 'user.x')"] * 2),
}


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--xattrs"]).start()


def outcomes(rounds, left, right, race):
    result = run([sys.executable, RACE, str(rounds), left, right, *race], timeout=240)
    assert result.code == 0, result
    lines = result.out.splitlines()
    assert len(lines) == (rounds or 2)
    return lines


def on_followers(cluster, name, rounds, race):
    return outcomes(rounds, *(node.path(name) for node in cluster.followers()), race)


@pytest.mark.parametrize("name", RACES)
def test_two_calls_at_once_end_as_in_one_of_their_orders(three, tmp_path, soak, name):
    allowed = outcomes(0, tmp_path, tmp_path, RACES[name])
    for outcome in on_followers(three, name, 200 if soak else 4, RACES[name]):
        assert outcome in allowed


RENAME = """
import errno, os
try:
    os.rename("job", "claimed")
    print("ok")
except OSError as error:
    print(errno.errorcode[error.errno])
"""


def test_rename_loses_to_the_same_rename_between_its_lookups(workspace, tmp_path_factory):
    """The kernel finds one inode under both names, and would return success without asking."""
    hold = tmp_path_factory.mktemp("lookup") / "hold"
    holding = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_lookup')}", f"HOLD={hold}"]
    cluster = Cluster(workspace, 3, ["--fuse-uring=off"], prefixes=[(), (), holding]).start()
    winner, _, loser = cluster.nodes
    python(winner, "open('job', 'w').write('work')")
    cluster.wait_equal()
    hold.touch()
    late = start(loser, RENAME)
    try:
        until("the source's lookup is held back", hold.read_text)
        assert python(winner, RENAME) == "ok"
    finally:
        hold.unlink()
    assert finish(late) == "ENOENT"


@pytest.mark.soak(unless=["database-False", "emptied-True"])
@pytest.mark.parametrize("replaces", [False, True])
@pytest.mark.parametrize("change", ["pass", "open('job', 'w').close()"], ids=["database", "emptied"])
def test_rename_of_a_cached_name_loses_to_the_same_rename(workspace, tmp_path_factory, change, replaces):
    """The kernel keeps a database's name, and asks only about the target. The winner overtakes that request."""
    hold = tmp_path_factory.mktemp("lookup") / "1"  # FUSE_LOOKUP
    holding = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={hold.parent}"]
    cluster = Cluster(workspace, 2, ["--fuse-uring=off"], prefixes=[(), holding]).start()
    winner, loser = cluster.nodes
    if "this kernel does not expire" in loser.log_text():
        pytest.skip("this kernel expires a name without waiting for the rename")
    sql(winner, "job", "CREATE TABLE t(a)", busy_ms=10000)
    if replaces:
        winner.path("claimed").write_text("replaced")
    cluster.wait_equal()
    loser.path("job").stat()
    hold.touch()
    with ThreadPoolExecutor() as pool:
        late = pool.submit(loser.path("job").rename, loser.path("claimed"))
        try:
            until("the target's lookup is held back", hold.read_text)
            assert python(winner, change + RENAME) == "ok"
        finally:
            hold.unlink()
    assert isinstance(late.exception(), FileNotFoundError)
    assert loser.path("claimed").read_bytes() == winner.path("claimed").read_bytes()


def test_rename_succeeds_after_both_cached_names_became_directories(three):
    changer, renamer = three.nodes[:2]
    names = "retyped-source", "retyped-target"
    for name in names:
        sql(changer, name, "CREATE TABLE t(a)", busy_ms=10000)
    three.wait_equal()
    for name in names:
        renamer.path(name).stat()
    for name in names:
        changer.path(name).unlink()
        changer.path(name).mkdir()
    three.wait_equal()
    source, target = map(renamer.path, names)
    assert source.rename(target).is_dir() and not source.exists()


def test_thread_opens_a_file_under_its_new_name(three):
    script = """
import os
for old, new in ("first", "second"), ("second", "third"):
    os.stat(old)
    print("seen")
    input()
    print(open(new).read())
"""
    mover, reader = three.followers()
    python(mover, "open('first', 'w').write('content'); open('third', 'w').write('replaced')")
    python(reader, "open('third').close()")
    process = start(reader, script)
    for old, new in ("first", "second"), ("second", "third"):
        assert process.stdout.readline() == "seen\n"
        python(mover, f"import os; os.rename({old!r}, {new!r})")
        print(file=process.stdin, flush=True)
        assert process.stdout.readline() == "content\n"


def test_two_attributes_at_once_stay_within_the_limit(three):
    for outcome in on_followers(three, "room", 5, (FILES, LARGE.format("x"), LARGE.format("y"))):
        assert sorted(result for result, _ in json.loads(outcome)) == ["ENOSPC", "ok"]


def test_attributes_are_the_same_after_the_log_is_replayed(workspace):
    """Judged against the later list, the refused replacement would succeed, and the creation fail."""
    cluster = Cluster(workspace, 1, options=["--xattrs"]).start()
    node = cluster.nodes[0]
    script = """
import errno, os
open("f", "w").write("content")
os.mkdir("d")
os.rename("d", "first")
try:
    os.setxattr("f", "user.x", b"refused", os.XATTR_REPLACE)
except OSError as error:
    assert error.errno == errno.ENODATA
os.setxattr("f", "user.x", b"created", os.XATTR_CREATE)
open("first/etilqs_local", "w").close()
os.rename("first", "second")  # writes a manifest that knows the attribute, for an earlier index
"""
    python(node, script)
    node.kill9()
    node.start()
    shown = "import os; print(os.listxattr('f'), os.getxattr('f', 'user.x'))"
    assert python(node, shown) == "['user.x'] b'created'"


def test_removed_file_takes_a_mode_from_its_holder(three):
    script = """
import os
fd = os.open("removed", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
os.unlink("removed")
os.fchmod(fd, 0o600)
print(oct(os.fstat(fd).st_mode & 0o777))
os.close(fd)
"""
    assert python(three.nodes[1], script) == "0o600"


def test_new_file_is_on_all_nodes_when_open_returns(three):
    script = "import os, sys; os.open('opened', os.O_RDWR | os.O_CREAT); print(os.path.exists(sys.argv[1]))"
    assert python(three.nodes[1], script, str(three.nodes[2].path("opened"))) == "True"


def test_mode_set_through_a_descriptor_follows_an_earlier_chmod_elsewhere(three):
    script = """
import os, sys
fd = os.open("mode", os.O_RDWR | os.O_CREAT, 0o600)
for _ in range(30):
    os.chmod(sys.argv[1], 0o640)
    os.fchmod(fd, 0o600)
    assert os.stat(sys.argv[1]).st_mode & 0o777 == 0o600
"""
    python(three.followers()[0], script, str(three.leader().path("mode")))


def test_directory_that_another_node_removed_is_empty_for_its_holder(three):
    script = """
import errno, os, sys
os.mkdir("left")
os.chdir("left")
os.rmdir(sys.argv[1])
os.mkdir(sys.argv[1])
try:
    open("f", "w")
except OSError as error:
    print(errno.errorcode[error.errno], os.listdir("."), os.stat(".").st_nlink)
"""
    assert python(three.nodes[1], script, str(three.nodes[2].path("left"))) == "ENOENT [] 0"


def test_local_file_replaces_a_replicated_file_with_a_local_name(three):
    script = """
import os
open("shared", "w").write("old")
os.rename("shared", "etilqs_shared")
open("etilqs_new", "w").write("new")
os.rename("etilqs_new", "etilqs_shared")
"""
    python(three.nodes[1], script)
    assert [run(["cat", node.path("etilqs_shared")]).out for node in three.nodes] == ["new"] * 3


PUBLISHER = """
import os, sys
os.makedirs(os.path.dirname(sys.argv[1]), exist_ok=True)
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT | os.O_EXCL)
os.write(fd, b"new")
os.rename(sys.argv[2], sys.argv[3])
print("renamed")
input()
os._exit(0)
"""


def test_rename_commits_the_writes_before_it(workspace):
    cluster = Cluster(workspace).start()
    writer, other = cluster.followers()
    python(writer, "open('config', 'w').write('old')")
    moves = [("./config.tmp", "config.tmp", "config"), ("staged/in/f", "staged", "published")]
    publishers = [start(writer, PUBLISHER, *move) for move in moves]
    assert [publisher.stdout.readline() for publisher in publishers] == ["renamed\n"] * 2
    writer.kill9()
    for publisher in publishers:
        finish(publisher)
    assert [run(["cat", other.path(name)]).out for name in ("config", "published/in/f")] == ["new"] * 2


def test_log_command_follows_refused_entries(workspace):
    cluster = Cluster(workspace, options=["--xattrs"]).start()
    on_followers(cluster, "log", 6, RACES["rename_unlink"])
    node = cluster.leader()
    names = run(["find", "log", "-type", "f"], cwd=node.mnt).out.split()
    node.stop()
    result = run([PROGRAM, "log", "--data", node.data, "--json"])
    assert result.code == 0, result
    lines = [json.loads(line) for line in result.out.splitlines()]
    assert sorted(line["name"] for line in lines if line["kind"] == "database") == sorted(names)
