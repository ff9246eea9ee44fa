"""dqlitefs-init, with which the Helm chart runs an image's init as process 1."""

import subprocess

import pytest
from debian import TOP, output
from harness import run

CAP_SYS_ADMIN = 21


@pytest.fixture(scope="module")
def init(tmp_path_factory):
    program = tmp_path_factory.mktemp("init") / "dqlitefs-init"
    output("cc", "-Wall", "-Werror", "-static", "-o", program, TOP / "packaging/image/dqlitefs-init.c")
    return program


@pytest.mark.parametrize("user", ["0", "1000"])
def test_command_is_process_one_without_the_right_to_mount(init, user):
    script = "echo $$ >>/dev/stdout; cat /proc/1/comm; id -u; id -G; sed -n 's/CapPrm://p' /proc/1/status; exit 7"
    result = run([init, user, "1001", "sh", "-c", script])
    *identity, capabilities = result.out.split()
    assert (result.code, identity) == (7, ["1", "sh", user, "1001"])
    assert not int(capabilities, 16) >> CAP_SYS_ADMIN & 1


def test_hidden_part_of_proc_stays_hidden(init, tmp_path):
    (tmp_path / "mask").write_text("hidden")
    script = 'mount --bind "$1" /proc/uptime; "$0" 0 0 cat /proc/uptime'
    assert output("unshare", "--mount", "sh", "-ec", script, init, tmp_path / "mask") == "hidden"


@pytest.mark.parametrize("ending, code", [("terminate", 5), ("kill", -9)])
def test_signal_ends_all_processes_of_the_command(init, ending, code):
    script = "trap 'exit 5' TERM; setsid sleep 120 & echo ready; wait"
    with subprocess.Popen([init, "1000", "1000", "sh", "-c", script], stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"ready\n"
        getattr(process, ending)()
        process.communicate(timeout=60)  # a survivor would keep the pipe open
        assert process.returncode == code
