"""The soak starts a further suite only while the processors have time."""

import os
import runpy
from pathlib import Path

Load = runpy.run_path(str(Path(__file__).parents[2] / "scripts/runner/load.py"))["Load"]


def test_each_idle_sample_admits_one_suite(tmp_path):
    stat = tmp_path / "stat"

    def show(user, idle, iowait):
        own = "".join(f"cpu{n} {user} 0 0 {idle} {iowait} 0 0 0 0 0\n" for n in os.sched_getaffinity(0))
        stat.write_text(f"{own}cpu99999 0 0 0 {user * 1000} 0 0 0 0 0 0\nctxt 1\n")

    show(0, 5000, 0)
    load = Load(stat)
    show(95, 5005, 0)
    assert not load.has_room()
    show(165, 5020, 15)
    assert load.has_room()
    show(165, 5030, 15)
    assert not load.has_room()
