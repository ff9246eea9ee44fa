"""Judges one case by docs/guarantees.md. The two functions that begin with `may_` are the only excuses."""

from sqlite3 import SQLITE_BUSY, SQLITE_CORRUPT, SQLITE_FULL, SQLITE_NOTADB

from modes import CONTENTS, FILES, INTEGRITY, INTRUSION, READ, WRITE

ACKNOWLEDGED, REFUSED, UNKNOWN = "acknowledged", "refused", "unknown"


def outcome(run):
    if run.has_passed("COMMIT"):
        return ACKNOWLEDGED
    if "COMMIT" not in run.steps or run.code in (SQLITE_BUSY, SQLITE_FULL):
        return REFUSED
    return UNKNOWN


def may_be_lost(case, event, name, setup):
    """Without a journal file and with synchronous=OFF, only SQLite's unlock can fail, which `single` leaves to
    the kernel."""
    is_struck = not event.is_healthy and not case.was_killed and setup.writers == "single"
    return case.mode.has_no_journal_file and not case.mode.is_synchronous and is_struck and name == "victim"


def may_be_damaged(case, setup):
    """As on a local disk, a killed writer without a journal file leaves what it has written. The daemon does better
    if it can see the process."""
    last_step = "".join(case.transactions["victim"].steps[-1:])
    was_writing = case.was_killed and last_step.startswith((WRITE, "COMMIT"))
    return was_writing and case.mode.has_no_journal_file and setup.namespace == "outside"


def check_calls(case, event):
    for name, run in {**case.transactions, **case.chores}.items():
        if not run.has_ended and not (case.was_killed and name == "victim"):
            yield f"the process of {name} has died"
        elif run.has_passed(INTRUSION):
            yield "victim has lost its lock"
        elif run.code in (SQLITE_CORRUPT, SQLITE_NOTADB) or (name == "last" and run.error):
            yield f"{name} got {run.error}"
        elif event.is_healthy and (run.failed_calls or (run.error and run.code != SQLITE_BUSY)):
            yield f"on a healthy cluster, {name} got {(run.failed_calls or [run.error])[0]}"


def check_soundness(case):
    for file, runs in case.inspections.items():
        for node, run in runs.items():
            if run.error or run.rows.get(INTEGRITY) != ["ok"]:
                yield f"{file} is not sound on {node}: {run.error or 'integrity_check lists defects'}"
            elif run.rows.get(CONTENTS[0]) != run.rows.get(CONTENTS[1]):
                yield f"{file} holds part of a transaction on {node}"


def check_equality(case):
    for file, runs in case.inspections.items():
        for node, run in runs.items():
            if run.rows != runs["home"].rows:
                yield f"{file} differs between home and {node}"


def check_transactions(case, event, setup):
    found = {file: runs["home"].rows for file, runs in case.inspections.items()}
    version = found[FILES["main"]][READ]
    if "replace" in case.chores and case.chores["replace"].has_passed("rename") and version != ["1"]:
        yield "the replaced database is back"
    for name, run in case.transactions.items():
        counts = {file: rows.get(CONTENTS[0], []).count(name) for file, rows in found.items()}
        # A transaction on the replaced database has gone with it.
        if run.rows.get(READ, version) != version and counts.pop(FILES["main"]):
            yield f"{name} has read one database and written another"
        seen = set(counts.values())
        if len(seen) > 1:
            yield f"{name} ({outcome(run)}) is in only one of two databases"
        elif seen - {0, 1}:
            yield f"{name} has committed twice"
        elif seen == {1} and outcome(run) == REFUSED:
            yield f"{name} was refused, and is there"
        elif seen == {0} and outcome(run) == ACKNOWLEDGED and not may_be_lost(case, event, name, setup):
            yield f"{name} was acknowledged, and is lost"


def check(case, event, setup):
    """Returns the findings, the gravest first."""
    if may_be_damaged(case, setup):
        return list(check_equality(case))
    damage = [*check_soundness(case), *check_equality(case)]
    return (damage or list(check_transactions(case, event, setup))) + list(check_calls(case, event))
