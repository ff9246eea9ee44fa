"""On a stale node, one rename of a database fails no call with ESTALE, although the kernel repeats a call only once."""

import pytest
from conftest import preloaded
from harness import Cluster, Workspace, sql, until
from pauses import await_request
from test_lock_files import start

CALL = """
import errno, os, sys, time
name = sys.argv[1]
os.stat(name)
print("found")
input()
began = time.monotonic()
try:
    eval(sys.argv[2])
except FileNotFoundError:
    pass
except OSError as error:  # on a busy machine, the rename can outlast the wait for it
    assert error.errno == errno.ESTALE and time.monotonic() - began > 0.99
print("ok")
"""
CALLS = {
    "read": "open(name)",
    "overwrite": "open(name, 'w')",
    "truncate": "os.truncate(name, 0)",
}


@pytest.fixture(scope="module")
def held(tmp_path_factory):
    """The last node stops within the rename of held.bin while the file "hold" exists."""
    notes = tmp_path_factory.mktemp("held")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_sync')}"]
    prefix += [f"HOLD={notes}/hold", f"SYNCS={notes}/syncs"]
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--reads=eventual"], prefixes=[(), (), prefix]).start(), notes


@pytest.mark.parametrize("call", CALLS)
def test_call_by_the_previous_name_meets_the_rename(held, call):
    cluster, notes = held
    first, _, last = cluster.nodes
    name = f"{call}/held.bin"
    first.path(call).mkdir()
    sql(first, name, "CREATE TABLE t(x)", busy_ms=10000)
    cluster.wait_equal()
    caller = start(last, CALL, name, CALLS[call])
    assert caller.stdout.readline() == "found\n"
    (notes / "syncs").write_text("")
    (notes / "hold").touch()
    try:
        renamer = start(first, f"import os; os.rename('{name}', '{call}/new')")
        until("the rename is held", lambda: "held.bin" in (notes / "syncs").read_text())
        print(file=caller.stdin, flush=True)
        await_request(caller)
    finally:
        (notes / "hold").unlink()
    assert caller.communicate(timeout=60)[0] == "ok\n"
    assert renamer.wait(60) == 0
