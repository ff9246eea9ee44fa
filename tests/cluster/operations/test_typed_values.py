"""Values as people type them, in flags and in files that an editor has saved."""

import subprocess

import pytest
from harness import PROGRAM, Cluster, Node, run, until


def mount_nowhere(tmp_path, *words):
    """Runs `mount` for a missing directory, which it reports only after it has accepted every option."""
    return run([PROGRAM, "mount", str(tmp_path / "missing/mnt"), "--data", str(tmp_path / "data"), *words])


@pytest.mark.parametrize(
    "option, value",
    [
        ("join", "127.0.0.1:1, 127.0.0.1:2"),
        ("log-size", "1GiB"),
        ("max-file", "1.5 GB"),
        ("scrub-rate", "20MB/s"),
        ("commit-timeout", "5s"),
        ("election-timeout", "1s"),
        ("replace-after", "10m"),
        ("reader-limit", "never"),
        ("follow-writer", "no"),
    ],
)
def test_ordinary_form_is_accepted_as_flag_and_in_a_file(tmp_path, option, value):
    config = tmp_path / "node.conf"
    config.write_text(f"{option} = {value} ; a comment\n")
    for words in ([f"--{option}", value], ["--config", str(config)]):
        result = mount_nowhere(tmp_path, *words)
        assert result.code == 1 and "does not exist" in result.err, result


@pytest.mark.parametrize(
    "words, cause",
    [
        (["--log-size", "1,5G"], "a comma is ambiguous"),
        (["--log-size", "64"], "too small"),
        (["--commit-timeout", "5000"], "a number of seconds"),
        (["--election-timeout", "5"], "a number of milliseconds"),
        (["--replace-after", "1:30"], "a colon is ambiguous"),
    ],
)
def test_ambiguous_value_is_refused_with_its_cause(tmp_path, words, cause):
    result = mount_nowhere(tmp_path, *words)
    assert result.code == 2 and cause in result.err and result.err.count("\n") == 1, result


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_token_file_is_read_in_every_form(shared_node, tmp_path, encoding):
    token = run([PROGRAM, "member", "token", str(shared_node.mnt), "--minutes", "2h"]).out.strip()
    path = tmp_path / "token"
    path.write_bytes(f"# for n2\r\n\r\n {token} \r\n".encode(encoding))
    result = mount_nowhere(tmp_path, "--join", shared_node.address, "--token", str(path))
    assert result.code == 1 and "does not exist" in result.err, result


@pytest.mark.parametrize(
    ("option", "content", "cause"),
    [
        ("--token", "0123\n".encode("utf-16"), "UTF-16, or not text: save it as UTF-8"),
        ("--config", "xattrs\n".encode("utf-16-be"), "UTF-16, or not text: save it as UTF-8"),
        ("--token", "\u00a00123\n".encode(), "no-break space"),
        ("--config", "local = *.log,\u00a0*.tmp\n".encode(), "no-break space"),
        ("--config", "OPTIONS=--local *.log\u00a0\n".encode(), "no-break space"),
        ("--config", "local = '*.{log,\u00a0tmp}'\n".encode(), "no-break space"),
    ],
    ids=range(6),
)
def test_utf16_and_no_break_spaces_are_refused_with_their_cause(tmp_path, option, content, cause):
    (tmp_path / "file").write_bytes(content)
    result = mount_nowhere(tmp_path, option, str(tmp_path / "file"))
    assert result.code == 2 and cause in result.err and result.err.count("\n") == 1, result


def configured_node(workspace, text):
    """A node that takes its data directory from a file with a byte order mark and CRLF."""
    config = workspace.base / "node.conf"
    config.write_bytes(text.replace("\n", " \r\n").encode("utf-8-sig"))
    node = Node(workspace, "n1", options=["--config", str(config)])
    command = node.command()
    at = command.index("--data")
    node.command = lambda join=None: command[:at] + command[at + 2:]
    return node


def test_comment_and_list_in_a_file_mean_what_they_say(workspace):
    data = workspace.base / "n1" / "data"
    node = configured_node(workspace, f"data = {data} ; the SSD\nlocal = *.log, *.tmp\n").start()
    assert (data / ".dqlitefs" / "node").exists()
    for name in ("a.log", "b.tmp", "c.txt"):
        assert run(["sh", "-c", 'echo text >"$0"', str(node.path(name))]).code == 0
    assert node.status()["files"]["count"] == 1


def test_data_directory_named_with_its_comment_stays_in_use(workspace):
    """Earlier versions created such a directory, so it may hold the only copy of the data."""
    short = workspace.base / "short"
    whole = workspace.base / "short ; the SSD"
    whole.mkdir()
    node = configured_node(workspace, f"data = {whole}\n")
    node.data = whole
    node.start()
    assert (whole / ".dqlitefs" / "node").exists() and not short.exists()
    assert "starts no comment" in node.log_text()


def test_identity_file_saved_by_an_editor_is_read(node):
    name = node.status()["node"]
    node.stop()
    path = node.data / ".dqlitefs" / "node"
    path.write_bytes(path.read_text().replace("\n", " \r\n").encode("utf-8-sig"))
    assert node.start().status()["node"] == name


def test_run_prints_what_it_waits_for(workspace):
    follower = Cluster(workspace, 2).start().followers()[0]
    errors = workspace.base / "run.err"
    with open(errors, "wb") as to:
        command = [PROGRAM, "run", str(follower.mnt), "--on-leader", "--settle", "200ms", "--", "true"]
        workspace.children.append(subprocess.Popen(command, stderr=to))
    until("it names the leadership", lambda: "true starts when this node becomes the leader" in errors.read_text())
    follower.kill9()
    until("it names the daemon", lambda: "the daemon does not answer" in errors.read_text())
