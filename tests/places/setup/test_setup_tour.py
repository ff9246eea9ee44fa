"""The tour with which a first `setup --machine` ends, and the scheduled ones."""

import json
import re
import shlex
import signal
import time

import pytest
from harness import until
from name_server import name_server
from notifiers import appends_to, messages_in, names_in
from small_app import SCRIPT, TOURED, UNTRIED, App, machines_for_setup, stop_all, wait
from sshd import allow_ssh

pytestmark = pytest.mark.soak  # OpenSSH is downloaded
PROMISE = "Any one machine may fail now"
LONGER_THAN_THE_DELAY = 80


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        yield machines


@pytest.fixture
def apps(machines):
    first = App(machines[0]).start_with_data()
    first.tours = True
    yield first, *(App(machine, like=first) for machine in machines[1:])
    stop_all(machines)


def break_start(apps, broken):
    """Breaks the application on one machine in a way that only a start shows."""
    check = f"test $(cat /etc/hostname) != {broken.machine} || {{ echo no such library >&2; exit 1; }}"
    for app in apps:
        app.machine.write(f"/srv/{app.name}.sh", f"{check}\n{SCRIPT}")


def test_only_the_first_setup_tours(apps):
    first = apps[0]
    assert json.loads(first.set_up("--machine m2,m3 --dry-run --json"))["tour"] == "planned"
    assert json.loads(first.set_up("--machine m2,m3 --dry-run --json --no-drill"))["tour"] is None
    said = first.set_up("--machine m2,m3")
    assert f"{TOURED} The tour has not checked that clients reach" in said and PROMISE not in said
    starts = first.starts()
    assert starts[-1] == "m1" and sorted(starts[-3:-1]) == ["m2", "m3"]
    assert TOURED in first.set_up("--machine m2,m3 --drill yearly")
    assert first.starts() == starts


def test_application_behind_a_proxy_gets_the_promise_only_with_a_url(apps):
    first = apps[0]
    for app in apps:
        app.listen("127.0.0.1:8080")
        app.machine.sh("systemd-run --unit app0 busybox nc -ll -p 80 -e busybox nc 127.0.0.1 8080")
    said = first.set_up("--machine m2,m3 --address 10.0.0.100")
    assert "docs/recipes/https.md" in said and "a --url" in said and PROMISE not in said
    plan = first.must("--dry-run --verbose --url 'http://user:swordfish@app.test/login?token=swordfish'")
    assert " http://app.test/login\n" in plan and "swordfish" not in plan, plan
    assert UNTRIED in first.must("--url http://app.test/uploads/one")
    assert "checked: that it answers the URL" in first.machine.sh(f"dqlitefs drill {first.quoted} --all")
    assert "Point it at the floating address" in first.must()
    with name_server([first.machine]) as names:
        names.point([first.machine], "app.test", "10.0.0.100")
        first.machine.sh(f"dqlitefs drill {first.quoted} --all")
    assert PROMISE in first.must()


def test_drill_gives_the_time_until_a_slow_starter_answers(apps):
    first = apps[0]
    for app in apps:
        app.machine.write(f"/srv/{app.name}.sh", f"sleep 3; busybox httpd -p 8080 -h {app.quoted}\n{SCRIPT}")
    first.tours = False
    first.set_up("--machine m2,m3 --url http://app.test:8080/uploads/one")
    said = first.machine.sh(f"dqlitefs drill {first.quoted} --all")
    seconds = re.findall(r"it answered the URL within ([\d.]+) s", said)
    assert len(seconds) == 3 and min(map(float, seconds)) >= 3, said
    visits = json.loads(first.machine.sh(f"dqlitefs drill {first.quoted} --all --json"))["visits"]
    assert min(visit["reached_ms"] for visit in visits) >= 3000


def test_single_drill_says_that_its_time_ends_at_the_start(apps):
    first = apps[0]
    first.tours = False
    first.set_up("--machine m2,m3")
    said = first.machine.sh(f"dqlitefs drill {first.quoted}")
    assert "without --health, that time ends when the application starts" in said, said


def test_machines_that_are_added_later_get_no_tour(apps):
    first = apps[0]
    first.set_up()
    said = first.must("--machine m2,m3")
    assert UNTRIED in said and PROMISE not in said and set(first.starts()) == {"m1"}


def test_two_servers_tour_without_the_promise(apps):
    result = json.loads(apps[0].set_up("--machine m2 --json"))
    assert result["tour"] == "passed" and PROMISE not in str(result["messages"])
    assert "has not checked that clients reach" in str(result["messages"])


def test_failed_tour_fails_setup_and_undoes_nothing(apps):
    first, _, third = apps
    break_start(apps, third)
    result = first.setup(f"--service {first.name} --machine m2,m3 --json")
    print(result.out, result.err)
    answer = json.loads(result.out)
    assert (result.code, answer["tour"], answer["state"], answer["failover_ready"]) == (1, "failed", "member", False)
    assert not answer["ok"] and not answer["rolled_back"] and "The setup stays" in result.err
    assert "m3" in result.err and "no such library" in result.err and PROMISE not in result.out
    assert "tour-failed" in names_in(first.status())
    first.assert_serves(True)
    assert PROMISE not in first.must()


def test_ctrl_c_during_the_tour_undoes_nothing(apps):
    first, second, third = apps
    m = first.machine
    m.sh(f"""systemd-run --unit touring -p StandardOutput=file:/root/said -p RemainAfterExit=yes \\
        {first.command(f"--service {first.name} --machine m2,m3")}""")
    wait("the tour has begun", lambda: second.pid() or third.pid())
    m.sh("kill -INT -$(systemctl show -P MainPID touring)")
    wait("setup has ended", lambda: m.sh("systemctl show -P MainPID touring") == "0")
    print(said := m.sh("cat /root/said"))
    assert "the tour was interrupted" in said and PROMISE not in said
    assert m.sh("systemctl show -P ExecMainStatus touring") == str(signal.SIGINT.value)
    assert all(app.is_mounted() for app in apps)
    first.assert_serves(True)


def scheduled_tour(apps):
    """Lets the timers fire once. Returns the tour's result, and the messages up to a while after it."""
    first = apps[0]
    first.set_up(f"--machine m2,m3 --no-drill --notify {shlex.quote(appends_to(f'/root/{first.name}'))}")
    first.must(time.strftime("--drill '%H:%M:%S UTC'", time.gmtime(time.time() + 25)))
    last = until("a tour has ended", lambda: first.status()["tour"]["last"], 150, 1)
    time.sleep(LONGER_THAN_THE_DELAY)
    first.assert_serves(True)
    return last, [message for app in apps for message in messages_in(app.machine.root / f"root/{first.name}")]


def test_scheduled_tour_that_passes_sends_nothing(apps):
    last, messages = scheduled_tour(apps)
    assert last["passed"] and messages == []
    assert sorted(host for host in apps[0].starts() if host != "m1") == ["m2", "m3"]


def test_scheduled_tour_that_fails_sends_one_message(apps):
    break_start(apps, apps[1])
    last, (message,) = scheduled_tour(apps)
    print(message["text"])
    assert not last["passed"] and "tour-failed" in names_in(message)
