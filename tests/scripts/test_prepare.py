"""The preparation of the real SQLite and of libfuse when the pinned source is not available."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from pins import LIBFUSE, LIBRAFT, SQLITE

TOP = Path(__file__).resolve().parents[2]
UPSTREAM = TOP / "build/third-party/sqlite/upstream"
needs_apt = pytest.mark.skipif(not shutil.which("apt-get"), reason="other versions come through apt")


@pytest.fixture
def tree(tmp_path, sources):
    """The scripts and patches, without the build directory from which they would copy SQLite."""
    for folder in ("scripts/third_party", "walrepl/sqlite", "fusefs/libfuse"):
        shutil.copytree(TOP / folder, tmp_path / "tree" / folder)
    (tmp_path / "tree/tests/unit").mkdir(parents=True)
    for file in ("scripts/setup", "tests/unit/test_sqlite_patch.c"):
        shutil.copy(TOP / file, tmp_path / "tree" / file)
    return tmp_path / "tree"


def prepare_sqlite(tree, *options):
    command = ["/usr/bin/python3", "-B", tree / "scripts/third_party/prepare_sqlite.py", tree / "build", *options]
    return subprocess.run(command, stderr=subprocess.PIPE, text=True)


def amalgamation():
    """The SQLite of this build under another version number."""
    version = f'"{(UPSTREAM / "VERSION").read_text().strip()}"'.encode()
    return {name: (UPSTREAM / name).read_bytes().replace(version, b'"3.99.0"') for name in ("sqlite3.c", "sqlite3.h")}


@needs_apt
def test_other_sqlite_is_used_if_the_patches_pass_their_tests(tree, sources):
    sources.publish("testing", SQLITE, "3.99.0", amalgamation())
    notice = f"not the pinned source of {SQLITE.version}; the patches pass their tests"
    result = prepare_sqlite(tree)
    assert result.returncode == 0 and "using SQLite 3.99.0 from Debian" in result.stderr and notice in result.stderr
    assert "PASSED" in (tree / "build/third-party/log/sqlite.log").read_text()
    assert (tree / "build/third-party/sqlite/sqlite3.h").read_bytes() != amalgamation()["sqlite3.h"]
    sources.asked()
    again = prepare_sqlite(tree)
    assert again.returncode == 0 and notice in again.stderr
    assert sources.asked() == []


@needs_apt
def test_other_sqlite_is_refused_if_the_patches_apply_and_their_tests_fail(tree, sources):
    content = amalgamation()
    # It compiles, and never enters WAL mode.
    content["sqlite3.c"] = content["sqlite3.c"].replace(b'"journal_mode"', b'"journal_modf"')
    sources.publish("testing", SQLITE, "3.99.0", content)
    result = prepare_sqlite(tree)
    assert result.returncode == 1 and "SQLite 3.99.0 cannot be used: testing the patches failed" in result.stderr
    assert not (tree / "build/third-party/sqlite").exists()


@pytest.mark.parametrize(
    "files, message",
    [
        (None, "does not exist"),
        ({"README": ""}, "holds neither sqlite3.c and sqlite3.h nor SQLite's source tree"),
        ({"sqlite3.c": "int a;\n", "sqlite3.h": '#define SQLITE_VERSION "3.8.0"\n'}, "applying walrepl/sqlite/0001"),
    ],
)
def test_unusable_sqlite_source_is_an_error_and_nothing_is_fetched_instead(tree, sources, files, message):
    for name, text in (files or {}).items():
        (tree / "my sqlite").mkdir(exist_ok=True)
        (tree / "my sqlite" / name).write_text(text)
    result = prepare_sqlite(tree, "--source=my sqlite")
    assert result.returncode == 1 and message in result.stderr
    assert sources.asked() == []


def run_setup(tree, *options):
    """As a user other than root, as far as the script can tell, so that it installs nothing."""
    (tree / "id").write_text("#!/bin/sh\necho 1000\n")
    (tree / "id").chmod(0o755)
    env = os.environ | {"PATH": f"{tree}:{os.environ['PATH']}"}
    command = [tree / "scripts/setup", "--deps-only", *options]
    return subprocess.run(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@needs_apt
def test_setup_falls_back_to_the_distributions_libfuse(tree, sources):
    assert subprocess.run(["pkg-config", "--exists", "fuse3"]).returncode == 0, "run scripts/setup --for-tests"
    shutil.copytree(UPSTREAM.parent, tree / "build/third-party/sqlite")
    (tree / "build/third-party/prefix").mkdir()
    shutil.copy(TOP / "build/third-party/prefix/libraft.state", tree / "build/third-party/prefix")
    sources.publish("testing", LIBFUSE, "3.19.0", {"lib/fuse_uring.c": b"/* rewritten */\n"})
    result = run_setup(tree)
    assert result.returncode == 0, result.stdout
    assert "libfuse 3.19.0 cannot be used: applying fusefs/libfuse/0001" in result.stdout
    assert "using the distribution's libfuse" in result.stdout
    sources.asked()
    assert "using the distribution's libfuse" in run_setup(tree).stdout
    assert sources.asked() == []
    insisting = run_setup(tree, "--libfuse=patched")
    assert insisting.returncode == 1 and "the patched libfuse is not available" in insisting.stdout


@needs_apt
def test_no_other_libraft_than_the_pinned_one_is_built(tree, sources):
    sources.publish("testing", LIBRAFT, "0.23.0", {"src/raft.c": b""})
    command = ["/usr/bin/python3", "-B", tree / "scripts/third_party/prepare_libraft.py", tree / "build"]
    result = subprocess.run(command, stderr=subprocess.PIPE, text=True)
    assert result.returncode == 1 and f"download {LIBRAFT.upstream_url} into" in result.stderr
    assert "libraft 0.23.0 cannot be used: dqlitefs needs version 0.22.1" in result.stderr


def test_setup_without_apt_lists_what_to_install(tree, tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    for program in ("bash", "dirname", "nproc", "mkdir", "flock", "sed", "cat", "cc", "make", "patch", "pkg-config"):
        (tmp_path / "bin" / program).symlink_to(shutil.which(program))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("PKG_CONFIG_LIBDIR", str(tmp_path))
    result = run_setup(tree)
    assert result.returncode == 1
    assert "Install the following and run scripts/setup again:\n  meson 1.0+ (in Debian: meson)\n" in result.stdout
    assert "liburing 2.3+ with headers" in result.stdout and "C compiler" not in result.stdout


@pytest.mark.parametrize(
    ("program", "script", "remedy"),
    [
        ("cc", 'exec {} -U__clang_major__ -U__GNUC__ -D__GNUC__=15 "$@"', "needs GCC 16 or newer, which 'cc' is not"),
        ("node", 'exec {} -e "process = {{versions: {{node: \'24.1\'}}, exit: process.exit}}; $2"', "need Node.js 26"),
    ],
    ids=["gcc-15", "node-24"],
)
def test_setup_refuses_an_older_tool_and_names_the_version(tree, tmp_path, monkeypatch, program, script, remedy):
    stand_in = tmp_path / "bin" / program
    stand_in.parent.mkdir()
    stand_in.write_text(f"#!/bin/sh\n{script.format(shutil.which(program))}\n")
    stand_in.chmod(0o755)
    monkeypatch.setenv("PATH", f"{stand_in.parent}:{os.environ['PATH']}")
    if program == "cc":
        monkeypatch.delenv("CC", raising=False)
    result = run_setup(tree, "--deps-only", "--for-tests")
    assert result.returncode == 1 and remedy in result.stdout
