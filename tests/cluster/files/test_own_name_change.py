"""Calls beside a change of a name on their own node."""

import os

import pytest

from children import finish, start
from harness import Cluster, Workspace, until
from name_cache import wait_cached
from name_changes import FILES, call_during, inodes, make_files, on_both_transports, start_caller
from preloads import preloaded
from sight import UNSEEN

FUSE_UNLINK, FUSE_RENAME = 10, 12
APPEND = "f = os.open('d', os.O_WRONLY | os.O_APPEND); os.write(f, b'+'); os.fsync(f)"
EXCHANGE = "import ctypes; assert not ctypes.CDLL(None).renameat2(-100, b'n', -100, b'd', 2)"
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


VARIANTS = on_both_transports(["cached", "unseen", "uncached"])
# held_request.c sees only the requests that the daemon reads from /dev/fuse.
HOLDS_REQUEST = pytest.mark.parametrize("held", [each for each in VARIANTS if not each.marks], indirect=True)


@pytest.fixture(scope="module", params=VARIANTS)
def held(request, tmp_path_factory):
    """A cluster, the file that holds its first node's applier, and whether the kernel keeps names."""
    kind, transport = request.param
    holds = tmp_path_factory.mktemp("holds")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
    prefix += UNSEEN if kind == "unseen" else []
    caches = kind != "uncached"
    options = [*transport, "--name-cache=0" if caches else "--name-cache=off"]
    options += ["--reads=fresh"] if kind == "unseen" else []  # strict reads keep no name for such programs
    with Workspace() as workspace:
        cluster = Cluster(workspace, 3, options, prefixes=[prefix, (), ()]).start()
        yield cluster, holds / "applier", caches


@pytest.mark.soak(
    unless=[
        "cached-unlink",
        "cached-move",
        "cached-chmod",
        "cached-replace",
        "cached-read",
        "cached-exchange",
        "cached-directory",
        "cached-reopen",
        "unseen-unlink",
        "unseen-chmod",
        "unseen-read",
        "unseen-directory",
        "uncached-move",
        "uncached-replace",
        "uncached-exchange",
        "uncached-reopen",
    ]
)
@pytest.mark.parametrize("case", CASES)
def test_call_follows_a_change_that_another_node_shows(held, case):
    change, call, result, differences = CASES[case]
    cluster, _, caches = held
    here, there = make_files(cluster, case)
    caller = start_caller(cluster, case, call)
    if caches:
        wait_cached(lambda: inodes(here, FILES))
    assert call_during(held, case, change, caller) == result
    found = {str(path.relative_to(there)): path.read_text() for path in there.rglob("*") if path.is_file()}
    assert found == {name: text for name, text in (FILES | differences).items() if text}


MAKERS = {"mkdir": "'e'", "symlink": "'d', 'e'", "link": "'d', 'e'", "rename": "'fresh', 'e'"}


@pytest.mark.soak(
    unless=[
        "cached-mkdir-1",
        "cached-symlink-2",
        "cached-rename-1",
        "cached-rename-2",
        "unseen-mkdir-2",
        "unseen-symlink-1",
        "unseen-link-2",
        "uncached-link-1",
    ]
)
@pytest.mark.parametrize("misses", [1, 2])
@pytest.mark.parametrize("maker", MAKERS)
def test_new_name_is_found_once_another_node_shows_it(held, maker, misses):
    cluster, _, caches = held
    top = f"{maker}-{misses}"
    here, _ = make_files(cluster, top)
    caller = start_caller(cluster, top, "os.lstat('e')")
    if caches:
        wait_cached((here / "missing").exists)
    with open(here / "fresh", "w"):
        change = "os.path.exists('e'); " * misses + f"os.{maker}({MAKERS[maker]})"
        assert call_during(held, top, change, caller) == "ok"


def switch_during(held, scratch, opcode, call):
    """The link "current" passes from one directory to another when the call's first request has left. Returns both."""
    cluster, hold, caches = held
    tops = [make_files(cluster, f"{top}-{opcode}")[0] for top in ("blue", "green")]
    current, requests = scratch / "current", hold.with_name(str(opcode))
    current.symlink_to(tops[0])
    if caches:
        wait_cached(lambda: [inodes(top, FILES) for top in tops])
    requests.touch()
    try:
        caller = start(cluster.nodes[0], f"import os; os.chdir('{scratch}'); {call}")
        until("the request is held", requests.read_text)
        current.unlink()
        current.symlink_to(tops[1])
    finally:
        requests.unlink()
    finish(caller)
    return tops


@HOLDS_REQUEST
def test_unlink_succeeds_while_its_path_passes_to_another_directory(held, tmp_path):
    tops = switch_during(held, tmp_path, FUSE_UNLINK, "os.unlink('current/d')")
    assert sorted((top / "d").exists() for top in tops) == [False, True]


@HOLDS_REQUEST
def test_rename_of_a_directory_saves_the_retry_for_races_with_other_nodes(held, tmp_path):
    tops = switch_during(held, tmp_path, FUSE_RENAME, "os.rename('current/s', 'current/t')")
    assert [(top / "t").exists() for top in tops] == [True, False]


def test_rename_succeeds_after_its_source_has_become_a_directory(held):
    cluster, _, caches = held
    here, there = make_files(cluster, "retyped")
    script = "import os; os.chdir('retyped'); os.open('d', os.O_PATH); print(); input(); os.rename('d', 'e')"
    renamer = start(cluster.nodes[0], script)
    renamer.stdout.readline()
    (there / "d").unlink()
    (there / "d").mkdir()
    if caches:
        wait_cached((here / "missing").exists)
    finish(renamer)
    assert (there / "e").is_dir()


REPLACER = """
import os
new = f'busy/{os.getpid()}'
for i in range(28):
    with open(f'{new}.{i}', 'w') as f:
        f.write('new' * (i % 4))
    for _ in range(i % 7):
        os.stat(f'{new}.{i}')
    os.rename(f'{new}.{i}', 'busy/d')
"""
USERS = ("os.stat('busy/d')", "open('busy/d').read()", "open('busy/d', 'w').close()", "os.truncate('busy/d', 1)")


@pytest.mark.soak(unless=["cached", "unseen"])
def test_nobody_gets_an_error_beside_atomic_replacements(held):
    node = held[0].nodes[0]
    node.path("busy").mkdir()
    node.path("busy/d").write_text("old")
    users = [start(node, f"import os\nwhile not os.path.exists('done'): {call}") for call in USERS]
    results = [finish(child) for child in [start(node, REPLACER) for _ in range(2)]]
    node.path("done").mkdir()
    assert results + [finish(child) for child in users] == [""] * 6
    assert os.listdir(node.path("busy")) == ["d"]
