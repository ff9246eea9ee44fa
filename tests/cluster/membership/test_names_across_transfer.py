"""Names across a snapshot transfer: listings stay whole, and files follow their IDs instead of their paths."""

import os
import shutil
import subprocess

import pytest

from fetching import PAGE, Fetches, mark, outgrow
from harness import PYTHON, Cluster, sql, until
from preloads import preloaded
from same_files import files_below
from transfers import away, restart_with_transfer, wait_serving

# It lists, or looks up the given files, without a pause until its input ends.
LISTER = """
import os, select, sys
directory, counts = os.open(".", os.O_RDONLY), set()
print(flush=True)
while not select.select([sys.stdin], [], [], 0)[0]:
    if sys.argv[1:]:
        counts.add(sum(os.stat(name).st_size for name in sys.argv[1:]))
    else:
        counts.add(len(os.listdir(directory)))
print(*sorted(counts))
"""
# It holds files open until its input ends, and then appends their first bytes to them.
HOLDER = """
import os, sys
fds = [os.open(name, os.O_RDWR | os.O_APPEND) for name in sys.argv[1:]]
print(flush=True)
sys.stdin.read()
for fd in fds:
    os.write(fd, os.pread(fd, 8, 0))
    os.close(fd)
"""
# As `mv` out of the mount, with a pause before the removals.
MOVER = """
import errno, pathlib, sys
for name in sys.argv[1:]:
    pathlib.Path(name).read_bytes()
print(flush=True)
sys.stdin.read()
for name in sys.argv[1:]:
    try:
        pathlib.Path(name).unlink()
    except OSError as error:
        print(name, errno.errorcode[error.errno])
"""


@pytest.fixture
def trio(workspace):
    return Cluster(workspace, options=["--log-size", "4M"]).start()


def child(script, directory, *words):
    """It has printed its first line, and goes on when its input ends."""
    command = [PYTHON, "-c", script, *words]
    process = subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    process.stdout.readline()
    return process


def test_listings_and_lookups_find_every_file_throughout(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    leader.path("d").mkdir()
    names = [f"{number:0200}" for number in range(200)]  # so long that a listing takes several reads
    for name in names:
        leader.path(f"d/{name}").write_text("x")
    trio.wait_equal()
    listers = [child(LISTER, node.path("d"), *words) for words in ([], [], names)]
    with away(node, leader) as seen:
        pass
    wait_serving(node, seen)
    assert [lister.communicate(timeout=60)[0] for lister in listers] == ["200\n"] * 3


def test_renamed_files_are_not_fetched_again_and_stay_open(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    top, pages = leader.path("top"), 256
    (top / "old").mkdir(parents=True)
    # Two files exchange their names, and one gets that of a directory.
    new_names = {"old/open": "new/open", "old/closed": "new/closed", "a": "b", "b": "a", "c": "old"}
    held = ["old/open", "a", "c"]
    content = {name: os.urandom(pages * PAGE) for name in new_names}
    for name, data in content.items():
        (top / name).write_bytes(data)
    trio.wait_equal()
    holder = child(HOLDER, node.path("top"), *held)
    with away(node, leader) as seen:
        for old, new in [("old", "new"), ("a", "spare"), ("b", "a"), ("spare", "b"), ("c", "old")]:
            (top / old).rename(top / new)
        with open(top / "new/open", "r+b") as file:
            file.write(b"changed!")
        content["old/open"] = b"changed!" + content["old/open"][8:]
    wait_serving(node, seen)
    holder.communicate(timeout=60)
    assert seen.done()[-1][1] < leader.path("pushed.db").stat().st_size // PAGE + pages // 2
    assert holder.returncode == 0
    expected = {new_names[name]: data + (data[:8] if name in held else b"") for name, data in content.items()}
    for view in (top, node.path("top"), node.data / "top"):
        assert files_below(view) == expected


def test_file_that_changed_since_it_was_copied_is_not_removed(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    leader.path("d").mkdir()
    for name in ("d/changed", "d/same"):
        leader.path(name).write_text("copied")
    trio.wait_equal()
    mover = child(MOVER, node.path("d"), "changed", "same")
    with away(node, leader) as seen:
        leader.path("d/changed").write_text("later")
    wait_serving(node, seen)
    assert mover.communicate(timeout=60)[0] == "changed EBUSY\n"
    assert files_below(leader.path("d")) == {"changed": b"later"}


def test_copied_file_that_is_newer_than_the_snapshot_is_not_removed(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    both = f"ATTACH '{leader.path('second.db')}' AS two; BEGIN; CREATE TABLE %s(x); CREATE TABLE two.%s(x); COMMIT"
    sql(leader, "first.db", both % ("a", "a"), busy_ms=20000)
    leader.path("d").mkdir()
    trio.wait_equal()
    node.options += ["--scrub-period=never"]  # the scrub would repair the removed file without a transfer
    restart_with_transfer(node)  # the next one gets the same snapshot
    for name in ("d/changed", "d/same"):
        leader.path(name).write_text("copied")
    trio.wait_equal()
    mover = child(MOVER, node.path("d"), "changed", "same")
    leader.path("d/changed").write_text("later")
    seen = Fetches(node)
    (node.data / "first.db").unlink()  # a transaction over both databases then needs a transfer
    sql(leader, "first.db", both % ("b", "b"), busy_ms=20000)
    wait_serving(node, seen)
    assert mover.communicate(timeout=60)[0] == "changed EBUSY\n"
    assert files_below(leader.path("d")) == {"changed": b"later"}


@pytest.mark.parametrize("crash", ["before", "during"])
def test_local_files_follow_their_directory_through_a_crash(trio, crash):
    leader, node = trio.wait_leader(), trio.followers()[0]
    here, there = node.path("top"), leader.path("top")
    for name in ("remade", "old-removed"):
        (here / name).mkdir(parents=True)
    node.stop()  # its last snapshot has these directories
    node.start()
    until("it serves", lambda: node.status()["state"] == "serving")
    (there / "remade").rmdir()
    for name in ("remade", "old-removed", "new-removed", "moves", "moves/inner"):
        (there / name).mkdir(exist_ok=True)
        trio.wait_caught_up()
        (here / name / "etilqs_a").write_text(name)
    node.kill9()
    if crash == "during":
        mark(node).touch()
    for name in ("old-removed", "new-removed"):
        shutil.rmtree(there / name)
        (there / name).mkdir()
    (there / "moves/inner").rename(there / "outer")
    (there / "moves").rename(there / "outer/moved")
    outgrow(leader, "pushed.db")
    seen = Fetches(node)
    node.start()
    wait_serving(node, seen)
    expected = {"remade/etilqs_a": b"remade", "outer/etilqs_a": b"moves/inner", "outer/moved/etilqs_a": b"moves"}
    assert files_below(here) == expected
    # Earlier releases look for them by path.
    assert os.listdir(node.data / ".dqlitefs/local") == ["top"]
    assert files_below(node.data / ".dqlitefs/local/top") == expected


@pytest.mark.parametrize("crash", ["before", "during"])
def test_local_files_of_an_unknown_directory_are_kept(trio, crash):
    leader, node = trio.wait_leader(), trio.followers()[0]
    here, there = node.path("top"), leader.path("top")
    trees, label = node.data / ".dqlitefs/local/top", "user.dqlitefs.directory"
    known, doubtful = ["old-moves", "old-removed"], ["remade", "mislabelled", "new-moves"]
    for name in [*known, "remade", "mislabelled"]:
        (here / name).mkdir(parents=True)
    node.stop()  # its last snapshot has these directories
    node.start()
    until("it serves", lambda: node.status()["state"] == "serving")
    (here / "remade").rmdir()
    for name in known + doubtful:
        (here / name).mkdir(exist_ok=True)
        (here / name / "etilqs_a").write_text(name)
    node.kill9()
    for tree in (trees, *trees.iterdir()):  # as an earlier release leaves them
        os.removexattr(tree, label)
    if crash == "during":
        mark(node).touch()
    else:
        os.setxattr(trees / "mislabelled", label, (1).to_bytes(8, "little"))
    (there / "old-removed").rmdir()
    (there / "new-moves").rename(there / "elsewhere")
    (there / "old-moves").rename(there / "new-moves")
    # In the same term, the node could learn that its log is committed, and replay the names before the transfer.
    (successor,) = set(trio.nodes) - {leader, node}
    trio.have_lead(successor)
    outgrow(successor, "pushed.db")
    seen = Fetches(node)
    node.start()
    wait_serving(node, seen)
    assert [(here / name / "etilqs_a").read_text() for name in doubtful[:2]] == doubtful[:2]
    saved = {path.read_text(): path.name for path in node.data.glob(".dqlitefs/saved/*")}
    assert set(saved) == set(doubtful if crash == "before" else known + doubtful)
    assert f"name=top/new-moves/etilqs_a saved=.dqlitefs/saved/{saved['new-moves']}" in seen.text()
    assert crash == "during" or (here / "new-moves/etilqs_a").read_text() == "old-moves"


@pytest.mark.parametrize("is_open", [pytest.param(False, marks=pytest.mark.soak), True])
def test_last_step_without_space_is_repeated(trio, tmp_path_factory, is_open):
    leader, node = trio.wait_leader(), trio.followers()[0]
    node.stop()
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'late_quota')}"]
    node.start()
    leader.path("old").mkdir()
    leader.path("old/file").write_text("previous")
    trio.wait_equal()
    node.path("old/etilqs_a").write_text("local")
    (node.data / "left.db-wal").touch()
    holder = child(HOLDER, node.path("old"), *["file"] * is_open)
    with away(node, leader) as seen:
        leader.path("old").rename(leader.path("new"))
        leader.path("new/file").write_text("changed!")
    until("the transfer ends", lambda: seen.done() or not node.running, 120)
    assert node.running
    wait_serving(node, seen)
    holder.communicate(timeout=60)
    assert seen.text().count("the quota refuses") == 2
    assert files_below(node.path("new")) == {"etilqs_a": b"local", "file": b"changed!" * (1 + is_open)}
