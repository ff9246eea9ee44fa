"""One suite: a process in a session of its own, which ends with the runner.

Its temporary files are in a directory of its own. So whatever it leaves after a crash can be found: processes, mounts
and files below that directory, and network namespaces that are named after that directory.
"""

import os
import re
import resource
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Optional, Sequence

from .results import NO_TESTS, Counter, Result, count_pytest, count_status, reports_beside, sanitizer_reports

TOP = Path(__file__).resolve().parents[2]
OUT = TOP / "build" / "test"
GRACE = 60  # seconds for a suite that was interrupted to unmount what it mounted
INTERRUPTED = "interrupted"  # the problem of a suite that was ended before its watchdog's time


def has_ended(pid: str) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in "ZX"
    except (FileNotFoundError, ProcessLookupError):
        return True


def processor_seconds() -> float:
    """Of all children that were waited for, and theirs."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


@dataclass(eq=False)
class Suite:
    name: str
    command: Sequence[object]
    count: Counter
    seconds: int = 900  # its watchdog's
    guess: float = 0  # the seconds that it takes beside other suites
    needs: Sequence["Suite"] = ()  # these have to end first
    env: dict[str, str] = field(default_factory=dict)
    slots: int = 1  # how many of the -j places it occupies
    kind: str = ""  # the option of scripts/test that chooses it; a step has none
    seeds: int = 1  # how many consecutive seeds it uses in the soak
    ended: bool = False
    late: bool = False
    is_overdue: bool = False

    @property
    def is_step(self) -> bool:
        """A step builds what other suites need."""
        return self.count is count_status

    @property
    def log(self) -> Path:
        return OUT / f"{self.name}.log"

    def start(self, tmp: Path) -> None:
        self.tmp = tmp  # short: there are sockets below
        self.tmp.mkdir()
        self.log.parent.mkdir(parents=True, exist_ok=True)
        for earlier in (self.log.with_suffix(".xml"), *reports_beside(self.log)):
            earlier.unlink(missing_ok=True)
        command = [str(word) for word in self.command]
        if shutil.which("setpriv"):
            command = ["setpriv", "--pdeathsig=INT", *command]
        logs = {"DQLITEFS_LOGS": str(self.log.parent)}
        self.begun = time.monotonic()  # before the spawn: the suite may be far along when that returns
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                command,
                cwd=TOP,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=dict(os.environ, DQLITEFS_TMP=str(self.tmp), TMPDIR=str(self.tmp), **logs, **self.env),
                start_new_session=True,
            )
        self.fd = os.pidfd_open(self.process.pid)
        self.late = self.is_overdue = False
        self.next_signal = self.begun + self.seconds

    def interrupt(self) -> None:
        """The first call lets the suite clean up. The second one kills it."""
        self.next_signal = time.monotonic() + GRACE
        if self.late:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.kill_processes()  # a process cannot die while it waits for the answer of a hanging FUSE daemon
        else:
            self.is_overdue = self.took() >= self.seconds
            os.kill(self.process.pid, signal.SIGINT)  # send_signal() would reap it before end()
        self.late = True

    def took(self) -> float:
        return time.monotonic() - self.begun

    def end(self) -> tuple[Optional[Result], str]:
        """Returns the result, and what else was wrong."""
        os.killpg(self.process.pid, signal.SIGKILL)  # its children, if any; it is a zombie yet
        before = processor_seconds()
        status = self.process.wait()
        self.worked = processor_seconds() - before
        os.close(self.fd)
        self.ended = True
        left = self.clean()
        result = self.count(self.log, status)
        if result is None:
            return None, ""
        reports = sanitizer_reports(self.log)
        result.reasons += reports
        problem = ""
        if self.is_overdue:
            problem = f"did not end within {self.seconds} s"
        elif self.late:
            problem = INTERRUPTED
        elif reports:
            problem = f"a sanitizer has reported: see {self.log.with_suffix('').relative_to(TOP)}.*"
        elif status < 0:
            problem = f"died of {signal.Signals(-status).name}"
        elif status and not result.failed and not (self.count is count_pytest and status == NO_TESTS):
            problem = f"exit status {status}, though no test failed"
        if result.is_missing:
            problem = problem or "gave no result"
        problem = problem or left
        if problem:
            result.failed += 1
        return result, problem

    def kill_processes(self) -> list[str]:
        """Kills the processes that have the suite's directory in their command line, and names them."""
        killed = []
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                try:
                    mine = os.fsencode(self.tmp) + b"/" in (entry / "cmdline").read_bytes()
                    if mine and not has_ended(entry.name):
                        os.kill(int(entry.name), signal.SIGKILL)
                        killed.append(f"process {entry.name}")
                except OSError:
                    continue
        return killed

    def clean(self) -> str:
        """Removes what the suite left behind, and returns a line that names it."""
        left = self.kill_processes()
        for line in reversed(Path("/proc/self/mountinfo").read_text().splitlines()):
            before, after = line.split(" - ", 1)
            point = before.split()[4].encode().decode("unicode_escape")
            if f"{point}/".startswith(f"{self.tmp}/") or after.split()[1].startswith(f"{self.tmp}/"):
                subprocess.run(["umount", "-l", point], stderr=subprocess.DEVNULL)
                left.append(f"mount {point}")
        prefix = "dqfs" + re.sub(r"\W", "_", f"{self.tmp}/")  # as harness.namespace_prefix() makes it
        for path in Path("/run/netns").glob(f"{prefix}*"):
            subprocess.run(["ip", "netns", "del", path.name], stderr=subprocess.DEVNULL)
            left.append(f"namespace {path.name}")
        shutil.rmtree(self.tmp, ignore_errors=True)
        if os.path.exists(self.tmp):  # a node has protected its mount point
            subprocess.run(["chattr", "-R", "-f", "-i", self.tmp], stderr=subprocess.DEVNULL)
            shutil.rmtree(self.tmp, ignore_errors=True)
        return "left behind: " + ", ".join(left) if left else ""
