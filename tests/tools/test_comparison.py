"""The check finds each kind of difference, and excuses only the bytes of a database that came with side files."""

import pytest
from batch import Case, compare_trees
from harness import run
from tools import TOOLS

KEEP_TIME = "; touch -r ../b/app.db app.db"


def findings(base, content, change):
    """Runs a case with a local directory in place of the mount, and changes the result before the comparison."""
    case = Case(base, 1, "cp-archive", "db", content)
    case.run(base, base)
    assert run(["sh", "-ec", change], cwd=base / case.title / "a").code == 0
    compare_trees([case], base, "here")
    return "\n".join(case.findings)


@pytest.mark.parametrize(
    "content, change, finding",
    [
        ("wal", "rm app.db", "app.db is missing"),
        ("wal", "touch app.db-wal", "app.db-wal is extra"),
        ("wal", "printf x | dd of=app.db bs=1 seek=27 conv=notrunc" + KEEP_TIME, "app.db: bytes"),
        ("padded", "truncate -s -1 app.db" + KEEP_TIME, "app.db: size"),
        ("zeros", "chmod 600 app.db", "app.db: mode"),
        ("zeros", "touch app.db", "app.db: mtime"),
        ("zeros", "ln -f app.db ../b", "b/app.db: inode"),
        ("zeros", "ln app.db ../../outside", "app.db: links"),
        ("with-wal", "rm app.db-wal", "rows is 1 rows"),
        ("with-wal", "rm app.db", "app.db-wal is extra"),
        ("with-wal", "touch notes-wal", "notes-wal is extra"),
        ("hot-journal", "rm app.db-journal", "a/app.db: "),
    ],
)
def test_changed_tree_is_found(tmp_path, content, change, finding):
    assert finding in findings(tmp_path, content, change)


@pytest.mark.parametrize("content", ["with-wal", "hot-journal"])
def test_database_that_absorbed_its_side_file_is_equal(tmp_path, content):
    change = "sqlite3 app.db 'SELECT count(*) FROM t'; test \"$(echo app*)\" = app.db"
    assert findings(tmp_path, content, change) == ""


@pytest.mark.parametrize(
    "command, finding", [("test -d ../in", "exits with 1"), ('test -d ../in || touch "$OUT/x"', "x is extra")]
)
def test_tool_that_behaves_differently_is_found(tmp_path, monkeypatch, command, finding):
    monkeypatch.setitem(TOOLS, "uneven", [command, "true"])
    case = Case(tmp_path, 1, "uneven", "plain", "empty")
    case.run(tmp_path, tmp_path)
    assert finding in "".join(case.findings)
