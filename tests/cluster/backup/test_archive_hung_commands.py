"""The archiver kills a command that hangs, and waits for one that is slow. The tests move its clock."""

import os
from pathlib import Path

import pytest

from archives import Archiver, files
from harness import sql, until
from preloads import preloaded

KILLED = "makes no progress, and is killed"


class Site:
    """An archiver whose command `option` first reads a named pipe to its end, in a grandchild, if that exists."""

    def __init__(self, workspace, node, library, option):
        self.node = node
        self.pipe, self.clock, self.pids, self.store = (workspace.base / n for n in ("pipe", "clock", "pids", "store"))
        os.mkfifo(self.pipe)
        self.store.mkdir()
        self.pids.touch()
        sql(node, "a.db", "CREATE TABLE t(x)")
        commands = {"--command": f'cp "$1" {self.store}', "--list": f"ls {self.store}"}
        reads = f"sh -c 'echo $$ >> {self.pids}; exec cat {self.pipe} > {workspace.base}/read'"
        commands[option] = f"if test -p {self.pipe}; then {reads}; fi; {commands[option]}"
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("LD_PRELOAD", str(library))
            patch.setenv("SUSPENDS", str(self.clock))
            options = (f"{name}={text}" for name, text in commands.items())
            self.archiver = Archiver(workspace, node, workspace.base / "spool", *options)
        until("the command runs", self.attempts)

    def attempts(self):
        return self.pids.read_text().split()

    def pass_minutes(self, count):
        """Returns when the archiver has worked at the new time."""
        with self.clock.open("ab") as file:
            file.write(bytes(count))
        sql(self.node, "a.db", "INSERT INTO t VALUES(1)")
        index = self.node.status()["commit_index"]
        places = self.archiver.folder, self.store
        until("it is archived", lambda: any(last >= index for place in places for _, last, _ in files(place, "log")))


@pytest.fixture(name="site", params=["--command", "--list"])
def site_fixture(workspace, node, tmp_path_factory, request):
    site = Site(workspace, node, preloaded(tmp_path_factory, "suspended_clock"), request.param)
    yield site
    with open(site.pipe, "r+b", buffering=0):
        site.pipe.unlink()
    assert site.archiver.end() == 0 and files(site.store, "base")


def has_ended(pid):
    try:
        return not Path(f"/proc/{pid}/cmdline").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return True


def test_hung_command_is_killed_and_its_repetition_gets_longer(site):
    until("it is repeated twice", lambda: len(site.attempts()) > 2 or site.pass_minutes(2), 60)
    until("their children have ended", lambda: all(map(has_ended, site.attempts()[:2])))
    lines = [line for line in site.archiver.log.read_text().splitlines() if KILLED in line]
    first, second = (int(line.rpartition("silent_s=")[2]) for line in lines)
    assert first >= 300 and second >= 600


@pytest.mark.parametrize("site", ["--command"], indirect=True)
def test_limit_is_short_again_after_a_success(site):
    log = site.archiver.log
    aside = site.pipe.with_name("aside")
    with open(site.pipe, "wb"):  # returns when the command has opened it
        site.pipe.rename(aside)
        until("it is killed", lambda: KILLED in log.read_text() or site.pass_minutes(1), 60)
    until("an upload succeeds", lambda: "accepted a base backup" in log.read_text())
    aside.rename(site.pipe)
    until("it is killed again", lambda: log.read_text().count(KILLED) > 1 or site.pass_minutes(1), 60)
    assert int(log.read_text().rpartition("silent_s=")[2].split()[0]) < 600


def test_slow_command_is_not_cut_off(workspace, site):
    with open(site.pipe, "r+b", buffering=0) as pipe:
        read = workspace.base / "read"
        for count in range(1, 9):
            pipe.write(b"x")
            until("it has read that", lambda count=count: read.exists() and read.stat().st_size == count)
            site.pass_minutes(2)
        assert len(site.attempts()) == 1 and KILLED not in site.archiver.log.read_text()
