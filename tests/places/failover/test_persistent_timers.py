"""A timer with Persistent=true runs its job once for each date, on whichever machine."""

import time

from small_app import App, joined, machines_for_setup, wait

JOB = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo %N@%H >>{}/jobs'\n"
TIMER = "[Timer]\nOnCalendar={} UTC\nAccuracySec=1ms\nPersistent=true\n"
STAMP = "/var/lib/systemd/timers/stamp-{}.timer"


def test_move_repeats_no_job_and_loses_none(directory):
    """Both dates have passed. The cluster has done one job, and was down at the other's date."""
    with machines_for_setup(directory) as (m1, m2, *_):
        first = App(m1).start_with_data()

        def schedule(machine, name, date):
            machine.write(f"/etc/systemd/system/{name}.service", JOB.format(first.directory))
            machine.write(f"/etc/systemd/system/{name}.timer", TIMER.format(time.strftime("%F %T", time.gmtime(date))))
            machine.sh("systemctl daemon-reload")

        def jobs(machine):
            return machine.sh(f"cat {first.quoted}/jobs").split()

        for machine in m1, m2:
            schedule(machine, "done", time.time() - 3600)
            schedule(machine, "missed", time.time() + 3600)
            machine.sh(f"mkdir -p /var/lib/systemd/timers; touch -d yesterday {STAMP.format('done')}")
        first.set_up("--service done.timer --service missed.timer --listen 10.0.0.1")
        joined(m2, first)
        (done,) = wait("the first machine has caught up", lambda: jobs(m1))

        m1.sh(f"dqlitefs app stop {first.quoted}")
        date = int(time.time()) + 1
        schedule(m2, "missed", date)
        wait("the date has passed", lambda: time.time() > date)
        m2.sh(f"dqlitefs app exec {first.quoted} -- true; dqlitefs app start {first.quoted}")
        wait("the missed job has run", lambda: len(jobs(m2)) > 1)
        states = "systemctl show -P SubState done.timer missed.timer"
        wait("no job is due", lambda: m2.sh(states).split() == ["elapsed"] * 2)
        assert jobs(m2) == [done, f"missed@{m2.sh('uname -n')}"]
