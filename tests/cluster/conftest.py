"""Fixtures and time limits; what a failing test's nodes had to say.

    pytest tests/cluster[/SUBJECT] [--soak] [--share I/N]

--soak (or DQLITEFS_SOAK=1) adds the tests marked `soak`, and makes others longer. The marker goes on a test or on
a `pytest.param`. `soak(unless=["wal-kill9"])` marks all variants of a test but those with these IDs.
--share leaves the I-th of N shares of the tests, in their order: scripts/test runs those of a long
file side by side.

Any node writes, as by default. The marker `leader_only` gives one test a `cluster` or `shared_cluster` whose followers
refuse writes.
"""

import faulthandler
import gc
import os
import random
import re
import signal
import sys
import threading
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE / "support"))
# A helper's failed assertion shows its values. Those of the harness have messages of their own.
pytest.register_assert_rewrite(*{file.stem for file in HERE.glob("support/*.py")} - {"harness"})
# To compile the test files takes longer than to run many of them. Keep the result, outside the sources.
sys.pycache_prefix, sys.dont_write_bytecode = str(HERE.parents[1] / "build" / "pycache"), False
import harness  # noqa: E402
import requirements  # noqa: E402
from preloads import preloaded  # noqa: E402
from reuse import Reused  # noqa: E402

LIMIT = 120  # seconds, for the test itself; another has `@pytest.mark.limit(seconds)`
CROWDED = 2  # a test may take so many times its limit, since other suites run beside it


def pytest_addoption(parser):
    parser.addoption("--soak", action="store_true", help="longer runs, and the tests marked soak")
    parser.addoption("--share", default="1/1", help="I/N: the I-th of N shares of the tests")


def soaking(config):
    return config.getoption("--soak") or os.environ.get("DQLITEFS_SOAK") == "1"


def pytest_configure(config):
    # What a shell runs in the background ignores these, and so would every program that a test starts.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)
    config.addinivalue_line("markers", "soak(unless=[]): runs with --soak only, except for the variants named")
    config.addinivalue_line("markers", "leader_only: its cluster is mounted with --follow-writer=off")
    config.addinivalue_line("markers", "limit(seconds): the time limit of this test")


@pytest.hookimpl(hookwrapper=True)
def pytest_collection():
    """Modules and tests stay until the end, so the garbage collector need not search them."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


def share_of(items, share):
    number, count = map(int, share.split("/"))
    assert 1 <= number <= count, f"--share {share}"
    return items[len(items) * (number - 1) // count : len(items) * number // count]


@pytest.hookimpl(hookwrapper=True)
def pytest_pycollect_makeitem(obj):
    """Takes the marker `soak` off the variants that its `unless` names. An unknown ID is an error."""
    items = (yield).get_result()
    for marker in getattr(obj, "pytestmark", []) if items else []:
        if marker.name == "soak" and marker.kwargs:
            variants = {item.callspec.id: item for item in items}
            for name in marker.kwargs["unless"]:
                assert name in variants, f"{obj.__name__} has no variant {name}, only {list(variants)}"
                variants[name].own_markers.remove(marker)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    # asked for by an option, so not missing without it
    if not soaking(config):
        named = {word.partition("::")[2] for word in config.args}
        longer = [item for item in items if item.get_closest_marker("soak") and item.name not in named]
        if longer:
            config.hook.pytest_deselected(items=longer)
            items[:] = [item for item in items if item not in longer]
    mine = share_of(items, config.getoption("--share"))
    config.hook.pytest_deselected(items=[item for item in items if item not in mine])
    items[:] = mine
    if not config.option.collectonly and (reason := requirements.unmet()):
        pytest.exit(f"the cluster tests cannot run here: {reason}", returncode=1)


class limited:
    """Ends what it encloses with an exception, so that it still cleans up. Should that hang
    too, the whole run ends, and its daemons with it."""

    def __init__(self, seconds, what):
        self.seconds = seconds
        self.what = what

    def late(self, *_):
        raise harness.Hang(f"{self.what}: over its limit of {self.seconds} s")

    @staticmethod
    def abort():
        """No signal that is handled ends a call that waits for a stale node."""
        for workspace in list(harness.workspaces):
            workspace.abort_connections()

    def __enter__(self):
        self.aborter = threading.Timer(self.seconds + 20, self.abort)
        self.aborter.daemon = True
        self.aborter.start()
        self.former = signal.signal(signal.SIGALRM, self.late)
        signal.alarm(self.seconds)
        faulthandler.dump_traceback_later(self.seconds + 90, exit=True)

    def __exit__(self, *_):
        faulthandler.cancel_dump_traceback_later()
        self.aborter.cancel()
        signal.alarm(0)
        signal.signal(signal.SIGALRM, self.former)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_setup(item):
    if not soaking(item.config):
        random.seed(item.name)
    with limited(90 * CROWDED, f"setup of {item.name}"):
        yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item):
    if item.get_closest_marker("leader_only"):  # a file's own fixture may know nothing of it
        cluster = item.funcargs.get("cluster") or item.funcargs["shared_cluster"]
        assert all(harness.LEADER_ONLY in node.options for node in cluster.nodes), "leader_only had no effect"
    marker = item.get_closest_marker("limit")
    seconds = marker.args[0] if marker else LIMIT
    with limited(seconds * (20 if soaking(item.config) else CROWDED), item.name):
        yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item):
    with limited(60 * CROWDED, f"teardown of {item.name}"):
        yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed:
        for workspace in harness.workspaces:
            for name, tail in workspace.log_tails():
                report.sections.append((f"log of {name}", tail))


@pytest.fixture
def soak(request):
    return soaking(request.config)


@pytest.fixture
def workspace():
    with harness.Workspace() as workspace:
        yield workspace


@pytest.fixture(scope="module")
def reused_node():
    reused = Reused(lambda workspace: harness.Node(workspace, "shared").start())
    yield reused
    reused.close()


@pytest.fixture(scope="module")
def reused_cluster():
    reused = Reused(lambda workspace: harness.Cluster(workspace, prefix="shared").start())
    yield reused
    reused.close()


@pytest.fixture(scope="module")
def reused_leader_only_cluster():
    reused = Reused(lambda workspace: harness.Cluster(workspace, 3, [harness.LEADER_ONLY], prefix="shared").start())
    yield reused
    reused.close()


def is_leader_only(request):
    return request.node.get_closest_marker("leader_only") is not None


@pytest.fixture
def shared_node(reused_node):
    """A mount for tests that leave it as it was, but for their own database."""
    return reused_node.get().wait_settled()


@pytest.fixture
def shared_cluster(request, reused_cluster, reused_leader_only_cluster):
    """Three nodes for tests that leave them running, but for their own database."""
    cluster = (reused_leader_only_cluster if is_leader_only(request) else reused_cluster).get()
    cluster.wait_follows()
    return cluster


@pytest.fixture
def node(workspace):
    """A mount for this test alone."""
    return harness.Node(workspace, "n1").start().wait_settled()


@pytest.fixture
def cluster(request, workspace):
    """Three nodes for this test alone."""
    return harness.Cluster(workspace, options=[harness.LEADER_ONLY] if is_leader_only(request) else []).start()


@pytest.fixture
def db(request):
    """A database name that no other test uses."""
    name = re.sub(r"[^A-Za-z0-9]+", "_", request.node.name).strip("_")
    # the parameters are at its end
    return (name if len(name) <= 80 else f"{name[:40]}_{name[-39:]}") + ".db"


@pytest.fixture(scope="session")
def kill_at(tmp_path_factory):
    return preloaded(tmp_path_factory, "kill_at")


@pytest.fixture(scope="session")
def stepped_clock(tmp_path_factory):
    return preloaded(tmp_path_factory, "stepped_clock")


@pytest.fixture(scope="session")
def suspended_clock(tmp_path_factory):
    return preloaded(tmp_path_factory, "suspended_clock")


@pytest.fixture(scope="session")
def deaf_kernel(tmp_path_factory):
    return preloaded(tmp_path_factory, "deaf_kernel")
