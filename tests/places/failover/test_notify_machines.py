"""`setup --notify` with its defaults, on two servers and a tiebreaker under a real systemd."""

import shlex
import time

import pytest
from booted import install
from harness import run, until
from lan import boot, booted_machines
from notifiers import appends_to, messages_in, names_in
from small_app import USER, App, wait
from systems import Borrowed

pytestmark = pytest.mark.soak
LONGER_THAN_THE_DELAY = 80


@pytest.fixture
def apps(module_directory):
    with booted_machines(module_directory, Borrowed()) as machines:
        install(module_directory / "usr")
        for machine in machines:
            run(["cp", "-a", module_directory / "usr", machine.root / "root"])
            machine.sh(f"""cp -a /root/usr /; systemctl daemon-reload
                echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group""")
        first = App(machines[0]).start_with_data()
        first.set_up(f"--address 10.0.0.100 --archive /srv/archive --notify {shlex.quote(appends_to('/root/inbox'))}")
        others = [App(machine, like=first) for machine in machines[1:]]
        for other, options in zip(others, ("", "--role=tiebreaker"), strict=True):
            result = other.join(first, options)
            assert result.code == 0, result
        yield [first, *others]


def test_reboot_is_silent_and_power_cut_is_told_once(apps):
    first, second, tiebreaker = apps

    def news():
        every = [message for app in apps for message in messages_in(app.machine.root / "root/inbox")]
        return sorted((m["reason"], m["verdict"], m["text"]) for m in every if m["reason"] != "test")

    for app in apps:
        app.machine.sh(f"dqlitefs notify {app.quoted} --test")
        assert [message["host"] for message in messages_in(app.machine.root / "root/inbox")] == [app.machine.name]
    first.machine.sh(f"dqlitefs drill {first.quoted}")
    second.machine.power_off()
    time.sleep(LONGER_THAN_THE_DELAY)
    boot([second.machine])
    wait("all is well", lambda: tiebreaker.status()["verdict"] == "ok")
    assert news() == []

    first.machine.cut_power()
    until("the power cut is told", news, 120, 1)
    boot([first.machine])
    until("the recovery is told", lambda: news()[1:], 180, 1)
    time.sleep(15)  # for a second sender
    print(*(text for _, _, text in news()))
    assert [message[:2] for message in news()] == [("problem", "critical"), ("recovery", "ok")]

    tiebreaker.must("--undo")
    tiebreaker.assert_nothing_is_left()
    for app in (first, second):
        app.machine.sh(f"systemctl stop {app.unit('dqlitefs-notify')}")
    wait("the stop shows", lambda: "notifier-stopped" in names_in(first.status()))
    first.must("--notify ''")
    assert second.join(first).code == 0
    wait("no notifier is expected", lambda: "notifier-stopped" not in names_in(first.status()))
