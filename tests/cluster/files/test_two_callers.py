"""The daemon does not take one thread's request for another's."""

from contextlib import contextmanager

import pytest

from children import start
from harness import Cluster, until
from name_cache import wait_cached
from name_changes import call_during, make_files, start_caller
from preloads import preloaded
from sight import UNSEEN

# A thread whose ID has the same low bits as another one's.
IN_THREAD = """
import os, threading
from concurrent.futures import ThreadPoolExecutor
while True:
    with ThreadPoolExecutor(1) as pool:
        if pool.submit(threading.get_native_id).result() % 64 == {} % 64:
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


@pytest.mark.parametrize("unshare", [[], UNSEEN], ids=["seen", "unseen"])
def test_removal_ignores_the_unfinished_lookup_of_another_thread(workspace, tmp_path_factory, tmp_path, unshare):
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={tmp_path}", *unshare]
    options = ["--fuse-uring=off", "--name-cache=0", "--reads=fresh"]  # strict reads save the retry of mkdir
    cluster = Cluster(workspace, 3, options, prefixes=[prefix, (), ()]).start()
    here, there = make_files(cluster, "asked")
    (here / "e").symlink_to("s")
    caller = start_caller(cluster, "asked", "os.truncate('e/f', 0)")
    wait_cached(lambda: [(here / name).lstat() for name in ("e", "s/f")])
    with holding(tmp_path / "expiry") as expiry, holding(tmp_path / "symlink") as answer:
        (there / "other").mkdir()
        until("the names are outdated", expiry.read_text)
        # The second miss is cached, so mkdir gets ESTALE. Its retry checks each name.
        asker = start(cluster.nodes[0], "import os; os.path.exists('asked/e/g'); os.mkdir('asked/e/g')")
        until("the lookup is held", answer.read_text)
        result = call_during((cluster, tmp_path / "applier", True), "asked", IN_THREAD.format(asker.pid), caller)
    asker.communicate(timeout=60)
    assert (result, (there / "s/f").read_text()) == ("ENOENT", "inner")
