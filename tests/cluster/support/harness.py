"""Real nodes for black-box tests: mounts, daemons, stock SQLite, and the means to harm them.

A Workspace is a temporary directory on a real disk together with everything that runs in it;
a Node is one `dqlitefs mount --foreground`; a Cluster is some nodes that found each other.
Closing the workspace ends and removes all of it, whatever state it is in.

A mount may hang when the daemon behind it is wrong, so this process never touches one:
everything that does runs in a child with a time limit. A child that waits for a FUSE reply
cannot even be killed, so a limit that passes aborts the FUSE connections.
"""

import collections
import hashlib
import json
import marshal
import os
import random
import re
import select
import shutil
import signal
import socket
import stat
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]
PROGRAM = os.environ.get("DQLITEFS", str(TOP / "build" / "dqlitefs"))
# Set by scripts/test --address. The sanitizer's own memory then counts as PROGRAM's.
SANITIZED = os.environ.get("DQLITEFS_SANITIZED") == "1"
# The words before a node that pause its threads, for scripts/test --delays.
DELAYED = ["env", f"LD_PRELOAD={TOP}/build/tests/delays.so"] if os.environ.get("DQLITEFS_DELAYS") else []
LOSSYFS = os.environ.get("LOSSYFS", str(TOP / "build" / "tests" / "lossy" / "lossyfs"))
WORKERS = Path(__file__).resolve().parents[1] / "workers"
SQLITE3 = shutil.which("sqlite3") or "sqlite3"
PYTHON = sys.executable
# Without an option, every node writes. A test that needs a follower to refuse writes passes this.
LEADER_ONLY = "--follow-writer=off"
# The newest format level, to which a log rises unless it is held.
LEVEL = int(re.search(r"define RLOG_FORMAT_LEVEL (\d+)", (TOP / "raftlog/include/format.h").read_text())[1])
# Seconds after which a wait gives up, unless the test says otherwise. Far more than any takes, also on a crowded machine.
PATIENCE = 60

# Those alive, for the log tails of a failing test.
workspaces = []


class Hang(AssertionError):
    """A command did not end in time, or what is waited for cannot come any more."""


class SqlError(Exception):
    """What SQLite said. `code` is its symbolic name when a worker asked, else None."""

    def __init__(self, message, code=None):
        super().__init__(f"{code}: {message}" if code else message)
        self.message = message
        self.code = code


class Result:
    def __init__(self, code, out, err):
        self.code = code
        self.out = out
        self.err = err

    def __repr__(self):
        return f"<exit {self.code}, stdout {self.out!r}, stderr {self.err!r}>"


def until(what, check, timeout=PATIENCE, pause=0.03):
    """The first true result of check(). Its AssertionErrors count as false, and are told. The last look
    begins when the time is over: it may be this process that got none. `pause` is the rest between two looks
    at first. It triples in a long wait."""
    start = time.monotonic()
    end = start + timeout
    reason = None
    while True:
        begun = time.monotonic()
        is_last = begun > end
        try:
            result = check()
            if result:
                return result
        except (Hang, SqlError):
            raise
        except AssertionError as error:
            reason = error
        if is_last:
            raise AssertionError(
                f"not within {timeout} s: {what}" + (f": {reason}" if reason else "")
            )
        # A check that starts processes gets at most half of the time.
        now = time.monotonic()
        time.sleep(max(pause, min((now - start) / 10, 3 * pause), min(now - begun, 10 * pause)))


def end_process(process, timeout=15):
    """SIGKILL, then aborts what may hold it in the kernel: for longer than a commit waits for a majority."""
    if process.poll() is None:
        process.kill()
    try:
        process.wait(timeout)
    except subprocess.TimeoutExpired:
        for workspace in workspaces:
            workspace.abort_connections()
        process.wait(timeout)


def run(command, timeout=PATIENCE, stdin="", env=None, cwd=None):
    """Runs a command in a child of its own, with a time limit."""
    process = subprocess.Popen(
        [str(word) for word in command],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=dict(os.environ, **env) if env else None,
        cwd=cwd,
        text=True,
        errors="backslashreplace",
    )
    try:
        out, err = process.communicate(stdin, timeout)
    except BaseException as error:
        end_process(process)
        if isinstance(error, subprocess.TimeoutExpired):
            raise Hang(f"{' '.join(map(str, command))}: not ended within {timeout} s") from None
        raise
    return Result(process.returncode, out, err)


def over_io_uring():
    """The options of a node that switch FUSE over io_uring on, where the kernel has it. Without
    them a node uses what the machine is set to: most are set to the slower /dev/fuse."""
    os.close(os.open("/dev/fuse", os.O_RDWR))  # loads the module
    there = os.path.exists("/sys/module/fuse/parameters/enable_uring")
    # Requests cannot go over io_uring where -shm files are cached.
    return ["--fuse-uring=on"] if there and os.environ.get("DQLITEFS_PASSTHROUGH") != "off" else []


def fallbacks():
    """The options that DQLITEFS_PASSTHROUGH and DQLITEFS_IO_URING ask for, for all nodes of a run."""
    names = {"passthrough": "DQLITEFS_PASSTHROUGH", "io-uring": "DQLITEFS_IO_URING"}
    return [f"--{option}={os.environ[name]}" for option, name in names.items() if os.environ.get(name)]


def transport():
    """The options of a node whose test does not care. What the machine is set to does not decide: one
    test that switches FUSE over io_uring on would do so for those that run beside it."""
    wish = os.environ.get("DQLITEFS_FUSE_URING")
    return [f"--fuse-uring={wish}"] if wish else over_io_uring() or ["--fuse-uring=off"]


def mount_table():
    """The lines of /proc/self/mountinfo."""
    with open("/proc/self/mountinfo") as table:
        return table.read().splitlines()


def mounts_under(base):
    """[(mount point, device)], in the order they were mounted."""
    found, base = [], str(base)
    for line in mount_table():
        if base not in line and "\\" not in line and line.isascii():
            continue
        fields = line.split()
        point = fields[4].encode().decode("unicode_escape")
        if point == base or point.startswith(f"{base}/"):
            found.append((point, fields[2]))
    return found


def mounts_from(base):
    """Mount points, wherever, of daemons whose data directory is below."""
    found = []
    for line in mount_table():
        before, after = line.split(" - ", 1)
        if after.split()[1].startswith(f"{base}/"):
            found.append(before.split()[4])
    return found


def is_mounted(point):
    return any(found == str(point) for found, _ in mounts_under(point))


def flip(path, offset, mask=0xFF):
    """Damage one byte of a file, on the disk."""
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ mask]))
        file.flush()
        os.fsync(file.fileno())


def drop_cache(node, db):
    """Make the kernel forget what it keeps of a database, so that the next read asks the daemon. Who
    damages the file does that afterwards: the scrub may come by first, and then it cannot be opened."""
    result = run(
        [
            PYTHON,
            "-c",
            "import os, sys; fd = os.open(sys.argv[1], os.O_RDONLY);"
            "os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)",
            str(node.path(db)),
        ]
    )
    assert result.code == 0, result


reserved_ports = []  # sockets, open for as long as this process lives


def reserve_port(port):
    """Keeps other test processes from choosing that port: between the probe and the daemon's own bind
    it is nobody's. The reservation is an abstract socket's name, which ends with this process."""
    reservation = socket.socket(socket.AF_UNIX)
    try:
        reservation.bind(f"\0dqlitefs-test-port-{port}")
    except OSError:
        reservation.close()
        return False
    reserved_ports.append(reservation)
    return True


def free_port(host="127.0.0.1"):
    """Below the ephemeral range: a port of a dead node must not become the source port of a
    connection that its peers are trying to make."""
    try:
        limit = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    except OSError:
        limit = 32768
    while True:
        port = random.SystemRandom().randrange(10000, max(limit, 11000))
        if not reserve_port(port):
            continue
        with socket.socket() as probe:
            try:
                probe.bind((host, port))
            except OSError:
                continue
        return port


def tree(base):
    """Everything in a directory, with content, to tell whether something was changed. Mounts
    below it are left out."""
    mounted = {point for point, _ in mounts_under(base)}
    found = {}
    for folder, folders, files in os.walk(base):
        folders[:] = [name for name in folders if os.path.join(folder, name) not in mounted]
        for name in folders + files:
            path = os.path.join(folder, name)
            about = os.lstat(path)
            content = ""
            if stat.S_ISREG(about.st_mode):
                content = hashlib.sha256(Path(path).read_bytes()).hexdigest()
            found[os.path.relpath(path, base)] = (about.st_mode, about.st_size, content)
    return found


def stored(entry):
    """What status says about a database, without its delegation: that differs from node to node, and moves by itself."""
    return entry and {key: value for key, value in entry.items() if key != "delegation"}


def sqlite3_command(path, busy_ms=0, options=()):
    command = [SQLITE3, "-batch", "-bail", "-init", "/dev/null", *options]
    if busy_ms:
        command += ["-cmd", f".timeout {busy_ms}"]
    return command + [str(path)]


def sql_file(path, script, timeout=PATIENCE, busy_ms=0, options=(), env=None):
    """Runs a script in the stock sqlite3 shell; returns what it printed."""
    result = run(sqlite3_command(path, busy_ms, options), timeout, stdin=script, env=env)
    if result.code != 0 or "rror" in result.err:
        raise SqlError(result.err.strip() or f"sqlite3 ended with {result.code}")
    return result.out.strip()


def sql(node, db, script, timeout=PATIENCE, busy_ms=0, options=(), env=None):
    return sql_file(node.path(db), script, timeout, busy_ms, options, env)


def change_journal_mode(node, db, mode):
    """While another node has the database open, as docs/reference/sqlite.md says: the PRAGMA does not ask for the
    delegation, and ignores the busy timeout."""

    def attempt():
        try:
            return sql(node, db, f"BEGIN IMMEDIATE; COMMIT; PRAGMA journal_mode={mode}", busy_ms=5000)
        except SqlError as error:
            assert "database is locked" not in error.message, f"{node}: {error}"
            raise

    assert until(f"{db} changes its journal mode", attempt) == mode


def sql_so_far(node, db, script):
    """What a query gives there by now, for until(): a new database, and what is in it, comes to a follower
    later than the leader says so."""
    is_empty = run(["test", "-s", node.path(db)]).code != 0
    try:
        # a reader may meet a checkpointer or a recovery on a just started node
        return sql(node, db, script, busy_ms=5000)
    except SqlError as error:
        assert run(["test", "-e", node.path(db)]).code == 0, f"{node} has no {db} yet"
        assert "no such table" not in error.message, f"{node}: {error}"
        # What is copied comes as a whole, and who has the empty file open then loses it.
        assert not (is_empty and "disk I/O error" in error.message), f"{node}: {error}"
        raise


class Connection:
    """One connection that stays open, in a child: Python's sqlite3 module, autocommit."""

    def __init__(self, node, db, busy_ms=0, timeout=PATIENCE, env=None):
        self.timeout = timeout
        self.process = subprocess.Popen(
            [PYTHON, "-BS", str(WORKERS / "connection.py"), str(node.path(db)), str(busy_ms)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=dict(os.environ, **env) if env else None,
        )
        self.buffer = b""
        node.workspace.children.append(self.process)

    def send(self, statement, *parameters):
        self.process.stdin.write(marshal.dumps((statement, parameters)).hex().encode() + b"\n")
        self.process.stdin.flush()

    def receive(self, timeout=None):
        end = time.monotonic() + (timeout or self.timeout)
        while b"\n" not in self.buffer:
            left = end - time.monotonic()
            if left <= 0 or not select.select([self.process.stdout], [], [], left)[0]:
                raise Hang(f"no reply from a connection within {timeout or self.timeout} s")
            piece = os.read(self.process.stdout.fileno(), 1 << 16)
            if not piece:
                raise EOFError("the process of a connection died")
            self.buffer += piece
        line, self.buffer = self.buffer.split(b"\n", 1)
        reply = marshal.loads(bytes.fromhex(line.decode()))
        if "error" in reply:
            raise SqlError(reply["error"], reply["code"])
        return [tuple(value.hex() if isinstance(value, bytes) else value for value in row) for row in reply["rows"]]

    def execute(self, statement, *parameters, timeout=None):
        self.send(statement, *parameters)
        return self.receive(timeout)

    def value(self, statement, *parameters, timeout=None):
        return self.execute(statement, *parameters, timeout=timeout)[0][0]

    def kill9(self):
        end_process(self.process)

    def close(self):
        if self.process.poll() is None:
            self.process.stdin.close()
            try:
                self.process.wait(self.timeout)
            except subprocess.TimeoutExpired:
                end_process(self.process)
                raise Hang("a connection did not close") from None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class Writer:
    """workers/writer.py: an application that inserts rows in transactions for as long as it is
    let, on the first of `nodes` that takes them, and tells each commit after it returned."""

    count = 0

    def __init__(self, nodes, db, *options, name=None, env=None):
        Writer.count += 1
        self.name = name or f"w{Writer.count}"
        self.workspace = nodes[0].workspace
        self.output = self.workspace.base / f"writer-{self.name}.out"
        self.offset = 0
        self.lines = []
        paths = [str(node.path(db)) for node in nodes]
        with open(self.output, "ab") as out:
            self.process = subprocess.Popen(
                [PYTHON, "-BS", str(WORKERS / "writer.py"), "--name", self.name, *map(str, options)]
                + paths,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=subprocess.STDOUT,
                env=dict(os.environ, **env) if env else None,
            )
        self.workspace.children.append(self.process)

    def read(self):
        """All events so far: (kind, first, last, monotonic time, index of the node, message)."""
        with open(self.output, "rb") as out:
            out.seek(self.offset)
            data = out.read()
        whole = data[: data.rfind(b"\n") + 1]
        self.offset += len(whole)
        for line in whole.decode(errors="backslashreplace").splitlines():
            words = line.split(" ", 5)
            if words[0] in ("ack", "fail") and len(words) >= 5:
                message = words[5] if len(words) > 5 else ""
                self.lines.append(
                    (
                        words[0],
                        int(words[1]),
                        int(words[2]),
                        float(words[3]),
                        int(words[4]),
                        message,
                    )
                )
            else:
                self.lines.append(("text", 0, 0, 0.0, 0, line))
        return self.lines

    def acks(self):
        return [event for event in self.read() if event[0] == "ack"]

    def fails(self):
        return [event for event in self.read() if event[0] == "fail"]

    def text(self):
        return [event[5] for event in self.read() if event[0] == "text"]

    def wait_acks(self, count, timeout=PATIENCE):
        """Until that many more transactions were acknowledged."""
        wanted = len(self.acks()) + count

        def check():
            ended = self.process.poll() is not None
            if len(self.acks()) >= wanted:
                return True
            # at once, instead of waiting for what cannot come
            if ended:
                raise Hang(f"writer {self.name} ended: {self.text()[-5:]}")
            return False

        until(f"{count} more transactions of writer {self.name}", check, timeout)

    def kill9(self):
        end_process(self.process)

    def wait(self, timeout=60):
        """Until it ends by itself, and well."""
        try:
            code = self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            end_process(self.process)
            raise Hang(f"writer {self.name} did not end within {timeout} s") from None
        assert code == 0, f"writer {self.name} ended with {code}: {self.text()[-5:]}"

    def stop(self, timeout=PATIENCE):
        """Let it end its transaction."""
        if self.process.poll() is None:
            self.process.terminate()
        self.wait(timeout)


class LossyDisk:
    """tests/lossy/lossyfs.c: a file system in memory whose power fails when it is told to. Nobody
    may touch it from here while its power is off: what does waits until release()."""

    def __init__(self, workspace, name):
        assert os.access(LOSSYFS, os.X_OK), f"{LOSSYFS} is missing: run scripts/setup"
        self.mnt = workspace.base / name
        self.mnt.mkdir(parents=True)
        self.buffer = b""
        self.fails = False  # with errors, instead of silence, when the power is off
        self.may_be_off = False  # then who looks at it from here may wait for ever
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", LOSSYFS, str(self.mnt)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        workspace.children.append(self.process)
        self.reply()

    def reply(self, timeout=PATIENCE):
        end = time.monotonic() + timeout
        while b"\n" not in self.buffer:
            left = end - time.monotonic()
            if left <= 0 or not select.select([self.process.stdout], [], [], left)[0]:
                raise Hang(f"no reply from {self.mnt.name} within {timeout} s")
            piece = os.read(self.process.stdout.fileno(), 1 << 16)
            if not piece:
                raise Hang(f"{self.mnt.name} ended with {self.process.wait(5)}")
            self.buffer += piece
        line, self.buffer = self.buffer.split(b"\n", 1)
        word, _, rest = line.decode().partition(" ")
        assert word == "ok", f"{self.mnt.name}: {rest}"
        return rest

    def command(self, *words, timeout=PATIENCE):
        """One of lossyfs.c's commands; returns what follows its "ok"."""
        self.process.stdin.write((" ".join(map(str, words)) + "\n").encode())
        self.process.stdin.flush()
        return self.reply(timeout)

    def ops(self):
        """Changing operations since the power came on."""
        return int(self.command("ops").split()[0])

    def is_off(self):
        return self.command("ops").split()[1] == "off"

    def counts(self):
        """{(kind, file): operations}"""
        words = (word.rsplit("=", 1) for word in self.command("counts").split())
        return {tuple(key.split(":", 1)): int(count) for key, count in words}

    def operations(self):
        """What was recorded: (kind, file, offset, bytes, whether with O_DSYNC)."""
        found = []
        for word in self.command("operations", timeout=60).split():
            kind, name, offset, length, sync = word.split(":")
            found.append((kind, name, int(offset), int(length), sync == "1"))
        return found

    def cut(self, after=0, how="hang"):
        """In that many changing operations from now; 0: at once."""
        self.fails = how == "fail"
        self.may_be_off = True
        self.command("cut", self.ops() + after if after else 0, how)

    def release(self):
        self.command("release")

    def restore(self, seed):
        """Power on, with what the seed leaves. Whoever used the disk must have ended."""
        self.fails = False
        answer = self.command("restore", seed)
        self.may_be_off = False
        return answer

    def replay(self, operation, seed):
        """As if power had failed in that one of the recorded operations, and come back."""
        self.fails = False
        answer = self.command("replay", operation, seed, timeout=60)
        self.may_be_off = False
        return answer


class Node:
    program = PROGRAM  # another one for a node that is to run another version
    election = ["--election-timeout", "3000"]

    def __init__(self, workspace, name, host="127.0.0.1", options=(), prefix=(), disk=None):
        self.workspace = workspace
        self.name = name
        self.dir = workspace.base / name
        self.mnt = self.dir / "mnt"
        self.disk = disk  # a LossyDisk, on which the daemon makes its data directory itself
        self.data = disk.mnt / "data" if disk else self.dir / "data"
        self.mnt.mkdir(parents=True)
        if not disk:
            self.data.mkdir()
        self.address = f"{host}:{free_port() if host == '127.0.0.1' else 7001}"
        self.options = list(options)
        self.prefix = list(prefix)  # e.g. nsenter
        self.stderr_path = self.dir / "stderr.log"
        self.process = None
        self.paused = False
        self.crashes_wanted = 0
        self.misses_commits = False
        workspace.nodes.append(self)

    def __repr__(self):
        return self.name

    def path(self, db):
        return self.mnt / db

    def election_option(self, join):
        """A joiner has the timeout of its cluster, and keeps it."""
        if join or any(str(word).startswith("--join") for word in self.options):
            named = re.split("[ ,=]", " ".join(map(str, [join, *self.options])))
            peer = next((node for node in self.workspace.nodes if node.address in named and node is not self), None)
            words = " ".join(map(str, [*peer.election, *peer.options])) if peer else ""
            found = re.findall(r"--election-timeout[= ](\S+)", words)
            self.election = ["--election-timeout", found[-1]] if found else []
        return self.election

    def command(self, join=None):
        command = [self.program, "mount", str(self.mnt), "--data", str(self.data)]
        command += ["--listen", self.address, "--foreground", *transport()]
        # Most tests are no matter of elections, which a busy machine, or its disk, is not to bring about. (Who is killed
        # is succeeded at once.)
        if not any(str(word).startswith("--election-timeout") for word in self.options):
            command += self.election_option(join)
        if self.program == PROGRAM:  # the former one does not know it
            command += ["--no-protect"]  # its directories will be removed
            command += ["--forget=all"]  # `options` has all that the node is to have
            if "--fuse-uring=on" not in self.options:  # that test is about the fast path
                command += fallbacks()
        command += self.options + self.credential(join)
        return command + (["--join", join] if join else [])

    @property
    def secret_path(self):
        """The secret that it has generated, or received with a token."""
        return self.data / ".dqlitefs" / "secret"

    def credential(self, join):
        """What a user adds to the options, unless the test has chosen: nothing within one machine, a token for a member
        on another one, and --secret beside the previous release."""
        if any(re.match("--(secret|tls|insecure|token)", str(word)) for word in self.options):
            return []
        if secret := self.workspace.mixed_secret():
            return ["--secret", str(secret)]
        members = [node for node in self.workspace.nodes if node.address == join and node.running and not node.paused]
        if not members or join.startswith("127.") or self.secret_path.exists():
            return []
        answer = members[-1].asked(PATIENCE, {"command": "token", "minutes": 60})
        if not answer:
            return []
        (self.dir / "token").write_text(answer["token"] + "\n")
        return ["--token", str(self.dir / "token")]

    def hold_level(self, level):
        """Before the first start. Only the program of the previous release can hold an older level."""
        self.data.mkdir(exist_ok=True)
        result = run([self.program, "upgrade", "hold", "--data", self.data, "--level", level])
        assert result.code == 0, result
        return self

    def launch(self, join=None):
        """Starts the daemon and returns at once."""
        assert os.access(self.program, os.X_OK), f"{self.program} is missing: run scripts/setup"
        assert self.process is None or self.process.poll() is not None, f"{self} runs already"
        self.paused = False
        # It must not outlive a test run that was killed.
        command = ["setpriv", "--pdeathsig=KILL", *DELAYED, *self.prefix, *self.command(join)]
        with open(self.stderr_path, "ab") as err:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=err,
                stderr=err,
                start_new_session=True,
            )
        return self

    def wait_mounted(self, timeout=PATIENCE):
        def check():
            if self.process.poll() is not None:  # nothing to wait for
                raise Hang(f"{self} ended with {self.process.returncode}")
            # The mount that a killed daemon left is there too, until the new one replaces it:
            # only the new one answers.
            return is_mounted(self.mnt) and self.status(check=False) is not None

        try:
            until(f"{self} is mounted", check, timeout)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log_tail(15)}") from None

    def start(self, join=None, timeout=PATIENCE):
        self.launch(join)
        self.wait_mounted(timeout)
        return self

    def own_mount_point(self, user, group, mode):
        """Restarts it with an owner and a mode of its own, which it shows while the cluster has stored none."""
        self.stop()
        top = self.data / ".dqlitefs" / "top"
        os.chown(top, user, group)
        top.chmod(mode)
        return self.start()

    def wait_settled(self, timeout=PATIENCE):
        """Until it has applied the entries that a start causes, so that a test can count its own. A node lists a voter
        before that change is committed."""

        def last_index():
            status = self.status()
            assert status["leader"] and status["role"] != "candidate", f"{self} has no leader"
            return status["log"]["last_index"]

        goal = until(f"{self} has appended its first entries", last_index, timeout)
        until(f"{self} has applied entry {goal}", lambda: self.status()["applied_index"] >= goal, timeout)
        return self

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill9(self):
        self.process.kill()
        self.wait_ended(10)

    def crash(self, number):
        """Sends a signal that dumps core. Any other crash fails the test when its workspace is closed."""
        self.crashes_wanted += 1
        self.process.send_signal(number)

    def check_no_crash(self):
        """Many tests start again whichever node has ended, or do well without one."""
        text = self.stderr_path.read_text(errors="backslashreplace") if self.stderr_path.exists() else ""
        crashes = [
            text[max(0, found.start() - 1000) : found.end() + 2000]
            for found in re.finditer("a signal ends the daemon", text)
        ]
        assert len(crashes) <= self.crashes_wanted, f"{self} has crashed:\n" + "\n...\n".join(crashes)
        assert self.misses_commits or "is not replicated, and is lost" not in text, f"{self} has missed a commit"

    def lose_power(self):
        """Ends the daemon and what it waits for; its disk has no power from now on."""
        self.disk.may_be_off = True
        self.disk.command("cut", 0)
        end = time.monotonic() + 1
        while self.disk.fails and self.running and time.monotonic() < end:
            # It meets I/O errors, which end it. Killed while it unmounts, it may never go:
            # a thread of it that the kernel lets drop the last reference to the mount waits for
            # what only it can do itself (fuse_wait_aborted(), with FUSE over io_uring).
            if "shutting down" in self.log_text():
                self.wait_ended(20)
            time.sleep(0.01)
        if self.running:
            self.process.kill()
        self.disk.release()  # a request that hangs would keep the dead daemon
        if self.process:
            self.wait_ended(10)

    def wait_ended(self, timeout=PATIENCE):
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Hang(f"{self} did not end within {timeout} s") from None

    def pause(self):
        """The others of its threads go on until one has taken the signal, which waits for a processor."""
        self.process.send_signal(signal.SIGSTOP)
        until(f"{self} has stopped", lambda: not {"R", "S"} & set(self.thread_states()), pause=0.001)
        self.paused = True

    def thread_states(self):
        for stat in Path(f"/proc/{self.process.pid}/task").glob("*/stat"):
            try:
                yield stat.read_text().rpartition(")")[2].split()[0]
            except (FileNotFoundError, ProcessLookupError):
                pass  # it has just ended: each who asks for the status has one

    def resume(self):
        self.process.send_signal(signal.SIGCONT)
        self.paused = False

    def stop(self, timeout=PATIENCE):
        """`dqlitefs umount`, and all that it promises."""
        try:
            result = run([self.program, "umount", str(self.mnt)], timeout)
        except Hang as hang:
            raise Hang(f"{hang}\n{self.log_tail(3)}") from None
        assert result.code == 0, f"umount of {self}: {result}"
        code = self.wait_ended(timeout)
        assert code == 0, f"{self} ended with {code} after umount:\n{self.log_tail(15)}"
        assert not is_mounted(self.mnt), f"{self} is still mounted after umount"

    def asked(self, timeout, request=None):
        """What `status --json` prints, from the daemon itself: a process for each of the many looks at
        it would take half of the tests' processor time. None where it gives no answer. `request` asks for something else."""
        if not is_mounted(self.mnt):
            return None
        with socket.socket(socket.AF_UNIX) as control:
            control.settimeout(timeout)
            try:
                directory = os.open(self.data / ".dqlitefs", os.O_PATH | os.O_DIRECTORY)
                try:
                    control.connect(f"/proc/self/fd/{directory}/control")
                finally:
                    os.close(directory)
                control.sendall(json.dumps(request or {"command": "status"}).encode() + b"\n")
                with control.makefile("rb") as stream:
                    answer = json.load(stream)
            except TimeoutError:
                raise Hang(f"{self}: no status within {timeout} s") from None
            except (OSError, ValueError):
                return None
        return None if "error" in answer else answer

    def status(self, check=True, timeout=10):
        """`status --json`, or None where it fails and may. Who has just been elected is a candidate yet: whoever
        waits for a leader is about to write, or to look for what was committed before."""
        may_ask = not self.disk or not self.disk.may_be_off
        answer = self.asked(timeout) if may_ask else None
        if not answer and may_ask and not check:
            return None
        if not answer:  # the command says why, and can be ended
            result = run([self.program, "status", str(self.mnt), "--json"], timeout)
            if result.code != 0:
                assert not check, f"status of {self}: {result}"
                return None
            answer = json.loads(result.out)
        if answer["role"] == "leader" and not answer.get("leads", True):  # (a former version does not tell)
            answer["role"] = "candidate"
        return answer

    def text_status(self):
        result = run([self.program, "status", str(self.mnt)])
        assert result.code == 0, f"status of {self}: {result}"
        return result.out

    def database(self, db):
        """What status says about one database, or None."""
        for entry in self.status()["databases"]:
            if entry["name"] == db:
                return entry
        return None

    def log_paths(self):
        # a lossy disk may have no power; a daemon in the foreground logs to stderr anyway
        return [self.stderr_path] + ([] if self.disk else [self.data / ".dqlitefs" / "log"])

    def log_text(self):
        texts = []
        for path in self.log_paths():
            if path.is_file():
                texts.append(path.read_text(errors="backslashreplace"))
        return "".join(texts)

    def log_tail(self, lines=40):
        tail = []
        for path in self.log_paths():
            if path.is_file():
                found = path.read_text(errors="backslashreplace").splitlines()[-lines:]
                if found:
                    tail += [f"--- {path.relative_to(self.workspace.base)}", *found]
        return "\n".join(tail)


class Cluster:
    """Nodes n1, n2, ...; the first one bootstraps, the others join it."""

    def __init__(
        self, workspace, count=3, options=(), hosts=None, prefixes=None, prefix="n", lossy=False
    ):
        self.workspace = workspace
        self.nodes = [
            Node(
                workspace,
                f"{prefix}{i + 1}",
                hosts[i] if hosts else "127.0.0.1",
                options,
                prefixes[i] if prefixes else (),
                LossyDisk(workspace, f"disk{i + 1}") if lossy else None,
            )
            for i in range(count)
        ]

    def start(self, timeout=PATIENCE, hold=None):
        """`hold`: the format level at which the cluster stays."""
        if hold:
            self.nodes[0].hold_level(hold)
        self.nodes[0].start()
        self.wait_leader()
        for node in self.nodes[1:]:
            node.start(join=self.nodes[0].address)
        self.wait_voters(timeout=timeout)
        self.wait_follows(timeout).wait_settled(timeout)  # who has just started it asks who leads
        return self

    @property
    def running(self):
        return [node for node in self.nodes if node.running and not node.paused]

    def leader(self):
        """The node that leads, or None. An old leader that does not know better yet is told
        from the new one by its term."""
        best = None
        for node in self.running:
            status = node.status(check=False)
            if status and status["role"] == "leader" and (not best or status["term"] > best[0]):
                best = (status["term"], node)
        return best[1] if best else None

    def wait_leader(self, timeout=PATIENCE, other_than=None):
        def check():
            leader = self.leader()
            return leader if leader is not other_than else None

        return until("a leader", check, timeout)

    def wait_follows(self, timeout=PATIENCE):
        """Until all running nodes agree on the leader; returns it."""

        def check():
            leader = self.leader()
            for node in self.running if leader else ():
                known = node.status()["leader"] or {}
                assert known.get("address") == leader.address, f"{node} follows {known}"
            return leader

        return until("all nodes agree on a leader", check, timeout)

    def have_lead(self, node):
        """Hands the lead to that node, from whichever has it."""

        def leads():
            leader = self.wait_leader()
            if leader is not node:
                run([leader.program, "transfer", leader.mnt, "--to", node.address])
            return leader is node

        until(f"{node} leads", leads)
        return node

    def followers(self):
        leader = self.wait_follows()
        return [node for node in self.running if node is not leader]

    def wait_voters(self, count=None, timeout=PATIENCE):
        """Until all running nodes are, know each other as such, and let databases be opened."""
        count = count or len(self.nodes)

        def check():
            for node in self.running:
                status = node.status()
                roles = [member["role"] for member in status["members"]]
                assert roles == ["voter"] * count, f"{node} knows members {roles}"
                assert status["state"] == "serving", f"{node} is {status['state']}"
            return True

        until(f"{count} voters", check, timeout)

    def wait_caught_up(self, timeout=PATIENCE):
        """Until every running node has applied what the leader had committed when this was
        called; also while an application goes on writing."""
        goal = self.wait_leader().status()["commit_index"]

        def check():
            for node in self.running:
                applied = node.status()["applied_index"]
                assert applied >= goal, f"{node} has applied {applied} of {goal}"
            return True

        until("all nodes have caught up", check, timeout, 0.05)

    def wait_equal(self, timeout=PATIENCE):
        """Until every running node has caught up, and all have the same databases, which nobody
        may write meanwhile. Returns these."""
        self.wait_caught_up(timeout)

        def check():
            seen = {}
            for node in self.running:
                seen[node] = sorted(
                    (entry["name"], entry["version"], entry["checksum"], entry["pages"])
                    for entry in node.status()["databases"]
                )
            first = next(iter(seen.values()))
            assert all(one == first for one in seen.values()), f"databases differ: {seen}"
            return seen

        return next(iter(until("all nodes are equal", check, timeout, 0.1).values()))

    def wait_shown(self, db, timeout=PATIENCE):
        """Until all running nodes show what is committed of a database, which nobody may write meanwhile, also to
        who has it open, and in their data directories: status counts an entry a moment before. By its checksum:
        another database that had the name may have come to a higher version."""

        def content(entry):
            return entry and (entry["version"], entry["checksum"], entry["behind"])

        def check():
            """The leader can lag behind a writer on another node, too."""
            shown = {node: content(node.database(db)) for node in self.running}
            first = next(iter(shown.values()))
            assert first and not first[-1] and set(shown.values()) == {first}, f"version, checksum and lag: {shown}"
            return True

        until(f"all nodes show {db}", check, timeout)

    def wait_same(self, db, script, timeout=PATIENCE):
        """Until a query gives the same on all running nodes, by their stock SQLite; returns it.
        A follower publishes a moment after its status counts the entry."""

        def check():
            seen = {node: sql_so_far(node, db, script) for node in self.running}
            first = next(iter(seen.values()))
            short = {node: text[-200:] for node, text in seen.items()}
            assert all(text == first for text in seen.values()), f"{db} differs: {short}"
            return (first,)

        return until(f"{db} is the same on all nodes", check, timeout, 0.1)[0]

    def check_sound(self, db, timeout=PATIENCE):
        """Equal by status, equal by content, and integrity_check ok, on all running nodes."""
        self.wait_equal(timeout)
        answer = self.wait_same(db, ".sha3sum --schema\nPRAGMA integrity_check", timeout)
        assert answer.splitlines()[1:] == ["ok"], answer

    def check_rows(self, db, writers, timeout=PATIENCE):
        """check_sound, and each node holds every acknowledged row of these writers, and every
        other transaction of theirs wholly or not at all. Returns the number acknowledged."""
        # Else a table that was never made would look like one that was lost.
        assert any(writer.acks() for writer in writers), "nothing was acknowledged, so nothing can be checked"
        self.check_sound(db, timeout)
        text = self.wait_same(db, "SELECT writer, seq FROM rows", timeout)
        return check_acknowledged(text, writers)

    def restart_dead(self, timeout=PATIENCE):
        for node in self.nodes:
            if not node.running:
                node.start(timeout=timeout)


def check_acknowledged(text, writers):
    present = {}
    for line in text.splitlines():
        name, seq = line.split("|")
        present.setdefault(name, set()).add(int(seq))
    acknowledged = 0
    for writer in writers:
        rows = present.get(writer.name, set())
        for kind, first, last, *_ in writer.read():
            if kind == "text":
                continue
            wanted = set(range(first, last + 1))
            missing = wanted - rows
            if kind == "ack":
                acknowledged += len(wanted)
                assert not missing, f"acknowledged {sorted(missing)} of {writer.name} are missing"
            else:
                whole = not missing or missing == wanted
                assert whole, f"a part of the refused {first}-{last} of {writer.name}: no {missing}"
    return acknowledged


def namespace_prefix(directory):
    """The prefix of the network namespaces of all workspaces in or below a directory.

    A process ID would not do: a namespace outlives a killed process, and another process gets that ID."""
    return "dqfs" + re.sub(r"\W", "_", f"{directory}/")


def namespaces_under(directory):
    """The names of the network namespaces of the workspaces in or below a directory."""
    return [path.name for path in Path("/run/netns").glob(f"{namespace_prefix(directory)}*")]


class Network:
    """One network namespace per node, on a bridge in another; any can be cut off."""

    def __init__(self, workspace, count):
        self.workspace = workspace
        self.tag = namespace_prefix(workspace.base)
        self.hub = f"{self.tag}hub"
        self.hosts = [f"10.213.7.{i + 1}" for i in range(count)]
        self.names = [f"{self.tag}n{i + 1}" for i in range(count)]
        workspace.networks.append(self)
        self.ip("netns", "add", self.hub)
        self.ip("-n", self.hub, "link", "add", "hub", "type", "bridge")
        self.ip("-n", self.hub, "link", "set", "hub", "up")
        for i, name in enumerate(self.names):
            self.ip("netns", "add", name)
            self.ip("-n", name, "link", "set", "lo", "up")
            # made inside the namespaces: the machine's own interfaces stay untouched
            self.ip(
                "-n",
                self.hub,
                "link",
                "add",
                f"p{i}",
                "type",
                "veth",
                "peer",
                "name",
                "eth0",
                "netns",
                name,
            )
            self.ip("-n", self.hub, "link", "set", f"p{i}", "master", "hub", "up")
            self.ip("-n", name, "addr", "add", f"{self.hosts[i]}/24", "dev", "eth0")
            self.ip("-n", name, "link", "set", "eth0", "up")

    @staticmethod
    def ip(*words):
        result = run(["ip", *words])
        if result.code != 0:
            raise OSError(f"ip {' '.join(words)}: {result.err.strip()}")

    def prefixes(self):
        # not `ip netns exec`: that makes a mount namespace, in which the mount would hide
        return [["nsenter", f"--net=/run/netns/{name}"] for name in self.names]

    def cut(self, i):
        self.ip("-n", self.hub, "link", "set", f"p{i}", "down")

    def heal(self, i):
        self.ip("-n", self.hub, "link", "set", f"p{i}", "up")

    def close(self):
        for name in [*self.names, self.hub]:
            run(["ip", "netns", "del", name])


def read_proc(pid, name):
    """Empty if the process is gone."""
    try:
        with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
            return file.readall()
    except OSError:
        return b""


def processes_since(moment):
    """The other processes that began then or later, in seconds since boot."""
    ticks = moment * os.sysconf("SC_CLK_TCK")
    for pid in filter(str.isdigit, os.listdir("/proc")):
        fields = read_proc(pid, "stat").rpartition(b")")[2].split(None, 20)
        if fields and int(fields[19]) >= ticks and int(pid) != os.getpid():
            yield int(pid)


def command_lines(pids, timeout=3):
    """{pid: its command line}. Leaves out a process that hangs on some mount with its memory locked, which blocks
    who reads this."""
    lines, waiting = {}, collections.deque(pids)

    def read():
        with suppress(IndexError):
            while pid := waiting.popleft():
                lines[pid] = read_proc(pid, "cmdline")

    while waiting:
        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        count = None
        while reader.is_alive() and count != len(lines):
            count = len(lines)
            reader.join(timeout)
    return dict(lines)


class Workspace:
    def __init__(self, parent=None):
        self.made_at = int(time.clock_gettime(time.CLOCK_BOOTTIME)) - 1
        self.base = Path(
            tempfile.mkdtemp(prefix="dqlitefs-", dir=parent or os.environ.get("DQLITEFS_TMP", "/var/tmp"))
        )
        self.nodes = []
        self.children = []
        self.networks = []
        self.mixes_with_secret = True  # False: the previous release runs without a credential, in plain TCP
        workspaces.append(self)

    def mixed_secret(self):
        """The secret file of all nodes once the previous release runs beside another node, or None. That release knows
        no tokens. The file is a copy of the generated secret, if a cluster has begun with one."""
        path = self.base / "mixed.secret"
        is_mixed = len(self.nodes) > 1 and any("/build/former/" in str(node.program) for node in self.nodes)
        if is_mixed and self.mixes_with_secret and not path.exists():
            generated = [node.secret_path for node in self.nodes if node.process and node.secret_path.exists()]
            path.touch(0o600)
            path.write_text(generated[0].read_text() if generated else os.urandom(32).hex() + "\n")
        return path if path.exists() else None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def log_tails(self, lines=40):
        return [(node.name, node.log_tail(lines)) for node in self.nodes]

    def abort_connections(self):
        """Every request on our mounts ends with an error, whatever the daemons do."""
        devices = [device for point, device in mounts_under(self.base) if point != str(self.base)]
        control = Path("/sys/fs/fuse/connections")
        own = None
        if not any(control.iterdir()):
            own = control = self.base / "fusectl"  # not mounted here: mount one of our own
            own.mkdir(exist_ok=True)
            run(["mount", "-t", "fusectl", "fusectl", str(own)])
        try:
            for device in devices:
                abort = control / device.split(":")[1] / "abort"
                try:
                    abort.write_text("1")
                except OSError:
                    pass
        finally:
            if own:
                run(["umount", "-l", str(own)])

    def strays(self):
        """Processes that have our directory in their command line and are not known."""
        mark = os.fsencode(self.base)
        return [pid for pid, line in command_lines(processes_since(self.made_at)).items() if mark in line]

    def close(self):
        """Ends all processes, then takes away all mounts, then the directory. Fails if a daemon has crashed."""
        try:
            processes = [p for p in self.children if p.poll() is None]
            processes += [n.process for n in self.nodes if n.running]
            for process in processes:
                process.kill()
            for pid in self.strays():
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
            end = time.monotonic() + 3
            while any(p.poll() is None for p in processes) and time.monotonic() < end:
                time.sleep(0.01)
            if any(p.poll() is None for p in processes):
                self.abort_connections()
            for process in processes:
                process.wait(20)
            # scripts/test finds fault with what is still there when a suite has ended
            end = time.monotonic() + 5
            while self.strays() and time.monotonic() < end:
                time.sleep(0.01)
            for child in self.children:
                for pipe in (child.stdin, child.stdout):
                    if pipe:
                        try:
                            pipe.close()
                        except OSError:
                            pass
            for node in self.nodes:
                node.check_no_crash()
        finally:
            if points := [point for point, _ in reversed(mounts_under(self.base))]:
                run(["umount", "-l", *points])
            for point in mounts_from(self.base):
                run(["umount", "-l", point])
                run(["rmdir", point, point.removesuffix("/mnt")])
            for network in self.networks:
                network.close()
            if self in workspaces:
                workspaces.remove(self)
            assert not mounts_under(self.base), f"{self.base} has mounts that do not go away"
            shutil.rmtree(self.base, ignore_errors=True)
            if self.base.exists():  # a node has protected its mount point
                run(["chattr", "-R", "-f", "-i", self.base])
                shutil.rmtree(self.base, ignore_errors=True)
