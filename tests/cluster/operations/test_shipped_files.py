"""The shipped alerts fire when they should, and the manifest lets an application finish its writes."""

import json
import re

import pytest

from harness import TOP, run
from monitoring import PROMTOOL

# A minute for each value. Three nodes work for five minutes, and then each has its fate.
WORKS, DOWN, DROPPED = "1x60", "1x5 0x55", "1x5 stale"
LEADS, FOLLOWS, DEPOSED, GONE = "1x60", "0x60", "1x5 0x55", "0x5 stale"
# The job, its nodes, and the critical alert.
FATES = {
    "healthy": ("dqlitefs", [(WORKS, LEADS), (WORKS, FOLLOWS), (WORKS, FOLLOWS)], None),
    "one_down": ("dqlitefs", [(WORKS, LEADS), (WORKS, FOLLOWS), (DOWN, GONE)], None),
    "no_majority": ("dqlitefs", [(WORKS, DEPOSED), (DOWN, GONE), (DOWN, GONE)], "DqlitefsNobodyLeads"),
    "all_down": ("dqlitefs", [(DOWN, GONE)] * 3, "DqlitefsAllNodesDown"),
    "never_up": ("dqlitefs", [("0x60", "_x60")] * 3, "DqlitefsAllNodesDown"),
    "targets_dropped": ("app", [(DROPPED, GONE)] * 3, "DqlitefsAllNodesDown"),
}


def group(fate):
    job, nodes, critical = FATES[fate]
    series = [
        {"series": f'{metric}{{job="{job}",instance="n{i}"}}', "values": values}
        for i, node in enumerate(nodes)
        for metric, values in zip(("up", "dqlitefs_leader"), node)
    ]
    expected = [{"labels": f'{{alertname="{critical}"}}', "value": 1}] if critical else []
    firing = 'count by (alertname) (ALERTS{alertstate="firing",severity="critical"})'
    checks = [{"expr": firing, "eval_time": time, "exp_samples": expected} for time in ("9m", "50m")]
    return {"name": fate, "interval": "1m", "input_series": series, "promql_expr_test": checks}


@pytest.mark.skipif(not PROMTOOL, reason="needs promtool (scripts/test unpacks it)")
def test_critical_alert_fires_exactly_when_nobody_can_write(tmp_path):
    tests = list(map(group, FATES))
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(TOP / "packaging/prometheus-alerts.yml")], "tests": tests}))
    result = run([PROMTOOL, "test", "rules", file], timeout=60)
    assert result.code == 0, result


def test_sidecar_is_not_drained_while_the_application_runs():
    """The kubelet runs a sidecar's preStop hook at once, and sends it SIGTERM only after the application has ended."""
    manifest = re.sub(r"#.*", "", (TOP / "packaging/kubernetes.yaml").read_text())
    hook = manifest.partition("preStop:")[2].partition("volumeMounts:")[0]
    assert "restartPolicy: Always" in manifest and "(sleep 30;" in hook and not re.search("drain|transfer|umount", hook)


@pytest.mark.skipif(not PROMTOOL, reason="needs promtool (scripts/test unpacks it)")
def test_revoked_handles_are_critical_only_while_they_stay_in_use(tmp_path):
    nodes = {
        # in use, held
        "broken": ("1x20", "1x20"),
        "balanced": ("1 0 " * 10, "1x20"),
        "idle": ("0x20", "1x20"),
        "healed": ("0x8 1 0x10", "0x8 1 0x10"),
    }
    series = []
    for node, (in_use, held) in nodes.items():
        labels = f'instance="{node}"'
        series += [
            {"series": f"dqlitefs_revoked_in_use{{{labels}}}", "values": in_use.strip()},
            {"series": f"dqlitefs_revoked_processes{{{labels}}}", "values": held},
            {"series": f"dqlitefs_revoked_unnamed_files{{{labels}}}", "values": "0x20"},
        ]
    expected = [f'{{severity="critical",instance="{node}"}}' for node in ("broken", "balanced")]
    expected += [f'{{severity="warning",instance="{node}"}}' for node in ("broken", "balanced", "idle")]
    firing = 'count by (severity, instance) (ALERTS{alertstate="firing"})'
    samples = [{"labels": labels, "value": 1} for labels in expected]
    checks = [{"expr": firing, "eval_time": f"{minute}m", "exp_samples": samples} for minute in range(8, 15)]
    tests = [{"interval": "1m", "input_series": series, "promql_expr_test": checks}]
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(TOP / "packaging/prometheus-alerts.yml")], "tests": tests}))
    result = run([PROMTOOL, "test", "rules", file], timeout=60)
    assert result.code == 0, result
