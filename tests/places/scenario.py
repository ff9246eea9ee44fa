"""The main job of dqlitefs, for any place: three nodes, the unmodified sqlite3 shell writing on each in WAL and DELETE
mode, nodes killed, and no acknowledged commit lost.

A place has these methods. `node` is 1, 2 or 3, and a script is for busybox's sh.

    start(node, command)     starts the daemon in the background
    kill(node)               SIGKILL; returns when the daemon has ended
    log(node)                all that the node's daemons have printed
    as_node(node, script)    runs beside the daemon, as root; returns a harness.Result
    as_app(node, script)     runs where the application does; returns a harness.Result

A place whose applications are outside the daemon's PID namespace also has:

    restart_app(node)        kills all processes of the application; its /tmp stays

A place whose nodes do not share a loopback interface also has:

    ip_of(node)              the node's IP address
"""

import json
import re
import shlex

from harness import until

NODES = (1, 2, 3)
MODES = ("wal", "delete")
PATIENCE = 300  # seconds: the processor may be emulated, and shared with other suites
WAL_BYTES = 512 << 10
# Containers and machines have no file in common, so each node reads the secret from a descriptor.
WITH_SECRET = 'exec "$@" --secret /proc/self/fd/3 3<<END\n0123456789abcdefghijklmnopqrstuvwxyz\nEND\n'


def mountpoint(node):
    return f"/srv/n{node}/mnt"


def data(node):
    return f"/var/lib/n{node}"


def wait(what, check):
    return until(what, check, PATIENCE, pause=0.3)


def succeeded(result):
    assert result.code == 0, result
    return result.out.strip()


class Scenario:
    def __init__(self, place):
        self.place = place
        self.writers = 0  # how many were started

    def app(self, node, script):
        return succeeded(self.place.as_app(node, f"mkdir -p /tmp/n{node} && cd /tmp/n{node} || exit\n{script}"))

    def sql(self, node, mode, *statements):
        words = ["sqlite3", "-batch", "-bail", "-cmd", f".timeout {PATIENCE * 1000}", f"{mountpoint(node)}/{mode}.db"]
        return self.app(node, shlex.join([*words, *statements]))

    def status(self, node):
        return json.loads(succeeded(self.place.as_node(node, f"dqlitefs status --json {mountpoint(node)}")))

    def address(self, node):
        return f"{self.place.ip_of(node) if hasattr(self.place, 'ip_of') else '127.0.0.1'}:700{node}"

    def start(self, *nodes):
        """All nodes get the same list, so they form the cluster together."""
        for node in nodes:
            command = ["dqlitefs", "mount", mountpoint(node), "--foreground", "--data", data(node)]
            command += ["--listen", self.address(node), "--join", ",".join(map(self.address, NODES))]
            command += ["--election-timeout", "10000", "--commit-timeout", "120"]
            self.place.start(node, ["sh", "-c", WITH_SECRET, "sh", *command])
        for node in nodes:
            wait(f"node {node} serves as one of three voters", lambda: self.is_voter(node))

    def is_voter(self, node):
        status = self.status(node)
        roles = [member["role"] for member in status["members"]]
        return status["state"] == "serving" and status["leader"] and roles == ["voter"] * 3

    def leader(self):
        return int(wait("a leader", lambda: self.status(1)["leader"])["address"][-1])

    def open_reader(self, node):
        """A connection to wal.db that stays open, with its -shm mapped."""
        reader = f"sqlite3 -batch -cmd '.timeout {PATIENCE * 1000}' {mountpoint(node)}/wal.db"
        self.app(node, f"rm -f queries answers; mkfifo queries; {reader} <>queries >answers 2>&1 &")

    def wait_reader_sees(self, node, row):
        def check():
            self.app(node, f"echo 'SELECT id FROM rows WHERE id = {row};' 1<>queries")
            answers = self.app(node, "cat answers")
            assert str(row) in answers.splitlines(), answers
            return True

        wait(f"the open connection on node {node} sees row {row}", check)

    def acknowledged(self, node):
        """{mode: IDs}, of the lines that are complete."""
        lines = [line.split() for line in self.app(node, "cat acknowledged; echo .").splitlines()[:-1]]
        return {mode: {int(row) for of, row in lines if of == mode} for mode in MODES}

    def complaints(self, node):
        """The writer's last error and the node's last distinct warnings, newest first: CI cuts a long message."""
        warnings = re.findall(r"Z ([WE] .*?)(?: held_back=\d+)?$", self.place.log(node), re.MULTILINE)
        newest = list(dict.fromkeys(reversed(warnings)))[:4]
        return " | ".join([self.app(node, "tail -n 1 errors"), *(line[:220] for line in newest)])

    def start_writer(self, node):
        self.writers += 1
        self.app(node, f"touch acknowledged; writer {mountpoint(node)} {self.writers}000000 >>acknowledged 2>errors &")

    def start_again(self, *nodes):
        """After a kill. An application that its daemon cannot see may be refused a rollback journal while it holds the
        dead mount (docs/reference/mounting.md), so it is restarted as an operator would. WAL mode needs no restart."""
        self.start(*nodes)
        if hasattr(self.place, "restart_app"):
            self.wait_commits(*nodes, modes=["wal"])
            for node in nodes:
                self.place.restart_app(node)
                self.open_reader(node)
                self.wait_reader_sees(node, 1)
                self.start_writer(node)
        self.wait_commits(*nodes)

    def wait_commits(self, *nodes, modes=MODES):
        """Until the writer on each node has committed in these modes after this call."""
        before = {node: self.acknowledged(node) for node in nodes}
        for node in nodes:

            def check():
                now = self.acknowledged(node)
                assert all(now[mode] > before[node][mode] for mode in modes), self.complaints(node)
                return True

            wait(f"the writer on node {node} commits in {' and '.join(modes)} mode", check)

    def create(self):
        for node in NODES:  # the mode of the top directory is not replicated
            succeeded(self.place.as_node(node, f"dqlitefs wait {mountpoint(node)} && chmod 1777 {mountpoint(node)}"))
        for mode in MODES:
            table = "CREATE TABLE rows(id INTEGER PRIMARY KEY, body BLOB); INSERT INTO rows VALUES(1, '')"
            assert self.sql(1, mode, f"PRAGMA journal_mode={mode}", table) == mode
        for node in NODES:
            wait(f"node {node} has the later database", lambda: self.app(node, f"ls {mountpoint(node)}/delete.db"))
            self.open_reader(node)
            self.wait_reader_sees(node, 1)

    def grow_wal(self, node):
        """Many commits with no checkpoint between them. The -wal crosses the boundaries of pages of any size."""
        inserts = [f"INSERT INTO rows VALUES({row}, randomblob(15000))" for row in range(2, 42)]
        self.sql(node, "wal", "PRAGMA wal_autocheckpoint=0", *inserts)
        assert int(self.app(node, f"stat -c %s {mountpoint(node)}/wal.db-wal")) > WAL_BYTES
        for reader in NODES:
            self.wait_reader_sees(reader, 41)

    def check_nothing_lost(self):
        acknowledged = [self.acknowledged(node) for node in NODES]
        for mode in MODES:
            wanted = set(range(1, 42 if mode == "wal" else 2)).union(*(one[mode] for one in acknowledged))

            def check():
                queries = ("PRAGMA integrity_check", "PRAGMA journal_mode", ".sha3sum", "SELECT id FROM rows")
                answers = [self.sql(node, mode, *queries) for node in NODES]
                assert len(set(answers)) == 1, "the nodes differ"
                return answers[0].splitlines()

            integrity, journal_mode, _, *rows = wait(f"{mode}.db is the same on all nodes", check)
            assert (integrity, journal_mode) == ("ok", mode)
            assert wanted - set(map(int, rows)) == set(), f"acknowledged rows are missing from {mode}.db"
        succeeded(self.place.as_node(1, f"dqlitefs verify {mountpoint(1)}"))
        for node in NODES:
            assert "a signal ends the daemon" not in self.place.log(node)

    def run(self):
        self.start(*NODES)
        self.create()
        self.grow_wal(2)
        for node in NODES:
            self.start_writer(node)
        self.wait_commits(*NODES)

        leader = self.leader()
        survivors = [node for node in NODES if node != leader]
        self.place.kill(leader)
        self.wait_commits(*survivors)
        for node in survivors:
            self.wait_reader_sees(node, max(self.acknowledged(survivors[0])["wal"]))
        self.start_again(leader)

        for node in NODES:
            self.place.kill(node)
        self.start_again(*NODES)

        for node in NODES:
            self.app(node, ": >stop")
        for node in NODES:
            wait(f"the writer on node {node} has ended", lambda: self.app(node, "ls stopped"))
        self.check_nothing_lost()


def run(place):
    """Leaves the three nodes running. After a failure, prints the end of their logs."""
    try:
        Scenario(place).run()
    except BaseException:
        for node in NODES:
            print(f"--- log of node {node}", *place.log(node).splitlines()[-60:], sep="\n")
        raise
