"""What the mount does otherwise than a local disk, and is to: each is a row of
docs/limits.md. A case marks the step that meets one; a difference anywhere else is a failure, and so
is a marked step that differs no longer."""

from differ import Known

SPILL_AND_ROLLBACK_TO = Known(
    "old SQLite",
    "the frames of such a transaction have checksums that no recovery would accept",
    "SQLITE_IOERR*",
)
SPILL_MENDED = (3, 50, 2)  # the first release that writes them

ALL = [SPILL_AND_ROLLBACK_TO]


def rows_missing(limits):
    """Known differences whose row is not in docs/limits.md."""
    rows = {line.split("|")[1].strip() for line in limits.splitlines() if line.startswith("|")}
    return [known.row for known in ALL if known.row not in rows]
