"""scripts/bench --outages: for how long a site gets no answer, on three machines after `dqlitefs setup`.

Fossil is asked to store a page 20 times a second, through the floating address. An outage is the longest time between
two answers. Before the setup, the same load measures Fossil's own restart and start, and its machine's reboot.
"""

import statistics
import time

import failovers
from fossil_site import FORMS
from lan import booted_machines
from systems import Borrowed, Stock
from visitors import Visitors

INTERVAL = 0.05  # seconds between two requests
REST = 4  # seconds before an event: a new leader keeps its role for three, and systemd limits how often a unit starts


def own_times(site, runs):
    """Seconds without dqlitefs: the medians of the application's restart and start, and the reboot of its machine."""
    first, form = site.machines[0], FORMS[site.form]
    restarts, starts = [], []
    with Visitors(site.segment, [first.address], INTERVAL) as visitors:
        for _ in runs:
            time.sleep(REST)
            restarts.append(visitors.longest_silence(lambda: first.sh(f"{form.stop}; {form.start}")))
            time.sleep(REST)
            first.sh(form.stop)
            began = time.monotonic()
            first.sh(form.start)
            starts.append(visitors.first_answer_after(began) - began)
        reboot = visitors.longest_silence(lambda: failovers.reboot([first]))
    return statistics.median(restarts), statistics.median(starts), reboot


def measure(stage, form, system):
    with booted_machines(stage.disk / f"dqlitefs-{stage.workspace.base.name}", system) as machines:
        site = failovers.Site(machines, form)
        restart, start, reboot = own_times(site, stage.runs)
        site.set_up()
        rows = [
            ("drill, less the restart", site.drill, restart, 0.5),
            ("killed daemon, less the restart", site.kill_daemon, restart, None),
            ("lost machine, less the start", site.cut_power, start, 5.5),
            ("reboot of all, less the reboot", site.reboot_all, reboot, None),
            ("rolling upgrade, less the restart", site.upgrade, restart, None),
        ]
        with Visitors(site.segment, [failovers.ADDRESS], INTERVAL) as visitors:
            for _ in stage.runs:
                for words, event, own, target in rows:
                    leader = site.serving()
                    time.sleep(REST)
                    silence = visitors.longest_silence(lambda: (event(leader), site.serving()))
                    sides = {"sides": (silence, own), "sides_unit": "s"}
                    stage.sheet.record(f"{form}: {words}", silence - own, "s", at_most=target, **sides)
        assert not (lost := visitors.lost()), f"acknowledged pages are lost: {lost}"


OUTAGES = {
    "service": lambda stage: measure(stage, "service", Borrowed()),
    "podman": lambda stage: measure(stage, "podman", Stock("trixie")),
    "docker": lambda stage: measure(stage, "docker", Stock("trixie")),
}
