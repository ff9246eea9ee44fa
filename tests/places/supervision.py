"""One machine with three nodes, and `dqlitefs-run@` on the first: what every kind of application must do under it.

The application appends its random ID to /srv/beats/log five times a second, so simultaneous instances interleave.
"""

import itertools
import json

from booted import LATE_START, PATIENCE
from harness import until

MOUNT, PEER = "/var/lib/app", "/srv/peer"
NODE, RUN = "dqlitefs@var-lib-app", "dqlitefs-run@var-lib-app"
ADDRESSES = {MOUNT: "127.0.0.1:7001", PEER: "127.0.0.1:7002", "/srv/third": "127.0.0.1:7003"}

# $1 is its directory. It holds a database open, and writes to the mount as it stops. /srv/beats/linger delays that.
APPLICATION = LATE_START + """read -r id </proc/sys/kernel/random/uuid
stopped=$1/stopped
[ -e "$1/app.db" ] || { echo "$id" >>/srv/beats/bare; exit 1; }
exec 3<>"$1/app.db"
beat() { echo "$id" >>/srv/beats/log; sleep 0.2 3<&- & wait $!; }
trap 'while [ -e /srv/beats/linger ]; do beat; done; echo "$id" >>"$stopped"; exit "${AT_SIGTERM:-0}"' TERM
until [ -e /srv/beats/exit ]; do beat; done
read -r code </srv/beats/exit; rm /srv/beats/exit; exit "$code"
"""


def wait(what, check):
    return until(what, check, PATIENCE, 0.2)


class Site:
    """`operator` is the command line of the application's manager, with {} for start, stop or restart."""

    def __init__(self, machine):
        self.machine, self.sh = machine, machine.sh
        self.beats = machine.root / "srv/beats"
        self.operator = None
        self.sh("mkdir -p /etc/dqlitefs/run; mkdir -m 777 /srv/beats; dqlitefs secret /etc/dqlitefs/secret")
        self.sh("echo app:x:1000:1000::/:/bin/sh >>/etc/passwd; echo app:x:1000: >>/etc/group")
        machine.write("/srv/beats/app.sh", APPLICATION)
        names = [mount[1:].replace("/", "-") for mount in ADDRESSES]
        for name, address in zip(names, ADDRESSES.values()):
            lines = f"data = /srv/data/{name}\nlisten = {address}\njoin = {','.join(ADDRESSES.values())}\n"
            lines += "secret = /etc/dqlitefs/secret\nmode = single\nrevoked = report\n"
            machine.write(f"/etc/dqlitefs/{name}.conf", lines)
        self.sh(f"mkdir /etc/systemd/system/{RUN}.service.d")  # a shutdown leaves the application a majority
        machine.write(f"/etc/systemd/system/{RUN}.service.d/peers.conf", "[Unit]\nAfter=dqlitefs@srv-peer.service\n")
        self.sh(f"mkdir -p /srv/data {' '.join(ADDRESSES)}")
        self.sh(f"systemctl enable --now {' '.join(f'dqlitefs@{n}' for n in names)}")
        self.lead(MOUNT)
        self.sh(f"chown 1000:1000 {MOUNT}; sqlite3 {MOUNT}/app.db 'CREATE TABLE t(x)'; chown 1000:1000 {MOUNT}/app.db")
        self.sh(f"install -o 1000 -g 1000 -m 666 /dev/null {MOUNT}/stopped")  # instances of several users append to it

    def lead(self, mount, keep=600):
        command = f"dqlitefs transfer {PEER} --to {ADDRESSES[mount]} --keep {keep}"
        wait(f"{mount} leads", lambda: self.sh(command) or True)

    def supervise(self, options, operator):
        self.operator = operator
        self.machine.write("/etc/dqlitefs/run/var-lib-app.conf", f"on-leader\n{options}\n")
        self.sh(f"systemctl enable --now {RUN}")

    def release(self):
        return self.sh(f"dqlitefs run {MOUNT} --config /etc/dqlitefs/run/var-lib-app.conf --release")

    def end(self):
        """Checks what must always hold, and prepares for another application."""
        (self.beats / "linger").unlink(missing_ok=True)
        self.sh(f"systemctl disable --now {RUN}")
        print(self.journal())
        self.release()
        instances = self.instances()
        (self.beats / "log").unlink(missing_ok=True)
        assert len(instances) == len(set(instances)), "two instances ran at once"
        assert not (self.beats / "bare").exists(), "it started without the mount"

    def operate(self, verb):
        return self.sh(self.operator.format(verb))

    def journal(self):
        return self.sh(f"journalctl -n 40 -o cat -u {RUN}")

    def instances(self):
        lines = (self.beats / "log").read_text().split() if (self.beats / "log").exists() else []
        return [instance for instance, _ in itertools.groupby(lines)]

    def is_running(self):
        return self.machine.run("grep -qsz '^/srv/beats/app[.]sh$' /proc/[0-9]*/cmdline").code == 0

    def report(self):
        status = json.loads(self.sh(f"dqlitefs status {MOUNT} --json"))
        (own,) = [node for node in status["application"] if node["address"] == ADDRESSES[MOUNT]] or [{}]
        return own

    def wait_state(self, state):
        wait(f"the application is {state}", lambda: self.report().get("state") == state)
        return self.report()

    def wait_instance(self, count):
        wait(f"instance {count} runs", lambda: len(self.instances()) >= count)
        report = self.wait_state("running")
        assert len(self.instances()) == count
        return report

    def stopped_cleanly(self):
        return self.sh(f"cat {MOUNT}/stopped").split()

    def make_exit(self, code):
        self.sh(f"echo {code} >/srv/beats/next; mv /srv/beats/next /srv/beats/exit")

    def pid_of_run(self):
        return self.sh(f"systemctl show -P MainPID {RUN}")

    # ---- Each of these begins and ends with a running instance on the leader. ----

    def follows_leadership(self):
        count = len(self.instances())
        self.lead(PEER)
        self.wait_state("standby")
        assert not self.is_running()
        self.lead(MOUNT)
        assert self.wait_instance(count + 1)["failures"] == 0

    def obeys_an_operator(self):
        count = len(self.instances())
        self.operate("restart")
        assert self.wait_instance(count + 1)["failures"] == 0
        self.operate("stop")
        assert self.wait_state("failed")["last_failure"] == "an operator has stopped it"
        assert not self.is_running()
        conditions = json.loads(self.sh(f"dqlitefs status {MOUNT} --json"))["conditions"]
        commands = {entry["name"]: entry["command"] for entry in conditions}
        assert commands["application-down"] == commands["application-failed"] == f"dqlitefs app start {MOUNT}"
        self.operate("start")
        assert self.wait_instance(count + 2)["failures"] == 0
        self.operate("stop")
        self.sh(f"dqlitefs app start {PEER}")
        assert self.wait_instance(count + 3)["failures"] == 0

    def restarts_after_any_exit(self):
        for code in (3, 0):
            count, failures = len(self.instances()), self.report()["failures"]
            self.make_exit(code)
            wait("the failure is counted", lambda: self.report()["failures"] > failures)  # noqa: B023
            wait("another instance runs", lambda: len(self.instances()) > count)  # noqa: B023
            assert self.wait_state("running")["failures"] == failures + 1

    def stops_for_maintenance_and_umount(self):
        count = len(self.instances())
        self.sh(f"dqlitefs app stop {MOUNT}")
        assert not self.is_running()
        self.sh(f"dqlitefs app start {MOUNT}")
        self.wait_instance(count + 1)
        self.sh(f"dqlitefs umount {MOUNT}")
        assert not self.is_running()
        self.sh(f"systemctl restart {NODE}")
        self.lead(MOUNT)
        assert self.stopped_cleanly()[-2:] == self.instances()[count - 1 : count + 1]
        self.wait_instance(count + 2)

    def reopens_its_files(self):
        count = len(self.instances())
        self.sh(f"sqlite3 /srv/new.db 'CREATE TABLE IF NOT EXISTS u(x)'; install -o 1000 /srv/new.db {MOUNT}/new.db")
        self.sh(f"mv {MOUNT}/new.db {MOUNT}/app.db")
        self.wait_instance(count + 1)
        self.sh(f"kill -KILL $(systemctl show -P MainPID {NODE})")
        wait("that instance has ended", lambda: len(self.instances()) > count + 1 or not self.is_running())
        self.lead(MOUNT)
        self.wait_instance(count + 2)

    def outlives_no_supervisor(self):
        """Without systemd's help, and for each of the supervisor's processes."""
        self.sh(f"systemctl stop {RUN}")
        assert not self.is_running()
        count = len(self.instances())
        by_hand = f"dqlitefs run {MOUNT} --config /etc/dqlitefs/run/var-lib-app.conf"
        start = f"setsid {by_hand} >>/srv/beats/by-hand 2>&1 </dev/null & echo $!"
        (self.beats / "by-hand").unlink(missing_ok=True)  # of the previous test on this machine
        first = self.sh(start)
        self.wait_instance(count + 1)
        (self.beats / "linger").touch()
        second = self.sh(f"kill -KILL {first}; {start}")
        wait("the second supervisor has begun", lambda: (self.beats / "by-hand").read_text().count("starting ") == 2)
        (self.beats / "linger").unlink()
        wait("the second supervisor has an instance", lambda: len(self.instances()) == count + 2)
        children = f"$(cat /proc/{second}/task/*/children)"  # Podman's conmon is one too
        self.sh(f"for pid in {children}; do ! grep -qs fsd-proxy /proc/$pid/comm || kill -KILL $pid; done")
        wait("the killed proxy is replaced", lambda: len(self.instances()) == count + 3)
        self.sh(f"kill -KILL {second}")
        wait("the instance has ended", lambda: not self.is_running())
        self.sh(f"systemctl start {RUN}")
        wait("the unit has an instance", lambda: len(self.instances()) == count + 4)
        # Without a next supervisor, only the unit's ExecStopPost= can end the instance.
        drop_in = f"/etc/systemd/system/{RUN}.service.d/no.conf"
        self.sh(f"cat >{drop_in}; systemctl daemon-reload", "[Service]\nRestart=no\n")
        self.sh(f"systemctl kill --signal=KILL {RUN}")
        wait("the unit has ended", lambda: self.machine.run(f"systemctl is-failed {RUN}").code == 0)
        assert not self.is_running()
        self.sh(f"rm {drop_in}; systemctl daemon-reload; systemctl start {RUN}")
        self.wait_instance(count + 5)

    def waits_for_its_supervisor_after_a_reboot(self):
        count = len(self.instances())
        self.sh(f"systemctl disable {RUN}")
        self.machine.power_off()
        self.machine.boot()
        self.lead(MOUNT)
        assert len(self.instances()) == count and not self.is_running()
        assert self.stopped_cleanly()[-1] == self.instances()[-1], "the application stops before its node"
        self.sh(f"systemctl enable --now {RUN}")
        self.wait_instance(count + 1)
