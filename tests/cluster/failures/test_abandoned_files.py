"""What a dead process has left on a node harms no program that starts there later."""

import os
import socket

import pytest

from interpreters import Program


def leave_socket(node):
    node.path("run").mkdir()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(node.path("run/socket")))


def test_crash_removes_sockets_and_keeps_files(node):
    node.stop()
    node.options.append("--local=*.pid")
    node.start()
    leave_socket(node)
    for name in "run/app.pid", "run/app.lock":
        node.path(name).write_text("4711")
    node.kill9()
    node.start()
    assert sorted(os.listdir(node.path("run"))) == ["app.lock", "app.pid"]
    assert "removed a socket that a crash has left name=run/socket" in node.log_text()


@pytest.mark.parametrize("held", ["data", "etilqs_local"])
def test_clean_stop_keeps_a_socket_unless_it_cuts_a_program_off(node, held):
    leave_socket(node)
    node.stop()
    node.start()
    assert node.path("run/socket").exists()
    Program(node).do(f"fd = open('{held}', O_WRONLY | O_CREAT); write(fd, b'x'); fsync(fd)")
    node.process.terminate()
    node.wait_ended()
    node.start()
    assert not node.path("run/socket").exists()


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
