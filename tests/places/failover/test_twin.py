"""The supervisor does no harm. A cluster and its twin, one plain machine with the same site, get the same everyday
steps, while a client writes to both.

- The cluster is unanswered longer than the twin only by its moves, and moves only as often as the manual says.
- No part runs on two machines. No step forces a move, so no overlap is excused.
- `status` does not say "runs on no node" while the client is served.
- The strict check does not say "OK" once the client has been unserved for 90 seconds.
- `url-down` does not hold once the client has been served for 20 seconds.
- After each step all parts run again, and no acknowledged write is missing.

A seed repeats the choices of a history, but not its timing. Even seeds have no health check.
DQLITEFS_TWIN_RELEASE=last gives the cluster the previous release, to see what the checks find.
"""

import itertools
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import fossil_site
import lan
import old_package
import pytest
import twin_site
from failovers import ADDRESS, Site, reboot, wait
from fossil_site import DIRECTORY
from provider import ASSIGN, rented
from sshd import allow_ssh
from twin_site import CLOSED, CONFIGURATION, FORMS, NEW_LIBRARY, NO_MAIL, QUIT, URL, instances
from visitors import Visitors

# Times are in seconds.
INTERVAL = 0.5  # between two requests to one side, and between two looks at the cluster
MOVE = 5  # beyond the application's own stop and start: docs/reference/setup.md, "Patience", has the slowest move
FIRST_CHECK = 1 + 5  # until a start is known to be healthy: --health-interval and --health-timeout in commands.md
MAIL_OUTAGE = 25  # enough for three failures of the worker on each machine
URL_ALARM, URL_ALL_CLEAR = 90, 20  # until `url-down` holds, and until it has ended: docs/reference/drills.md
CLAIM_FRESH, CLAIM_ALARM = 3, 20  # for which a call decides a move, and until `claim-failed`: docs/reference/run.md
STRICT = f"dqlitefs status {DIRECTORY} --check=strict"

SEEDS = 8  # for each form
SHORT = """stop_timer end_worker restart reload reboot_standby mistype_until_takeover fail_worker_and_restart""".split()
LONG = [*SHORT[:-1], *"restart start_timer mistype mistype_reload fail_worker upgrade reboot_leader".split()]
RENTED = "drain_without_provider reboot_without_provider fail_worker_without_provider reboot_leader".split()


def at_once(*calls):
    with ThreadPoolExecutor(len(calls)) as threads:
        return [future.result() for future in [threads.submit(call) for call in calls]]


class Client(Visitors):
    def __init__(self, segment, host):
        super().__init__(segment, [host], INTERVAL)
        self.outcomes = {}  # when a request began: whether it was acknowledged, or None until it ends

    def visit(self, host, page):
        began = time.monotonic()
        self.outcomes[began] = None
        is_stored = fossil_site.store(host, page)
        if is_stored:
            self.acknowledged.append((page, host, began, time.monotonic()))
        self.outcomes[began] = is_stored

    def between(self, start, end):
        def outcomes():
            return [outcome for began, outcome in self.outcomes.copy().items() if start <= began < end]

        wait("the requests have ended", lambda: None not in outcomes())
        return outcomes()

    def unanswered(self, start, end):
        return self.between(start, end).count(False) * INTERVAL

    def silence(self):
        """The time since the last acknowledgement."""
        return time.monotonic() - self.acknowledged[-1][-1] if self.acknowledged else 0


class Watch:
    """Keeps looking at the processes of the cluster's machines, and asks one machine after the other for `status`."""

    def __init__(self, machines, client):
        self.machines, self.client = machines, client
        self.sights = []  # (when, {part: {(machine, when its instance began)}})
        self.alarms = []  # (when, machine) of each "runs on no node"
        self.url_alarms = []  # likewise, of each `url-down`
        self.verdicts = []  # (when, machine, exit code) of the strict check, while the client had long been unserved
        self.absent, self.asking, self.ended = None, threading.Lock(), threading.Event()

    def __enter__(self):
        self.threads = ThreadPoolExecutor(2)
        self.loops = [self.threads.submit(loop) for loop in (self.look, self.ask)]
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.threads.shutdown()
        for loop in self.loops:
            loop.result()

    def look(self):
        while not self.ended.wait(INTERVAL / 2):
            parts = {}
            for machine in self.machines:
                for part, began in instances(machine).items():
                    parts.setdefault(part, set()).add((machine, began))
            self.sights.append((time.monotonic(), parts))

    def ask(self):
        for machine in itertools.cycle(self.machines):
            if self.ended.wait(INTERVAL):
                return
            with self.asking:
                if machine is not self.absent:
                    self.ask_one(machine)

    def ask_one(self, machine):
        began = time.monotonic()
        status = machine.run(f"dqlitefs status {DIRECTORY}").out
        if "runs on no node" in status:
            self.alarms.append((time.monotonic(), machine))
        if "url-down" in status:
            self.url_alarms.append((began, machine))
        if self.client.silence() >= URL_ALARM:
            code = machine.run(STRICT).code
            if self.client.silence() >= URL_ALARM:
                self.verdicts.append((began, machine, code))

    @contextmanager
    def without(self, machine):
        with self.asking:
            self.absent = machine
        yield
        self.absent = None

    def between(self, start, end):
        return [parts for when, parts in self.sights[:] if start <= when < end]

    def moves(self, first, start, end):
        """How often the web part has come to another machine, from the machine `first` on."""
        seen = [parts["web"] for parts in self.between(start, end) if len(parts.get("web", ())) == 1]
        return len(list(itertools.groupby([first, *(machine for ((machine, _),) in seen)]))) - 1

    def doubles(self, start, end):
        """A look takes time, so only instances that two looks in a row have seen were there at once."""
        pairs = itertools.pairwise(self.between(start, end))
        return {part for one, other in pairs for part in one if len(one[part] & other.get(part, set())) > 1}

    def false_alarms(self, start, end):
        """While the site itself starts or stops, a request may be served before or after the application "runs"."""

        def is_false(when):
            around = self.between(when - FIRST_CHECK, when + FIRST_CHECK)
            is_steady = all(parts.get(part) == around[0].get(part) for parts in around for part in ("web", "proxy"))
            return is_steady and all(self.client.between(when - 2 * INTERVAL, when + 2 * INTERVAL))

        return [machine for when, machine in self.alarms if start <= when < end and is_false(when)]

    def false_url_alarms(self, start, end):
        alarms = [(when, machine) for when, machine in self.url_alarms if start <= when < end]
        return {machine for when, machine in alarms if all(self.client.between(when - URL_ALL_CLEAR, when))}

    def false_oks(self, start, end):
        return {machine for when, machine, code in self.verdicts if start <= when < end and code == 0}


class History:
    """A step returns the number of moves that the manual allows for it, if any."""

    def __init__(self, machines, form, seed, provider):
        self.provider, claim = provider, ["--claim", ASSIGN] if provider else []
        *self.cluster, self.twin = self.machines = machines
        self.form, self.random = FORMS[form], random.Random(f"{form} {seed}")
        self.version, self.findings, self.played, self.had_turn = 0, [], [], set()
        site, _ = at_once(lambda: Site(self.cluster, self.form.form), lambda: Site([self.twin], self.form.form))
        self._everywhere(twin_site.add_scripts)
        self._release()
        self._everywhere(self.form.install)
        self.serving = self.cluster[0]
        self._both(self.form.start_all)
        self.own_restart, self.timed = self._time_own_restart(), time.monotonic()
        package = old_package.build() if os.environ.get("DQLITEFS_TWIN_RELEASE") == "last" else lan.package()
        at_once(*(lambda machine=machine: machine.install(package) for machine in self.cluster))
        self._everywhere(lambda machine: machine.sh(f"echo {ADDRESS} site >>/etc/hosts"))
        site.run_setup(*self.form.options, "--url", URL, *claim, *([] if seed % 2 else ["--health", ""]))
        self.serving = site.serving()

    def _everywhere(self, act):
        at_once(*(lambda machine=machine: act(machine) for machine in self.machines))

    def _release(self):
        """Brings the next version to each machine, without installing it."""
        self.version += 1
        self.form.build(self.twin, self.version)
        self._everywhere(lambda machine: self.form.fetch(machine, self.twin.root / "root/release", self.version))

    @staticmethod
    def _time(machine, script):
        began = time.monotonic()
        machine.sh(script)
        return time.monotonic() - began

    def _both(self, script, in_cluster=None):
        """Runs a command on the twin and on the machine that served when the step began. Returns both times."""
        return at_once(lambda: self._time(self.twin, script), lambda: self._time(self.serving, in_cluster or script))

    def _interrupt(self, script, in_cluster=None):
        """As _both(), for a command that takes the site down. On a busy host, either side may be slower at it."""
        plain, clustered = self._both(script, in_cluster)
        self.excused += max(0, clustered - plain)

    def _command(self, verb, *parts):
        return f"{self.form.manager} {verb} {' '.join(self.form.names[part] for part in parts)}"

    def _time_own_restart(self):
        """How long the twin needs to stop and start all parts, at the host's present load."""
        seconds = self._time(self.twin, "; ".join(self._command(verb, *self.form.names) for verb in ("stop", "start")))
        self.twin.sh("systemctl reset-failed")  # these starts count against no limit
        return seconds

    def _await_spare_node(self, machine):
        wait("the cluster can spare a node", lambda: machine.sh(f"dqlitefs status {DIRECTORY} --check=cluster"))

    def _await_whole(self):
        def running():
            assert self.form.lasting <= set(instances(self.twin)), f"the twin has only {instances(self.twin)}"
            found = {machine: set(instances(machine)) for machine in self.cluster}
            whole = [machine for machine in self.cluster if self.form.lasting <= found[machine]]
            assert whole, found
            status = whole[0].sh(f"dqlitefs status {DIRECTORY}")
            assert " fails on " not in status, status
            return whole[0]

        wait("all parts run", running)
        for client in self.clients:
            client.first_answer_after(time.monotonic())
        return wait("all parts run", running)

    # ---- The steps

    def restart(self):
        parts = self.random.choice([["web"], ["proxy"], ["worker"], ["web", "proxy", "worker"]])
        (self._both if parts == ["worker"] else self._interrupt)(self._command("restart", *parts))

    def reload(self):
        self._both(self.form.reload)

    def _mistype(self, command, meanwhile):
        self._interrupt(f"echo typo >>{CONFIGURATION}; {command} || true")
        meanwhile()
        # Docker would obey on a standby too, so the operator uses the guard for scheduled jobs.
        correct = f"sed -i /^typo/d {CONFIGURATION}"
        self._interrupt(f"{correct}; {command}", f"{correct}; dqlitefs leads {DIRECTORY} && {command} || true")

    def mistype_reload(self):
        self._mistype(self.form.reload, lambda: time.sleep(2))

    def _mistype_restart(self, meanwhile):
        self._mistype(self._command("restart", "proxy"), meanwhile)
        self.had_turn.add(self.serving)
        return 1

    def mistype(self):
        """The correction comes at any point of the supervisor's own attempts."""
        return self._mistype_restart(lambda: time.sleep(self.random.uniform(0, 3)))

    def mistype_until_takeover(self):
        """For a failing part, each machine gets one turn. A further one may take five minutes."""
        others = set(self.cluster) - {self.serving}
        if others <= self.had_turn:
            return self._mistype_restart(lambda: time.sleep(10))
        return self._mistype_restart(
            lambda: self._expect("a standby takes over", lambda: any("proxy" in instances(m) for m in others))
        )

    def stop_timer(self):
        """It stays stopped during later steps. The supervisor would see that only within a minute, so the worker
        restarts too."""
        self._both(f"{self._command('stop', 'timer')}; {self._command('restart', 'worker')}")
        time.sleep(FIRST_CHECK + 2)

    def start_timer(self):
        self._both(self._command("start", "timer"))
        for machine in (self.twin, self.serving):
            wait(f"the job runs on {machine}", lambda machine=machine: "job" in instances(machine))

    def end_worker(self):
        """It exits with 0, as after its limit of jobs."""
        before = {machine: instances(machine)["worker"] for machine in (self.twin, self.serving)}
        self._both(f"touch {QUIT}")
        wait("it has ended", lambda: all(instances(m).get("worker") != began for m, began in before.items()))

    def _cut_off_mail(self):
        self._everywhere(lambda machine: machine.sh(f"touch {NO_MAIL}"))
        time.sleep(MAIL_OUTAGE)
        self._everywhere(lambda machine: machine.sh(f"rm {NO_MAIL}"))
        self.had_turn |= set(self.cluster)
        return len(self.cluster) - 1  # each machine gets one turn

    def fail_worker(self):
        return self.random.choice([self._cut_off_mail, self.fail_worker_and_restart])()

    def fail_worker_and_restart(self):
        moves = self._cut_off_mail()
        self._both(self._command("restart", "worker"), f"dqlitefs app start {DIRECTORY}")
        return moves

    def shut_clients_out(self):
        """All parts run and the health check passes, so only the URL shows it. Nothing else fails the strict check."""

        def is_ok():
            return "site answered" in self.serving.sh(f"{STRICT}; dqlitefs status {DIRECTORY}")

        def have_all_judged():
            return {machine for when, machine, _ in self.watch.verdicts[:] if when > began} == set(self.cluster)

        wait("the strict check passes", is_ok)
        began, gates = time.monotonic(), [machine.root / CLOSED[1:] for machine in self.machines]
        for gate in gates:
            gate.touch()
        time.sleep(URL_ALARM)
        wait("each machine has been asked", have_all_judged)
        for gate in gates:
            gate.unlink()
        self.excused += 0.05 * URL_ALARM  # for so long, the two clients do not keep the same pace
        self._expect("the strict check passes again", is_ok)

    def upgrade(self):
        """As docs/operations.md has it: the site is down during `app exec`, and needrestart comes after."""
        allow_ssh(self.cluster)
        self._release()
        for machine in self.machines:
            command = self.form.upgrade if machine is self.twin else self.form.upgrade_stopped
            machine.write("/root/upgrade", f"export DEBIAN_FRONTEND=noninteractive\n{command}\n{NEW_LIBRARY}")
        script = "sh -e /root/upgrade"
        self.excused += self._both(script, f"dqlitefs app exec {DIRECTORY} --all -- {script} </dev/null")[1]
        for machine in self.random.sample(self.cluster, len(self.cluster)):
            self._await_spare_node(machine)
            machine.sh(f"DEBIAN_FRONTEND=noninteractive needrestart -l -r a; dqlitefs wait {DIRECTORY}")
        return len(self.cluster)  # each restart of a node may meet the leader

    def _reboot(self, machine):
        """Half of the time as docs/operations.md has it, and otherwise as on any machine."""
        self._await_spare_node(machine)
        if self.random.random() < 0.5:
            machine.sh("dqlitefs drain")
        with self.watch.without(machine):
            reboot([machine, self.twin])
        machine.sh("dqlitefs wait")
        self._await_spare_node(machine)

    def reboot_leader(self):
        self._reboot(self.serving)
        return 1

    def reboot_standby(self):
        self._reboot(self.random.choice([machine for machine in self.cluster if machine is not self.serving]))

    @contextmanager
    def _without_provider(self):
        self.provider.state = "fails"
        time.sleep(2 * CLAIM_FRESH)
        yield
        self.provider.state = "works"
        self._expect("the claim succeeds", lambda: "claim-failed" not in self.serving.run(STRICT).out)

    def drain_without_provider(self):
        self._await_spare_node(self.serving)
        with self._without_provider():
            if "not follow a move" not in self.serving.run("dqlitefs drain").err:
                self._find("the drain was not refused")

    def reboot_without_provider(self):
        """The application leaves with the shutdown, and returns when the next leader's claim has failed."""
        self._await_spare_node(self.serving)
        with self._without_provider():
            with self.watch.without(self.serving):
                reboot([self.serving, self.twin])
            self.clients[0].first_answer_after(time.monotonic())
        self.excused += CLAIM_ALARM
        return 2

    def fail_worker_without_provider(self):
        with self._without_provider():
            self._everywhere(lambda machine: machine.sh(f"touch {NO_MAIL}"))
            time.sleep(MAIL_OUTAGE)
            self._everywhere(lambda machine: machine.sh(f"rm {NO_MAIL}"))
            self._both(self._command("restart", "worker"), f"dqlitefs app start {DIRECTORY}")

    # ---- The checks

    def _find(self, text, step=None):
        self.findings.append(f"{step or self.step}: {text}")
        print("FINDING", self.findings[-1], flush=True)

    def _expect(self, what, check):
        try:
            wait(what, check)
        except AssertionError as error:
            self._find(error)

    def _play(self, name, start):
        self.excused, first = 0, self.serving
        stated = getattr(self, name)() or 0
        self.serving = self._await_whole()
        time.sleep(INTERVAL)
        end = time.monotonic()
        moves = self.watch.moves(first, start, end)
        clustered = self.clients[0].unanswered(start, end)
        plain = self.clients[1].unanswered(max(start, self.timed), end)
        own_restart = self.own_restart
        if moves:  # the load may have changed before or after them
            self.own_restart = self._time_own_restart()
            self.timed = self.clients[1].first_answer_after(time.monotonic())
            own_restart = max(own_restart, self.own_restart)
        # Each of the two counts can be off by one request.
        limit = plain + self.excused + min(moves, stated) * (MOVE + own_restart) + 2 * INTERVAL
        print(f"{moves} moves to {self.serving}; unanswered {clustered} s, twin {plain} s, limit {limit:.1f} s")
        if clustered > limit:
            self._find(f"the cluster was unanswered for {clustered} s, and the twin for {plain} s")
        if moves > stated:
            self._find(f"{moves} moves instead of at most {stated}")
        return end

    def play(self, steps):
        """Returns the findings."""
        with ExitStack() as stack:
            hosts = (ADDRESS, self.twin.address)
            self.clients = [stack.enter_context(Client(self.twin.segment, host)) for host in hosts]
            self.watch = stack.enter_context(Watch(self.cluster, self.clients[0]))
            self._await_whole()
            starts = [time.monotonic()]
            try:
                for number, name in enumerate(steps, 1):
                    self.step = f"step {number}, {name}"
                    self.played.append(self.step)
                    print(time.strftime("%T"), self.step, flush=True)
                    starts.append(self._play(name, starts[-1]))
                assert self.clients[0].lost() == set()
            except AssertionError as error:
                self._find(f"the history ends here: {error}")
                starts.append(time.monotonic())
            time.sleep(FIRST_CHECK if self.watch.alarms[-1:] > [(time.monotonic() - FIRST_CHECK,)] else 0)
        for step, period in zip(self.played, itertools.pairwise(starts), strict=False):
            for part in self.watch.doubles(*period):
                self._find(f"the {part} ran on two machines", step)
            if alarms := self.watch.false_alarms(*period):
                self._find(f"status said 'runs on no node' while the client was served, on {alarms}", step)
            if alarms := self.watch.false_url_alarms(*period):
                self._find(f"url-down held after the client was served for {URL_ALL_CLEAR} s, on {alarms}", step)
            if oks := self.watch.false_oks(*period):
                self._find(f"the strict check passed after the client was unserved for {URL_ALARM} s, on {oks}", step)
        return self.findings


def check(directory, form, seed, steps, is_shuffled, first=(), is_rented=False):
    with lan.booted_machines(directory, FORMS[form].system(), 4) as machines, ExitStack() as stack:
        provider = stack.enter_context(rented(machines[:-1], ADDRESS)) if is_rented else None
        history = History(machines, form, seed, provider)
        findings = history.play([*first, *(history.random.sample(steps, len(steps)) if is_shuffled else steps)])
        for machine in machines:
            units = "-u 'dqlitefs*' -u app -u nginx -u worker"
            print(f"=== {machine}\n{machine.is_on() and machine.run(f'journalctl -o short-precise {units}').out}")
    assert not findings, "\n".join(findings)


def test_short_day_costs_the_cluster_only_its_moves(directory):
    check(directory, "units", 1, SHORT, is_shuffled=False)


@pytest.mark.soak
def test_provider_that_fails_costs_the_cluster_only_its_moves(directory):
    check(directory, "units", 1, RENTED, is_shuffled=False, is_rented=True)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, SEEDS + 1))
@pytest.mark.parametrize("form", FORMS)
def test_everyday_steps_cost_the_cluster_only_its_moves(directory, form, seed):
    """The longest step comes in one of each seed's two histories."""
    first = ["shut_clients_out"] if (form == "units") == bool(seed % 2) else []
    check(directory, form, seed, LONG, is_shuffled=True, first=first)
