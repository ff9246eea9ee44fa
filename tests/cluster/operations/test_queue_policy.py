"""A FUSE queue may reply as SCHED_IDLE, and never stays so. See fusefs/libfuse/0009-*.patch."""

import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from harness import Node, over_io_uring, until
from preloads import preloaded

HOLD_S = 0.02  # for which one attempt keeps a processor


def start(workspace, tmp_path_factory, prefix=()):
    """A node that finds each move of a caller prompt, however slow the machine is."""
    if not over_io_uring():
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    if len(os.sched_getaffinity(0)) < 2:
        pytest.skip("a caller cannot move with one processor")
    prefix = [*prefix, "env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'still_raw_clock')}"]
    return Node(workspace, "n1", options=over_io_uring(), prefix=prefix).start()


def threads_of(node):
    found = {}
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker has just ended
            found[(task / "comm").read_text().strip()] = int(task.name)
    return found


def move_and_ask(node, processors):
    for processor in processors:
        os.sched_setaffinity(0, {processor})
        os.statvfs(node.mnt)


def in_real_time(work):
    """Does `work` in a thread that no ordinary thread can displace."""

    def run():
        try:
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        except PermissionError:
            pytest.skip("this machine forbids SCHED_FIFO")
        return work()

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(run).result()


def test_lowered_queue_thread_that_gets_no_processor_is_raised(workspace, tmp_path_factory):
    node = start(workspace, tmp_path_factory)
    processors = sorted(os.sched_getaffinity(0))[:2]
    queue = threads_of(node)[f"fuse-ring-{processors[1]}"]

    def switches():
        return re.findall(rb"ctxt_switches:\s(\d+)", Path(f"/proc/{queue}/status").read_bytes())

    def is_raised_without_running():
        move_and_ask(node, processors * 3)
        before, until_s = switches(), time.monotonic() + HOLD_S
        if os.sched_getscheduler(queue) != os.SCHED_IDLE:
            return False
        while os.sched_getscheduler(queue) == os.SCHED_IDLE and time.monotonic() < until_s:
            pass
        return os.sched_getscheduler(queue) == os.SCHED_OTHER and switches() == before

    until("another thread raises it", lambda: in_real_time(is_raised_without_running))


def test_queue_thread_that_could_not_return_is_never_lowered(workspace, tmp_path_factory):
    node = start(workspace, tmp_path_factory, ["prlimit", "--nice=0", "setpriv", "--bounding-set=-sys_nice"])
    processors = sorted(os.sched_getaffinity(0))[:2]
    in_real_time(lambda: move_and_ask(node, processors * 50))
    threads = threads_of(node)
    assert [os.sched_getscheduler(threads[f"fuse-ring-{number}"]) for number in processors] == [os.SCHED_OTHER] * 2


def test_policy_that_the_operator_gives_a_running_daemon_stays(workspace, tmp_path_factory):
    node = start(workspace, tmp_path_factory)
    processors = sorted(os.sched_getaffinity(0))[:2]
    queues = [threads_of(node)[f"fuse-ring-{number}"] for number in processors]
    for queue in queues:
        os.sched_setscheduler(queue, os.SCHED_BATCH, os.sched_param(0))
    in_real_time(lambda: move_and_ask(node, processors * 50))
    assert [os.sched_getscheduler(queue) for queue in queues] == [os.SCHED_BATCH] * 2
