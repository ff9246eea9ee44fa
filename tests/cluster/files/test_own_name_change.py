"""Calls beside an unlink or rename on their own node."""

import os

import pytest
from conftest import preloaded
from freshness import fresh_nodes
from harness import Cluster, Workspace, read_proc, until
from test_cached_names import wait_cached
from test_lock_files import finish, start
from test_preconditions import at_level_7

UNSEEN = ["unshare", "--pid", "--fork", "--kill-child"]
APPEND = "f = os.open('d', os.O_WRONLY | os.O_APPEND); os.write(f, b'+'); os.fsync(f)"
EXCHANGE = "import ctypes; assert not ctypes.CDLL(None).renameat2(-100, b'n', -100, b'd', 2)"
FILES = {"d": "old", "n": "new", "s/f": "inner"}
# The change, the call, its result, and how the files differ afterwards.
CASES = {
    "unlink": ("os.unlink('d')", APPEND, "ENOENT", {"d": None}),
    "move": ("os.rename('d', 'e')", "os.truncate('d', 0)", "ENOENT", {"d": None, "e": "old"}),
    "chmod": ("os.rename('d', 's/e')", "os.chmod('d', 0)", "ENOENT", {"d": None, "s/e": "old"}),
    "replace": ("os.rename('n', 'd')", APPEND, "ok", {"n": None, "d": "new+"}),
    "read": ("os.rename('n', 'd')", "assert open('d').read() == 'new'", "ok", {"n": None, "d": "new"}),
    "exchange": (EXCHANGE, APPEND, "ok", {"n": "old", "d": "new+"}),
    "directory": ("os.rename('s', 't')", "os.unlink('s/f')", "ENOENT", {"s/f": None, "t/f": "inner"}),
    "reopen": ("os.rename('d', 'e')", "os.truncate(f'/proc/self/fd/{kept[0]}', 1)", "ok", {"d": None, "e": "o"}),
}
CALLER = """
import os, sys
os.chdir(sys.argv[1])
kept = [os.open(name, os.O_PATH) for name in ('d', 's/f')]
print()
input()
print()
try:
    {}
    print('ok')
except FileNotFoundError:
    print('ENOENT')
"""


@pytest.fixture(scope="module", params=["cached", "unseen", "uncached"])
def held(request, tmp_path_factory):
    """A cluster, the file that holds its first node's applier, and whether the kernel keeps names."""
    holds = tmp_path_factory.mktemp("holds")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
    prefix += UNSEEN if request.param == "unseen" else []
    caches = request.param != "uncached"
    options = ["--fuse-uring=off", "--name-cache=0" if caches else "--name-cache=off"]
    with Workspace() as workspace:
        cluster = at_level_7(Cluster(workspace, 3, options, prefixes=[prefix, (), ()]).start())
        yield cluster, holds / "applier", caches


def inodes(top):
    return {name: (top / name).stat().st_ino for name in FILES if (top / name).exists()}


def wait_blocked_or_ended(process):
    switches = [None]

    def rests():
        status = read_proc(process.pid, "status")
        switches.append(status.partition(b"voluntary")[2])
        return switches[-1] == switches[-2] and b"(running)" not in status

    until("the call waits", rests)


@pytest.mark.parametrize("case", CASES)
def test_call_follows_a_change_that_another_node_shows(held, case):
    change, call, result, differences = CASES[case]
    cluster, hold, caches = held
    node = cluster.nodes[0]
    here, there = node.path(case), cluster.nodes[1].path(case)
    fresh_nodes(cluster)
    (here / "s").mkdir(parents=True)
    node.path(f"{case}.other").mkdir()
    for name, text in FILES.items():
        (here / name).write_text(text)
    before = inodes(there)
    caller = start(node, CALLER.format(call), case)
    caller.stdout.readline()
    if caches:
        wait_cached(lambda: inodes(here))
    hold.touch()
    try:
        blocker = start(node, f"open('{case}.other/f', 'x')")
        until("the applier is held", hold.read_text)
        changer = start(node, f"import os; os.chdir('{case}'); {change}")
        until("another node shows the change", lambda: inodes(there) != before)
        print(file=caller.stdin, flush=True)
        caller.stdout.readline()
        wait_blocked_or_ended(caller)
    finally:
        hold.unlink()
    assert [finish(child) for child in (blocker, changer, caller)] == ["", "", result]
    found = {str(path.relative_to(there)): path.read_text() for path in there.rglob("*") if path.is_file()}
    assert found == {name: text for name, text in (FILES | differences).items() if text}


REPLACER = """
import os
new = f'busy/{os.getpid()}'
for i in range(60):
    with open(f'{new}.{i}', 'w') as f:
        f.write('new' * (i % 4))
    for _ in range(i % 7):
        os.stat(f'{new}.{i}')
    os.rename(f'{new}.{i}', 'busy/d')
"""
USERS = ("os.stat('busy/d')", "open('busy/d').read()", "open('busy/d', 'w').close()", "os.truncate('busy/d', 1)")


def test_nobody_gets_an_error_beside_atomic_replacements(held):
    node = held[0].nodes[0]
    node.path("busy").mkdir()
    node.path("busy/d").write_text("old")
    users = [start(node, f"import os\nwhile not os.path.exists('done'): {call}") for call in USERS]
    results = [finish(child) for child in [start(node, REPLACER) for _ in range(2)]]
    node.path("done").mkdir()
    assert results + [finish(child) for child in users] == [""] * 6
    assert os.listdir(node.path("busy")) == ["d"]
