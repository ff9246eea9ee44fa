"""What a dead process has left on a node harms no program that starts there later."""

import os
import socket

import pytest

from interpreters import Program

LEFT = ["app.pid", "repo/refs/main.lock", "x.lck", ".~lock.report.odt#"]


def leave_files(node, text):
    node.path("repo/refs").mkdir(parents=True, exist_ok=True)
    for name in LEFT:
        node.path(name).write_text(text)


def test_crash_moves_lock_files_and_sockets_aside(node):
    node.stop()
    node.options += ["--local=*.log", "--local=yarn.lock"]
    node.start()
    leave_files(node, "4711")
    for name in "app.log", "yarn.lock":
        node.path(name).write_text("content")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(node.path("socket")))
    node.kill9()
    node.start()
    assert sorted(os.listdir(node.mnt)) == ["app.log", "repo", "yarn.lock"]
    assert not os.listdir(node.path("repo/refs"))
    for name in LEFT:
        assert (node.data / ".dqlitefs/abandoned/1" / name).read_text() == "4711"
        assert f"of the data directory name={name}" in node.log_text()


def test_files_of_the_last_three_crashes_are_kept(node):
    for crash in "a", "b", "c", "d", None:
        if crash:
            leave_files(node, crash)
        node.kill9()
        node.start()
    kept = sorted((node.data / ".dqlitefs/abandoned").iterdir())
    assert [(folder / "app.pid").read_text() for folder in kept] == ["d", "c", "b"]


def test_large_files_outlast_any_number_of_crashes(node):
    node.path("drawing.pid").write_text("valve" * 1000)
    for crash in "abcd":
        leave_files(node, crash)
        node.path("index.lock").write_text(crash * 5000)
        node.kill9()
        node.start()
        assert sorted(os.listdir(node.mnt)) == ["drawing.pid", "repo"]
    assert node.path("drawing.pid").read_text() == "valve" * 1000
    kept = node.data.glob(".dqlitefs/abandoned/*/index.lock")
    assert sorted(file.read_text() for file in kept) == [crash * 5000 for crash in "abcd"]


@pytest.mark.parametrize("held", ["data", "app.pid"])
def test_clean_stop_keeps_them_unless_it_cuts_a_program_off(node, held):
    leave_files(node, "4711")
    node.stop()
    node.start()
    assert all(node.path(name).exists() for name in LEFT)
    Program(node).do(f"fd = open('{held}', O_WRONLY | O_CREAT); write(fd, b'x'); fsync(fd)")
    node.process.terminate()
    node.wait_ended()
    node.start()
    assert not any(node.path(name).exists() for name in LEFT)


def test_new_process_rotates_a_log_whose_last_writes_were_lost(node):
    node.stop()
    node.options.append("--commit-interval=3600")
    node.start()
    writer = Program(node)
    writer.do("for name in 'ab': write(open(name, O_WRONLY | O_CREAT), b'text')")
    node.kill9()
    node.start()
    assert Program(node).value("rename('a', 'a.1')") is None
    assert writer.value(f"rename('{node.path('b')}', '{node.path('b.1')}')") == "EIO"
