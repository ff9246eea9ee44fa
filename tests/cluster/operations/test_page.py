"""The page and the metrics print what the status says, and the page shows nothing as current that is not."""

import json
import re

import pytest

from browser import opened
from harness import PROGRAM, Node, run, until
from monitoring import get, start_alone
from status_page import needs_browser

MARKUP = "<img src=x onerror=alert(1)>"
TEXTS = "Array.from(document.querySelectorAll({!r}), each => each.textContent)"

# Draws curves over the whole height, and gives the leftmost column that differs from a plot with the same scale.
CURVES_START = """(() => {
    const canvas = $("delay"), pixels = () => canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    const draw = value => {
        samples = Array.from({ length: 300 }, (_, i) => [0, value(i), value(i)]);
        showPlots();
        return pixels().data;
    };
    const bare = draw(i => i === 299 ? 1000 : null), full = draw(i => i % 2 ? 1000 : .1);
    const start = full.reduce((x, byte, i) => byte === bare[i] ? x : Math.min(x, (i >> 2) % canvas.width), Infinity);
    return [start, canvas.getContext("2d").measureText("1,000 ms").width];
})()"""

# The number of cards in each row, the number of lines of the word "synapse.service", and whether the page is too wide.
LAYOUT = """(() => {
    const tops = Array.from($("overview").children, card => card.offsetTop), word = new Range();
    const name = document.querySelector("#overview b").firstChild, page = document.documentElement;
    word.selectNodeContents(name);
    word.setStart(name, name.data.indexOf("synapse"));
    const rows = [...new Set(tops)].map(top => tops.filter(each => each === top).length);
    return [rows, word.getClientRects().length, page.scrollWidth > page.clientWidth];
})()"""


@pytest.fixture
def node(workspace):
    return start_alone(Node(workspace, "it's"))


def shown_for(tab, status, selector):
    return tab.evaluate(f"takeStatus({json.dumps(status)}); {TEXTS.format(selector)}")


def test_metrics_have_the_conditions_and_the_verdict_of_the_status(node):
    until("only voters are missing", lambda: [c["name"] for c in node.status()["conditions"]] == ["too-few-voters"])
    text = get(node.http, "/metrics")[1]
    assert re.findall(r"^dqlitefs_(?:condition|failover_ready)\b(.*)", text, re.M) == [
        '{condition="too-few-voters",severity="warning",scope="cluster",node="",address=""} 1'
    ]
    assert re.findall(r'^dqlitefs_verdict\{verdict="(\w+)"\} 1', text, re.M) == ["warning"]
    assert f'dqlitefs_node_info{{node="{node.status()["node"]}"}} 1' in text


@needs_browser
def test_command_on_the_page_stays_selected_and_works_in_a_shell(node):
    assert run([PROGRAM, "app", "stop", node.mnt]).code == 0
    with opened(node.http) as tab:
        until("there is a command", lambda: tab.evaluate(TEXTS.format("code")))
        tab.evaluate("document.querySelector('button').click(); look()")
        command = tab.evaluate("getSelection().toString()")
    result = run(["sh", "-c", f'dqlitefs() {{ "$0" "$@"; }}; {command}', PROGRAM])
    assert node.status()["maintenance"] is None, (command, result)


@needs_browser
def test_overview_answers_first_and_text_stays_text(node):
    status = node.status()
    here = {"node": status["node"], "address": node.address}
    facts = {"application": {"name": MARKUP}, "address": {"addresses": ["10.0.0.100/24"], "held_any": True}}
    status |= {
        "facts": {status["node"]: facts},
        "application_state": "running",
        "application": [here | {"state": "running"}],
        "archives": [{"directory": MARKUP, "running": True, "until": 1, "lag_seconds": 300}],
        "conditions": [here | dict.fromkeys(["name", "message", "remedy", "command"], MARKUP)],
    }
    with opened(node.http) as tab:
        for is_ready, word in ((True, "Ready"), (False, "Not ready"), (None, "Unknown")):
            answers = shown_for(tab, status | {"failover_ready": is_ready}, "#overview b")
            assert answers == [MARKUP, node.address, "10.0.0.100", "5 min old", word, "None"]
        other = {"node": "0000000b", "address": "10.0.0.2:7000"}
        wider = status | {"failover_ready": True, "members": [*status["members"], other]}
        wider["conditions"] = [status["conditions"][0] | other | {"disables_node": True}]
        for known, words in (({"never_ran": True}, "never"), ({}, "not recorded"), ({"last_ran": 400}, "10 min ago")):
            tour = {"machines": [other | known], "last": {"at": 700, "passed": True}}
            assert shown_for(tab, wider | {"now": 1000, "tour": tour}, "#members td:nth-child(6)") == ["now", words]
        assert tab.evaluate(TEXTS.format("#overview b"))[-2:] == ["Possible", "Passed 5 min ago"]
        notice = {"name": "retry-loop", "severity": "notice", "message": MARKUP}
        assert shown_for(tab, status | {"notices": [notice]}, "#conditions .soft b") == [MARKUP]
        assert shown_for(tab, status, "img, code") == [MARKUP]
        start, label_width = tab.evaluate(CURVES_START)
        assert label_width < start < 2 * label_width


@needs_browser
def test_member_of_which_a_new_leader_has_not_heard_is_not_the_whole_log_behind(node):
    status = node.status() | {"leads": True, "commit_index": 500}
    status["members"] = [status["members"][0] | {"match_index": index} for index in (498, 0)]
    with opened(node.http) as tab:
        assert shown_for(tab, status, "#members td:last-child") == ["2 entries", "unknown"]


@needs_browser
def test_page_fits_a_laptop_and_a_phone_and_overstates_no_condition(node):
    until("it leads", lambda: node.status()["leads"])
    status = node.status()
    status["members"][0]["machine"] = "m1"
    differs = {"name": "configuration-differs", "message": f"{node.address} (m1) differs", "blocks_failover": True}
    status |= {
        "facts": {status["node"]: {"application": {"name": "matrix-synapse.service"}}},
        "application_state": "running",
        "application": [{"node": status["node"], "address": node.address, "state": "running"}],
        "conditions": [differs | {"node": status["node"]}],
        "notices": [],
    }
    with opened(node.http) as tab:
        for width, rows in ((390, [2, 2, 2]), (1100, [3, 3]), (1440, [3, 3])):
            tab.call("Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=True)
            layout = tab.evaluate(f"takeStatus({json.dumps(status)}); {LAYOUT}")
            tab.call("Emulation.clearDeviceMetricsOverride")
            assert layout == [rows, 1, False], width
        assert shown_for(tab, status, "#conditions :is(b, small)") == [
            f"m1 ({node.address}) differs",
            "configuration-differs · puts failover at risk",
        ]


@needs_browser
def test_page_is_not_green_if_the_node_does_not_know_or_does_not_answer(node):
    healthy = node.status() | {"conditions": [], "verdict": "ok"}
    with opened(node.http) as tab:
        unknown = healthy | {"verdict": "unknown", "unknown_because": "a reason"}
        assert shown_for(tab, unknown, "#health.warn") == ["! Unknown: a reason"]
        node.kill9()
        assert shown_for(tab, healthy, "#health.good") == ["✓ Healthy"]
        [text] = until("the page is red", lambda: tab.evaluate(TEXTS.format(".outdated #health.bad")))
        assert "has not answered since" in text and not tab.evaluate(TEXTS.format("#overview b"))
