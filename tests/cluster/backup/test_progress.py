"""Long commands show progress: a bar on a terminal, and lines with --progress."""

import os
import re
import select
import subprocess
from contextlib import suppress

import pytest

from archives import Archiver
from fetching import fill, outgrow
from harness import PROGRAM, Cluster, Network, run, sql, until

ERASE = "\r\033[K"


def phases(*arguments):
    """{phase: (total, unit)} of a command that succeeds with --progress."""
    result = run([PROGRAM, *arguments, "--progress"], 120)
    lines = [re.fullmatch(r"([a-z ]+): \d+ of (\d+) (\w+), \d+%", line) for line in result.err.splitlines()]
    assert result.code == 0 and all(lines) and "%" not in result.out, result
    return {line[1]: (int(line[2]), line[3]) for line in lines}


def on_terminal(workspace, *arguments):
    """Returns all output, and the lines that stay on the screen."""
    outer, inner = os.openpty()
    process = subprocess.Popen([PROGRAM, *arguments], stdin=subprocess.DEVNULL, stdout=inner, stderr=inner)
    workspace.children.append(process)
    os.close(inner)
    output = b""
    with suppress(OSError):  # EIO, when the command has ended
        while select.select([outer], [], [], 120)[0]:
            output += os.read(outer, 4096)
    os.close(outer)
    process.wait(120)
    text = output.decode()
    return text, [line.rpartition(ERASE)[2] for line in text.split("\r\n")]


def test_backup_restore_and_verify_name_their_phases_and_totals(workspace, node):
    backup, archive = workspace.base / "backup.tar", workspace.base / "archive"
    tiny = workspace.base / "tiny.tar.gz"
    sql(node, "tiny.db", "CREATE TABLE t(x)")
    phases("backup", node.mnt, tiny)
    assert phases("restore", tiny, "--check")["checking"] == (tiny.stat().st_size, "bytes")
    node.path("tiny.db").unlink()
    fill(node, "a.db", 256)
    node.path("text").write_bytes(os.urandom(1 << 20))
    size = node.path("a.db").stat().st_size // 1024
    assert phases("backup", node.mnt, backup, "a.db")["backing up"] == (size, "KiB")
    found = phases("backup", node.mnt, backup)
    assert list(found) == ["copying", "applying", "backing up"]
    assert found["copying"] == found["backing up"] == (size + 1024, "KiB")
    assert phases("verify", node.mnt, "--json") == {"verifying": (size + 1024, "KiB")}
    whole = (backup.stat().st_size // 1024, "KiB")
    assert phases("restore", backup, node.mnt, "--force") == {"checking": whole, "restoring": whole}
    for arguments in (["backup", node.mnt, backup], ["verify", node.mnt], ["restore", backup, node.mnt, "--force"]):
        result = run([PROGRAM, *arguments], 120)
        assert result.code == 0 and not result.err, result

    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    sql(node, "a.db", "DELETE FROM t")
    assert archiver.end() == 0
    found = phases("restore", workspace.base / "out", "--list", f"ls {archive}", "--fetch", f'cp {archive}/"$1" "$2"')
    assert found["downloading"] == (2, "files") and found["checking the log"] == (1, "files")
    assert list(found)[2:] == ["checking the base", "unpacking the base", "unpacking the log", "applying"]


def test_bar_advances_and_leaves_only_the_messages(workspace, node):
    backup = workspace.base / "backup.tar"
    fill(node, "a.db", 256)
    text, screen = on_terminal(workspace, "backup", node.mnt, backup, "--rate", "1M")
    shares = [int(share) for share in re.findall(r"copying: \[#* *\] \d+ of \d+ KiB, (\d+)%", text)]
    assert shares[0] == 0 and shares == sorted(shares), text
    assert len(screen) == 2 and screen[0].startswith("backed up 1 database") and not screen[1], screen
    text, screen = on_terminal(workspace, "restore", backup, node.mnt)
    assert "checking: [" in text and screen[0] == "dqlitefs: the mount has a.db already" and not screen[-1], text
    text, screen = on_terminal(workspace, "verify", node.mnt)
    assert "verifying: [" in text and [line.split()[:1] for line in screen] == [["NAME"], ["a.db"], []], text


@pytest.mark.limit(240)
def test_wait_shows_the_snapshot_transfer_of_a_joining_node(workspace):
    network = Network(workspace, 2)
    options = ["--log-size", "4M", "--insecure"]
    leader, joiner = Cluster(workspace, 2, options, network.hosts, network.prefixes()).nodes
    leader.start()
    until("the node leads", lambda: leader.status()["leads"])
    rows = "INSERT INTO t SELECT value + 1000, randomblob(1000000) FROM generate_series(1, 9)"  # shown in MiB from 8 on
    sql(leader, "a.db", f"PRAGMA page_size=65536; CREATE TABLE t(i INTEGER PRIMARY KEY, x); {rows}")
    outgrow(leader, "a.db")
    total = leader.database("a.db")["pages"] * 65536
    qdisc = [*network.prefixes()[0], "tc", "qdisc"]
    slow = run([*qdisc, "add", "dev", "eth0", "root", "tbf", "rate", "500kbit", "burst", "16k", "latency", "200ms"])
    assert slow.code == 0, slow
    joiner.options += ["--role=standby"]
    joiner.start(leader.address, 60)
    assert until("the transfer runs", lambda: joiner.status()["fetch"]["of_bytes"], 60) == total
    result = run([PROGRAM, "wait", joiner.mnt, "--progress", "--timeout", "0.2"], 60)
    assert result.code == 1 and re.match(rf"snapshot transfer: \d+ of {total >> 20} MiB, \d+%\n", result.err), result
    assert run([*qdisc, "del", "dev", "eth0", "root"]).code == 0
    assert run([PROGRAM, "wait", joiner.mnt, "--timeout", "100"], 120).code == 0
