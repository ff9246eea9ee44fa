"""What happens while the victims are stopped. Each event includes a rival, which attempts its own transaction."""

import signal
from functools import partial
from typing import Callable, NamedTuple

import harness
from application import DEAD, NOWHERE, STOPPED, settle_or_block
from batch import PATIENT_MS
from modes import FILES, INTRUSION, WRITE

REPLACEMENT = "new.db"


def create(batch, node=None, skipped=0):
    runs = []
    for case in batch:
        directory = case.directory(node or batch.home)
        steps = ["mkdir", directory]
        for file in [] if case.mode.creates else case.mode.files[skipped:]:
            steps += [*case.mode.creation(directory / file), "close"]
        runs.append(case.operator.start(steps))
    batch.prepare(runs)


def create_away(batch):
    """The victim's calls then have to wait for the delegation."""
    create(batch, batch.away())


def create_by_sibling(batch):
    create(batch, skipped=1)
    runs = []
    for case in batch:
        path = case.database(batch.home)
        runs.append(case.sibling.start(["open", path] if case.mode.creates else case.mode.creation(path)))
    batch.prepare(runs)


def create_with_replacement(batch):
    create(batch)
    scripts = {case: case.mode.creation(case.directory(batch.home) / REPLACEMENT, version=1) for case in batch}
    batch.prepare([case.operator.start([*steps, "close"]) for case, steps in scripts.items()])


def rival_next_door(batch):
    for case in batch:
        case.transact("neighbor", case.neighbor, batch.home, busy_ms=0)
    batch.give_time()


def rival_away(batch):
    away = batch.away()
    for case in batch:
        case.transact("remote", case.remote, away)
    batch.give_time()


def rival_takes_over(batch):
    """The victims' node is paused or dead, so their locks stop nobody."""
    batch.cluster.wait_follows()
    away = batch.away()
    for case in batch:
        case.transact("remote", case.remote, away, PATIENT_MS)
    batch.settle()


def rival_reopens(batch, midway=False):
    """With `midway`, it stops when it has written one page of the database, until the victim has ended."""
    threads = [case.reopener() for case in batch]
    for case, thread in zip(batch, threads):
        case.transact("reopened", thread, batch.home, stop=f"write({FILES['main']})" if midway else NOWHERE)
    batch.give_time()
    if midway:
        for thread in threads:
            thread.go(1)
        batch.give_time()


def intrude(batch, cases):
    """These victims have read. In any journal mode, their locks must keep this out."""
    for case in cases:
        case.chores["intruder"] = case.operator.start(["open", case.database(batch.home), INTRUSION, "close"])
    batch.settle()


def overtake_in_kernel(batch, cases):
    """A lock that is taken between SQLite's check and the start of close(2) is lost on a local disk too. So a victim
    goes on only when that call has returned, or waits for the daemon."""
    batch.home.pause()
    for case in cases:
        case.sibling.go()
    settle_or_block(batch.threads())
    for case in cases:
        case.victim.go(WRITE)
    settle_or_block(batch.threads())
    batch.home.resume()


def overtake_in_daemon(batch, cases):
    """The daemon serves the locks. It cannot tell a late close(2) from one whose request has waited in a queue."""
    for case in cases:
        case.victim.go(WRITE)
    batch.give_time()
    for case in cases:
        case.sibling.go()


def close_beside(batch, is_open=False):
    """If SQLite decides to close the file, the victim overtakes that call. It stops again when it has read."""
    while holders := [case.victim for case in batch if case.victim.state == STOPPED and case.victim.holds_mutex]:
        for victim in holders:
            victim.go(1)
        batch.settle()
    for case in batch:
        steps = ["close"] if is_open else ["open", case.database(batch.home), "close"]
        case.chores["close"] = case.sibling.start(steps, f"close({FILES['main']})")
    batch.settle()
    closing = [case for case in batch if case.sibling.state == STOPPED]
    overtake = overtake_in_daemon if batch.setup.writers == "all" else overtake_in_kernel
    overtake(batch, closing)
    batch.settle()
    intrude(batch, [case for case in closing if case.victim.state == STOPPED])
    rival_next_door(batch)


def open_beside(batch):
    for case in batch:
        case.transact("sibling", case.sibling if case.reopener() is case.sibling else case.operator, batch.home, 0)
    batch.give_time()
    rival_next_door(batch)


def kill(batch):
    for case in batch:
        case.application.process.kill()
        case.victim.state, case.was_killed = DEAD, True
    for case in batch:
        harness.end_process(case.application.process)
    rival_away(batch)


def interrupt(batch):
    batch.home.pause()
    batch.go(1)
    settle_or_block(batch.threads())
    for case in batch:
        case.application.process.send_signal(signal.SIGUSR1)
    batch.home.resume()
    batch.settle()
    rival_next_door(batch)


def pause(batch):
    batch.home.pause()
    rival_takes_over(batch)
    batch.go()
    settle_or_block(batch.threads())
    batch.home.resume()


def lose_delegation(batch):
    batch.home.pause()
    rival_takes_over(batch)
    batch.home.resume()
    batch.cluster.wait_follows()
    rival_next_door(batch)


def restart(batch, midway=False):
    batch.home.kill9()
    batch.home.start()
    batch.cluster.wait_voters()
    batch.wait_recovered()
    rival_reopens(batch, midway)


def unmount_lazily(node):
    result = harness.run(["umount", "--lazy", "--no-canonicalize", "--internal-only", node.mnt])
    assert result.code == 0, result


def detach(batch, is_noticed=True):
    if is_noticed:
        unmount_lazily(batch.home)
    else:
        batch.home.pause()
        unmount_lazily(batch.home)
        batch.go()
        settle_or_block(batch.threads())
        batch.home.resume()
    rival_away(batch)
    batch.finish()
    batch.home.wait_ended()
    batch.home.start()
    batch.cluster.wait_voters()


def revoke(batch, midway=False):
    # A rename on another node revokes the handles in every journal mode. It waits for no paused victim.
    batch.home.pause()
    rival_takes_over(batch)
    away = batch.away()
    paths = {case: (case.database(away), case.directory(away) / "aside.db") for case in batch}
    batch.prepare([case.operator.start(["rename", a, b, "rename", b, a]) for case, (a, b) in paths.items()])
    batch.home.resume()
    batch.wait_recovered()
    rival_reopens(batch, midway)


def replace(batch, midway=False):
    for case in batch:
        steps = ["rename", case.directory(batch.home) / REPLACEMENT, case.database(batch.home)]
        case.chores["replace"] = case.operator.start(steps)
    batch.give_time()
    rival_reopens(batch, midway)


class Event(NamedTuple):
    text: str
    happen: Callable
    prepare: Callable = create
    is_healthy: bool = False  # no call may fail
    is_in_process: bool = False  # SQLite would delay it to a later point while the victim holds a mutex
    needs_journal: bool = False  # it is about the name of the rollback journal
    options: tuple = ()  # of the nodes

    def midway(self):
        text = "the same, and the victim goes on in the middle of the rival's commit"
        return self._replace(text=text, happen=partial(self.happen, midway=True), needs_journal=True)


BESIDE = {"is_healthy": True, "is_in_process": True}
IMPATIENT = ("--election-timeout", "1500")
RESTART = Event("the daemon is killed and started, and the process reopens", restart)
REVOKE = Event("the handles are revoked, and the process reopens", revoke, options=(*IMPATIENT, "--reader-limit", "1"))
REPLACE = Event("a rename replaces the database, and the process reopens", replace, create_with_replacement)

EVENTS = {
    "close": Event("another thread closes a connection", close_beside, **BESIDE),
    "close-creator": Event(
        "that connection has created the database", partial(close_beside, is_open=True), create_by_sibling, **BESIDE
    ),
    "open": Event("another thread opens a connection and writes", open_beside, **BESIDE),
    "signal": Event("a handled signal arrives during the call", interrupt, create_away, is_healthy=True),
    "handover": Event("a writer on another node asks for the delegation", rival_away, is_healthy=True),
    "kill": Event("the application is killed", kill),
    "pause": Event("the daemon is paused, also while the victim goes on", pause, options=IMPATIENT),
    "delegation": Event("the node has lost the delegation, and is back", lose_delegation, options=IMPATIENT),
    "detach": Event("umount -l", detach),
    "detach-early": Event(
        "the victim goes on before the daemon notices that", partial(detach, is_noticed=False), needs_journal=True
    ),
    "restart": RESTART,
    "restart-midway": RESTART.midway(),
    "revoke": REVOKE,
    "revoke-midway": REVOKE.midway(),
    "replace": REPLACE,
    "replace-midway": REPLACE.midway(),
}
