"""Another node changes a name between the two lookups of a rename. The kernel must not decide that rename by itself."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from conftest import preloaded
from harness import Cluster, until


def start_pair(workspace, tmp_path_factory, reads="eventual", prefix=()):
    """Returns the cluster, and the directory that holds back its second daemon."""
    holds = tmp_path_factory.mktemp("holds")
    holding = [*prefix, "env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
    return Cluster(workspace, 2, ["--fuse-uring=off", f"--reads={reads}"], prefixes=[(), holding]).start(), holds


@contextmanager
def held(hold):
    hold.touch()
    try:
        yield hold.read_text
    finally:
        hold.unlink()


def look_up_from_colliding_threads(tid, directory):
    """Their IDs have the same low bits as `tid`."""
    distances = set()

    def look_up():
        distance = threading.get_native_id() - tid
        if distance % 128 == 0 and not os.access("missing", os.F_OK, dir_fd=directory):
            distances.add(distance)

    while len(distances) < 33 or all(distance % 1024 for distance in distances):
        thread = threading.Thread(target=look_up)
        thread.start()
        thread.join()


@pytest.mark.parametrize("target", ["claimed", "job"])
def test_rename_remembers_its_source_beside_other_threads(workspace, tmp_path_factory, target):
    cluster, holds = start_pair(workspace, tmp_path_factory)
    winner, loser = cluster.nodes
    winner.path("job").write_text("work")
    winner.path("other").mkdir()
    cluster.wait_equal()
    other = os.open(loser.path("other"), os.O_PATH)
    with ThreadPoolExecutor(1) as pool, held(holds / "found") as is_held:
        tid = pool.submit(threading.get_native_id).result()
        late = pool.submit(loser.path("job").rename, loser.path(target))
        until("the source's lookup is held back", is_held)
        look_up_from_colliding_threads(tid, other)
        os.close(other)
        winner.path("job").rename(winner.path("claimed"))
        if target == "job":
            winner.path("job").mkdir()
        cluster.wait_equal()
    if target == "job":
        assert late.result().is_dir()
    else:
        assert isinstance(late.exception(), FileNotFoundError)
