"""scripts/torture can fail, and leaves nothing behind. scripts/test runs the torture itself as a suite of its own."""

import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from harness import PROGRAM, TOP, mounts_under, namespaces_under, run, until
from preloads import preloaded
from sampling import seed_for

TORTURE = TOP / "scripts" / "torture"
WRITERS = ("sql", "files", "names", "copies", "tenants", "counters")
ONE_COMMIT = """
import content, counters, pathlib, sys
counters.Counters.prepare(pathlib.Path(sys.argv[1]))
connection = content.connect(sys.argv[1] + "/wal.db")
content.apply(connection, "c1-1")
connection.execute("UPDATE counters SET count = count + 1")
"""


@pytest.mark.limit(400)
@pytest.mark.parametrize(
    "plant, verb", [("lost-acknowledged", "lost"), pytest.param("seen-refused", "shows", marks=pytest.mark.soak)]
)
def test_planted_fault_is_found_in_every_workload(workspace, plant, verb, soak):
    writers = WRITERS if soak else WRITERS[:2]
    options = ["--nodes", "1", "--seconds", "0", "--nemesis", "none", "--workload", ",".join(writers), "--plant", plant]
    options += ["--seed", seed_for(soak)]
    result = run([TORTURE, *options], 380, env={"DQLITEFS": PROGRAM, "DQLITEFS_TMP": str(workspace.base)})
    assert result.code == 1 and result.out.endswith("0 passed, 1 failed\n"), result
    for workload in writers:
        assert re.search(rf"^FINDING {workload}: \S+ {verb} ", result.out, re.M), result
    assert not list(workspace.base.iterdir())


@pytest.mark.soak
@pytest.mark.limit(400)
def test_stale_reads_are_found(workspace):
    options = ["--seconds", "30", "--nemesis", "none", "--workload", "sql,shared", "--plant", "stale-reads"]
    result = run([TORTURE, *options], 380, env={"DQLITEFS": PROGRAM, "DQLITEFS_TMP": str(workspace.base)})
    assert result.code == 1 and re.search(r"^FINDING stale: a reader of ", result.out, re.M), result


@pytest.mark.soak
@pytest.mark.limit(400)
def test_bystanders_find_the_commits_that_a_stale_cache_loses(workspace, tmp_path_factory, soak):
    """With these faults, a drop of cached pages beside a write can leave the previous page."""
    program = workspace.base / "planted"
    faults = f"FUSE_PLANTS=attributes-drop-pages,refill-unnoticed LD_PRELOAD={preloaded(tmp_path_factory, 'fuse_gate')}"
    mount = f'exec env {faults} {PROGRAM} "$@" --fuse-uring=off'
    program.write_text(f'#!/bin/sh\n[ "$1" != mount ] || {mount}\nexec {PROGRAM} "$@"\n')
    program.chmod(0o755)
    options = ["--seconds", "150", "--nemesis", "none", "--workload", "counters,bystanders", "--seed", seed_for(soak)]
    env = {"DQLITEFS": program, "DQLITEFS_TMP": workspace.base, "DQLITEFS_LOGS": workspace.base}
    result = run([TORTURE, *options], 380, env=env)
    assert result.code == 1, result
    assert re.search(r"^FINDING .*(its counters are|its own commit|malformed|\.db lost )", result.out, re.M), result


@pytest.mark.soak(unless=["SIGKILL"])
@pytest.mark.limit(400)
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT], ids=["SIGKILL", "SIGINT"])
def test_interrupted_run_leaves_nothing(workspace, number, soak):
    options = ["--nodes", "2", "--seconds", "300", "--nemesis", "stop,partition", "--workload", "sql,maintenance"]
    process = subprocess.Popen(
        [TORTURE, *options, "--seed", str(seed_for(soak))],
        env=dict(os.environ, DQLITEFS=PROGRAM, DQLITEFS_TMP=str(workspace.base)),
        stdout=subprocess.PIPE,
        text=True,
    )
    workspace.children.append(process)
    assert any(" stop: " in line for line in process.stdout), "no node was stopped"
    assert len(namespaces_under(workspace.base)) == 3 and len(mounts_under(workspace.base)) == 2
    process.send_signal(number)
    assert process.wait(120) in (-number, 128 + number)

    def left():
        return [*namespaces_under(workspace.base), *workspace.strays(), *workspace.base.iterdir()]

    until("nothing is left", lambda: not left(), 120)
    assert not mounts_under(workspace.base)


@pytest.mark.parametrize(
    "options, why",
    [
        (["--nemesis", "flood"], "'flood' is not one of kill"),
        (["--nodes", "2", "--nemesis", "wipe"], "needs --nodes 3"),
        (["--workload", "maintenance"], "a workload that writes"),
        (["--workload", "bystanders"], "a workload that writes"),
        (["--workload", "sql,bystanders"], "needs the workload counters"),
        (["--setup", "--workload", "posix"], "posix writes on every node"),
    ],
)
def test_run_that_would_prove_nothing_is_refused(options, why):
    result = run([TORTURE, *options], 60, env={"DQLITEFS": PROGRAM})
    assert result.code == 2 and why in result.err, result


def survey(root):
    return run([sys.executable, "-B", TOP / "tests" / "torture" / "content.py", root])


def put(root, name, data):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_bytes(data)
    return root


@pytest.fixture
def image(tmp_path):
    """A database like those of tests/posix."""
    with closing(sqlite3.connect(tmp_path / "image")) as connection:
        connection.executescript("PRAGMA page_size=1024; PRAGMA user_version=1")
    return (tmp_path / "image").read_bytes()


def test_survey_compares_what_posix_calls_write_under_the_name_of_a_database(tmp_path, image):
    contents = [b"ab", b"ac", b"SQ\0", b"a" + image[1:], b"a" + image[1:-1] + b"b"]
    for i, data in enumerate(contents):
        put(tmp_path / "tree", f"posix/{i}/c.db", data)
    result = survey(tmp_path / "tree")
    assert result.code == 0, result
    found = [json.loads(result.out)[f"posix/{i}/c.db"] for i in range(len(contents))]
    assert {entry["kind"] for entry in found} == {"file"}
    assert len({entry["problem"] for entry in found}) == len(contents)


def test_survey_finds_a_lost_update_that_passes_the_integrity_check(tmp_path):
    def problem():
        result = survey(tmp_path)
        assert result.code == 0, result
        return json.loads(result.out)["counters/wal.db"]["problem"]

    result = run([sys.executable, "-B", "-c", ONE_COMMIT, tmp_path / "counters"], cwd=TOP / "tests" / "torture")
    assert result.code == 0, result
    assert problem() is None
    with closing(sqlite3.connect(tmp_path / "counters/wal.db")) as connection:
        connection.executescript("UPDATE counters SET count = 0 WHERE number = 7")
    assert problem() == "its counters are 0 to 1 after 1 commits"


def test_survey_finds_a_damaged_database_wherever_it_is(tmp_path, image):
    damaged = [bytes(16) + image[16:], b"\0" + image[1:], image[:100] + bytes(924), image[:100], bytes(1024)]
    cases = [*(("posix/c.db", data) for data in damaged), ("sql/c.db", b"ab"), ("sql/c.db", b"a" + image[1:])]
    for i, (name, data) in enumerate(cases):
        result = survey(put(tmp_path / str(i), name, data))
        assert result.code == 1 and re.search("not a database|malformed", result.err), (i, result)
