"""The daemon does not take one thread's request for another's."""

from contextlib import contextmanager

from conftest import preloaded
from harness import Cluster, until
from test_cached_names import wait_cached
from test_lock_files import start
from test_own_name_change import call_during, make_files, start_caller
from test_preconditions import at_level_7

# The daemon tells threads apart by their ID modulo 64.
IN_THREAD = """
import os, threading
from concurrent.futures import ThreadPoolExecutor
while True:
    with ThreadPoolExecutor(1) as pool:
        if pool.submit(threading.get_native_id).result() % 64 != {} % 64:
            pool.submit(os.unlink, 'e').result()
            break
"""


@contextmanager
def holding(file):
    file.touch()
    try:
        yield file
    finally:
        file.unlink()


def test_removal_does_not_rely_on_the_unfinished_lookup_of_another_thread(workspace, tmp_path_factory, tmp_path):
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={tmp_path}"]
    options = ["--fuse-uring=off", "--name-cache=0"]
    cluster = at_level_7(Cluster(workspace, 3, options, prefixes=[prefix, (), ()]).start())
    here, there = make_files(cluster, "asked")
    (here / "e").symlink_to("s")
    (here / "s/g").write_text("other")
    caller = start_caller(cluster, "asked", "os.truncate('e/f', 0)")
    wait_cached(lambda: [(here / name).lstat() for name in ("e", "s/f", "s/g")])
    with holding(tmp_path / "expiry") as expiry, holding(tmp_path / "symlink") as answer:
        (there / "other").mkdir()
        until("the names are outdated", expiry.read_text)
        asker = start(cluster.nodes[0], "import os; os.unlink('asked/e/g')")  # its retry checks each name
        until("the lookup is held", answer.read_text)
        result = call_during((cluster, tmp_path / "applier", True), "asked", IN_THREAD.format(asker.pid), caller)
    asker.communicate(timeout=60)
    assert (result, (there / "s/f").read_text()) == ("ENOENT", "inner")
