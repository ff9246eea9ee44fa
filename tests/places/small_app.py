"""An application for the tests of `dqlitefs setup`, many of which share a machine. It commits a row at each start."""

import contextlib
import itertools
import json
import os
import shlex

from booted import LATE_START, PATIENCE, install
from harness import run, until
from lan import booted_machines
from systems import Borrowed

NUMBERS = itertools.count(1)
USER = 1000
UNTRIED = "The standbys pass their checks"  # what setup says before any tour
TOURED = "The application has run on each standby."
SCRIPT = LATE_START + """\
{ echo ".timeout 60000"; echo "INSERT INTO starts VALUES('$(cat /etc/hostname)');"; sleep infinity; } |
    sqlite3 -bail "$(cat "$0.directory")/app.db"
"""
UNIT = "[Service]\nUser={user}\nExecStart=/bin/sh /srv/{name}.sh\n[Install]\nWantedBy=multi-user.target\n"
DATA = """sqlite3 app.db "PRAGMA journal_mode=WAL; CREATE TABLE starts(host);
    CREATE TABLE t(x); INSERT INTO t VALUES('old')"
mkdir uploads; echo picture >uploads/one; chown -R app:app .; chmod 750 .
"""
# Everything that setup may change.
STATE = """cd /; find etc/dqlitefs etc/systemd/system var/lib srv -xdev ! -type d ! -name 'app.db*' ! -path '*/dpkg/*' \
    ! -path '*/systemd/[cr]*' 2>/dev/null | sort; findmnt -n -t fuse.dqlitefs -o TARGET || true"""


def wait(what, check):
    return until(what, check, PATIENCE, 0.1)


class App:
    """One machine's copy. `like` is that of another machine. `setup --machine` makes no tour unless `tours` is set."""

    tours = False

    def __init__(self, machine, directory=None, like=None, user="app"):
        self.machine = machine
        self.name = like.name if like else f"app{next(NUMBERS)}"
        self.directory = like.directory if like else directory or f"/var/lib/{self.name}"
        self.quoted = shlex.quote(self.directory)
        machine.write(f"/srv/{self.name}.sh", SCRIPT)
        machine.write(f"/srv/{self.name}.sh.directory", self.directory)
        machine.write(f"/etc/systemd/system/{self.name}.service", UNIT.format(user=user, name=self.name))
        self.instance = machine.sh(f"systemd-escape --path {self.quoted}")

    def start_with_data(self):
        self.machine.sh(f"mkdir -p {self.quoted}; cd {self.quoted}\n{DATA}systemctl enable --now {self.name}")
        wait("the application has started", self.starts)
        return self

    def listen(self, address):
        """From its next start on, the application also serves its directory by HTTP."""
        self.machine.write(f"/srv/{self.name}.sh", f"busybox httpd -p {address} -h {self.quoted}\n{SCRIPT}")

    def command(self, options):
        declines = "--machine" in options and not self.tours
        return f"dqlitefs setup {self.quoted} {'--no-drill ' * declines}{options}"

    def setup(self, options="", prefix=""):
        """Runs setup on the directory, and returns a harness.Result."""
        return self.machine.run(f"{prefix} {self.command(options)}")

    def must(self, options=""):
        return self.machine.sh(self.command(options))

    def set_up(self, options=""):
        return self.must(f"--service {self.name} {options}")

    def join(self, member, options="", prefix=""):
        return self.machine.run(f"{prefix} dqlitefs setup --join - {options}", member.invitation())

    def file(self, pattern):
        return self.machine.root / "etc/dqlitefs" / pattern.format(self.instance)

    def invitation(self):
        return self.file("setup/{}.invitation").read_text()

    def unit(self, template="dqlitefs"):
        return shlex.quote(f"{template}@{self.instance}.service")

    def sql(self, statements, directory=None):
        path = shlex.quote(f"{directory or self.directory}/app.db")
        return self.machine.sh(f"setpriv --reuid={USER} sqlite3 -cmd '.timeout 60000' {path}", statements).split()

    def starts(self):
        return self.sql("SELECT host FROM starts")

    def pid(self):
        return int(self.machine.sh(f"systemctl show -P MainPID {self.name}"))

    def is_mounted(self):
        return self.machine.run(f"findmnt -t fuse.dqlitefs {self.quoted}").code == 0

    def status(self):
        return json.loads(self.machine.sh(f"dqlitefs status --json {self.quoted}"))

    def machine_state(self):
        return self.machine.sh(STATE), self.pid()

    def assert_serves(self, is_mounted, rows=("old",)):
        assert self.is_mounted() == is_mounted
        assert self.pid()
        assert self.sql("SELECT x FROM t") == list(rows)
        assert self.machine.sh(f"cd {self.quoted}; stat -c '%u %a' .; cat uploads/one").split() == [
            str(USER),
            "750",
            "picture",
        ]

    def assert_nothing_is_left(self):
        assert not [path for path in self.file("").rglob("*") if path.name.startswith(f"{self.instance}.")]
        ours = f"-path '*dqlitefs*{self.name}.*' -o -path '*/{self.name}.*.d/*'"
        assert not (left := self.machine.sh(f"find /etc/systemd/system {ours}")), left


@contextlib.contextmanager
def machines_for_setup(directory, system=None, count=2):
    """So many booted machines with dqlitefs and the application's user; three in the soak."""
    count = 3 if os.environ.get("DQLITEFS_SOAK") == "1" else count
    with booted_machines(directory, system or Borrowed(), count) as machines:
        install(directory / "usr")
        for machine in machines:
            run(["cp", "-a", directory / "usr", machine.root / "root"])
            machine.sh(f"""cp -a /root/usr /; systemctl daemon-reload
                echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group
                echo other:x:1001:1001::/:/bin/sh >>/etc/passwd""")
        yield machines


def stop_all(machines):
    """Frees the ports and addresses of all clusters for the next test."""
    for machine in machines:
        machine.sh("""systemctl stop 'dqlitefs-*@*' 'app[0-9]*'; systemctl stop 'dqlitefs@*'
            rm -f /etc/systemd/system/*.wants/dqlitefs* /etc/systemd/system/*.wants/app[0-9]*
            rm -f /etc/dqlitefs/setup/*.json""")


def refused(result, words, code=1):
    assert (result.code, words in result.err) == (code, True), result


def joined(machine, member, options=""):
    copy = App(machine, like=member)
    result = copy.join(member, options)
    assert result.code == 0, result
    return copy, result.out


def hold_transaction(app):
    """Starts the transient holder.service, and waits until it is in a transaction."""
    lines = "echo .timeout 60000; echo 'BEGIN IMMEDIATE;'; echo .shell touch /run/held; sleep infinity"
    script = f"({lines}) | sqlite3 -bail {app.quoted}/app.db"
    app.machine.sh(f"systemd-run --collect --unit=holder sh -c {shlex.quote(script)}")
    wait("the transaction is open", lambda: app.machine.run("rm /run/held").code == 0)


def killed_at(call, number):
    """The words before a command that kill it at one of its own system calls."""
    return f"strace -o /dev/null -e trace={call} -e inject={call}:signal=KILL:when={number}"


def failing(calls, path):
    """The words before a command that let its own system calls on `path` fail. A relative path counts as written."""
    return f"strace -o /dev/null -P {path} -e trace={calls} -e inject={calls}:error=EIO"


def was_killed(result):
    assert result.code in (0, 137, -9), result
    return result.code != 0
