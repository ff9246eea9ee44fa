"""The alerts on the conditions, and on what a start or an absence could hide."""

import json
import re

import pytest

from harness import TOP, run
from monitoring import PROMTOOL

needs_promtool = pytest.mark.skipif(not PROMTOOL, reason="needs promtool (scripts/test unpacks it)")
RULES = TOP / "packaging/prometheus-alerts.yml"

# Each case gives values for 200 minutes to series of the nodes a, which leads, and b.
OFF, ON = "0x200", "1x200"
OPERATOR, RESTORE = 'maintenance|reason="operator"', 'maintenance|reason="restore"'
CASES = {
    "application_down": ({"a application_up": OFF, f"a {OPERATOR}": OFF}, "20m", ["ApplicationDown"]),
    "maintenance_is_quiet": (
        {"a application_up": OFF, f"a {OPERATOR}": ON, "a maintenance_since_seconds": "60x200"},
        "100m",
        [],
    ),
    "maintenance_lasts": (
        {"a application_up": OFF, f"a {OPERATOR}": ON, "a maintenance_since_seconds": "60x200"},
        "130m",
        ["MaintenanceLasts"],
    ),
    "no_maintenance_lasts": ({"a maintenance_since_seconds": OFF}, "130m", []),
    "outdated_node_silences_nothing": (
        {"a application_up": OFF, f"a {OPERATOR}": OFF, f"b {OPERATOR}": ON, "b maintenance_since_seconds": "60x200"},
        "130m",
        ["ApplicationDown"],
    ),
    "restore_unfinished": (
        {"a application_up": OFF, f"a {OPERATOR}": OFF, f"a {RESTORE}": ON},
        "20m",
        ["ApplicationDown", "RestoreUnfinished"],
    ),
    "archiver_down": ({'a archiver_up|directory="/d"': OFF}, "20m", ["ArchiverDown"]),
    "archiver_forgotten_without_b": ({'b archiver_up|directory="/d"': OFF}, "20m", []),
    "one_of_two_archivers_is_dead": (
        {
            'a archive_lag_seconds|directory="/d"': OFF,
            'b archive_lag_seconds|directory="/d"': "0+60x200",
            **{f'{n} archive_interval_seconds|directory="/d"': ON for n in "ab"},
        },
        "20m",
        ["ArchiveBehind"],
    ),
    "two_voters": ({f'a member_connected|role="voter",node="{n}"': ON for n in "ab"}, "40m", ["TooFewVoters"]),
    "three_voters": ({f'a member_connected|role="voter",node="{n}"': ON for n in "abc"}, "40m", []),
    "cut_off": ({"b ready": ON, "b leader_known": OFF}, "20m", ["NotReady"]),
    "damage_at_a_late_start": ({"b damages_total": "0x5 stale _x100 1x90"}, "120m", ["DamageFound"]),
    "old_damage": ({"b damages_total": "0x5 stale _x100 1x90"}, "190m", []),
}

TABLE = (TOP / "fusefs/conditions/table.c").read_text()
# The rows that can be a metric: neither a notice, nor one that only a notifier finds.
ROWS = re.findall(r'\.name = "([a-z-]+)",\s+\.find = \w+,\s+\.scope = \w+,\s+\.severity = (?!FSD_NOTICE)', TABLE)


def reporting(observers, *conditions):
    """The series of nodes that report conditions. Each is "NAME" or "NAME NODE"."""
    given = {f'{n} node_info|node="{n}"': ON for n in observers}
    for name, _, node in (condition.partition(" ") for condition in conditions):
        labels = f'condition="{name}",severity="warning",node="{node}",address="{node}"'
        given |= {f"{n} condition|{labels}": ON for n in observers}
    return given


C_IS_GONE = reporting("ab", "member-gone c", "majority-at-risk", "no-standby") | {
    'a member_connected|node="c"': OFF,
    'a member_missing_entries|node="c"': "500x200",
}
C_IS_ALONE = reporting("c", "no-leader c", "member-gone a", "member-gone b", "restore-unfinished")
NO_SPACE = {"b disk_full": ON, "b disk_free_bytes": OFF, "b disk_size_bytes": "2e10x200"}
LAG = {'b archive_lag_seconds|directory="/d"': "0+60x200", 'b archive_interval_seconds|directory="/d"': ON}
FAULTS = {
    "dead_machine": (
        C_IS_GONE | {"a up": ON, "c up": "1 0x200", 'c node_info|node="c"': "1 stale"},
        "NodeDown MemberGone",
    ),
    "stuck_node": (reporting("abc", "request-stuck b") | {"b ready": OFF}, "Condition NotReady"),
    "half_restored": (
        reporting("ab", "restore-unfinished") | {"a application_up": OFF},
        "ApplicationDown RestoreUnfinished",
    ),
    "pulled_cable": (C_IS_GONE | C_IS_ALONE | {"c leader_known": OFF}, "MemberGone NotReady"),
    "no_leader": (reporting("ab", "no-leader a", "no-leader b") | {"a leader": OFF}, "NobodyLeads"),
    "full_disk": (reporting("abc", "disk-full b", "voter-unhealthy b", "majority-at-risk") | NO_SPACE, "DiskFull"),
    "node_that_is_not_scraped": (reporting("ab", "disk-low c"), "DiskLow"),
    "no_run": (reporting("ab", "application-down", "run-missing a", "run-missing b", "no-standby"), "ApplicationDown"),
    "failing_archiver": (reporting("abc", "archiver-failing b", "archive-behind b") | LAG, "ArchiveBehind"),
    "last_archiver": (reporting("abc", "archiver-stopped b", "archive-unattended") | LAG, "ArchiverDown ArchiveBehind"),
    "address_on_one_machine": (reporting("abc", "options-differ b", "address-holder-missing b"), "Condition"),
    "later_release": (reporting("abc", "something-new b"), "Condition"),
}
CASES |= {name: (given, "20m", alerts.split()) for name, (given, alerts) in FAULTS.items()}


def series(key, values):
    node, _, rest = key.partition(" ")
    name, _, labels = rest.partition("|")
    name = name if name == "up" else f"dqlitefs_{name}"
    return {"series": f'{name}{{job="dqlitefs",instance="{node}",{labels}}}', "values": values}


def group(case):
    given, time, alerts = CASES[case]
    check = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": time,
        "exp_samples": [{"labels": f'{{alertname="Dqlitefs{alert}"}}', "value": 1} for alert in alerts],
    }
    inputs = [series(*item) for item in ({"a leader": ON, "b leader": OFF} | given).items()]
    return {"name": case, "interval": "1m", "input_series": inputs, "promql_expr_test": [check]}


def row_group(row):
    """A pending alert counts, because some wait for a day. The alert on maintenance goes by the time of its start."""
    given = {"a leader": ON} | reporting("abc", f"{row} b")
    given |= {"a maintenance_since_seconds": ON} if row == "maintenance" else {}
    time = "130m" if row == "maintenance" else "5m"
    check = {"expr": "count(ALERTS)", "eval_time": time, "exp_samples": [{"labels": "{}", "value": 1}]}
    inputs = [series(*item) for item in given.items()]
    return {"name": row, "interval": "1m", "input_series": inputs, "promql_expr_test": [check]}


def assert_passes(groups, file):
    """promtool names each case that fails."""
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "5m", "tests": list(groups)}))
    result = run([PROMTOOL, "test", "rules", file])
    assert result.code == 0, result


@needs_promtool
def test_exactly_these_alerts_fire(tmp_path):
    assert_passes(map(group, CASES), tmp_path / "test.yml")


@needs_promtool
def test_each_condition_that_three_nodes_report_gives_one_alert(tmp_path):
    assert len(ROWS) == TABLE.count(".find =") - TABLE.count("FSD_NOTICE") > 0
    assert_passes(map(row_group, ROWS), tmp_path / "test.yml")


def test_rules_name_only_conditions_of_the_table():
    selected = "|".join(re.findall(r'condition[=!]~?"(.*?)"', RULES.read_text()))
    assert set(selected.split("|")) <= set(ROWS)
