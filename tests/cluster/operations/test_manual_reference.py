"""The reference lists every JSON field, metric and event that the program has. test_command_table.py covers commands.

The lists come from the program's output where a healthy cluster shows them, and from its sources for the rest.
"""

import json
import re
import urllib.request

from harness import PROGRAM, TOP, Node, free_port, run, sql, until

COMMANDS = (TOP / "docs" / "reference" / "commands.md").read_text()
FORMATS = (TOP / "docs" / "reference" / "formats.md").read_text()


def section(page, heading):
    """The text under a second-level heading, with its subsections."""
    found = re.search(rf"^## {heading}\n(.*?)(?=^## |\Z)", page, re.M | re.S)
    assert found, f"the reference has no section '{heading}'"
    return found[1]


def lacking(names, text):
    """The names that the text does not have in backticks."""
    assert names, "nothing was found to compare with the reference"
    return sorted(set(names) - set(re.findall(r"`([^`\n]+)`", text)))


def source(pattern):
    return "".join(path.read_text() for path in sorted(TOP.glob(pattern)))


def fields(value, path=""):
    """The paths of the leaves of a JSON value, as the reference writes them: "a.b" and "a[].b"."""
    if isinstance(value, dict):
        return {leaf for key, inner in value.items() for leaf in fields(inner, f"{path}.{key}" if path else key)}
    if isinstance(value, list) and all(isinstance(element, dict) for element in value):
        return {leaf for element in value for leaf in fields(element, f"{path}[]" if path else "")}
    return {path}


def packed_keys(code):
    """The keys that C code passes to json_pack() and its relatives: string literals in front of a JSON value."""
    return set(re.findall(r'"([a-z_]+)",\s*(?:\(int\)|\w*_json\(|json_\w+\()', code))


def printed(*words):
    result = run([PROGRAM, *words])
    assert result.code == 0, result
    return result.out


def test_exit_codes_of_the_health_check_are_listed():
    codes = re.findall(r"^\tFSD_\w+ = (\d+)", source("fusefs/include/conditions/conditions.h"), re.M)
    assert codes
    assert [code for code in codes if f"\n| {code} |" not in section(COMMANDS, "Exit codes")] == []


def test_every_event_kind_is_listed():
    code = source("fusefs/monitor/watch.c")
    hyphenated = set(re.findall(r'"((?!fsd-)[a-z]+(?:-[a-z]+)+)"', code))
    plain = set(re.findall(r'(?:\.kind = |tell\(w, |tell\(w, [^,;]*: )"([a-z]+)"', code))
    assert {"lead-won", "database-made", "fetched", "ready"} <= hyphenated | plain
    assert lacking(hyphenated | plain, section(FORMATS, "Events")) == []


def test_every_field_and_entry_type_of_the_log_is_listed():
    code = source("commands/cli/cmd_log.c")
    keys = packed_keys(code) | set(re.findall(r'(?:add_number|json_object_set_new)\(object, "(\w+)"', code))
    kinds = set(re.findall(r'"kind",\s+"(\w+)"', code))
    types = set(re.findall(r'"([a-z]+)"', re.search(r"\*const kinds\[.*?^}", code, re.S | re.M)[0]))
    assert {"wal_frames", "segment", "xattr", "barrier"} <= keys | kinds | types
    assert lacking(keys | kinds | types, section(FORMATS, "Raft log")) == []


def test_fields_and_metrics_of_a_running_node_are_listed(workspace):
    printed("tls", "init", workspace.base / "ca")
    printed("tls", "issue", workspace.base / "ca", "n1")
    address = f"127.0.0.1:{free_port()}"
    node = Node(workspace, "n1", options=["--http", address, "--tls", str(workspace.base / "ca" / "n1")]).start()
    until("the node leads", lambda: node.status()["leads"])
    sql(node, "app.db", "CREATE TABLE t(x);")

    def get(path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{path}") as answer:
            return answer.read().decode()

    status = json.loads(printed("status", node.mnt, "--json"))
    status["members"] = json.loads(printed("member", "list", node.mnt, "--json"))
    status["facts"] = status["quorum"] = None  # the reference describes each as a whole
    assert lacking(fields(status), section(FORMATS, "Status")) == []
    assert lacking(fields(json.loads(printed("verify", node.mnt, "--json"))), section(FORMATS, "Verify")) == []
    events = until("there are events", lambda: json.loads(get("/events"))["events"])
    assert lacking(fields(events) | set(json.loads(get("/events"))), section(FORMATS, "Events")) == []
    assert lacking(json.loads(get("/history")), section(FORMATS, "Commit history")) == []
    metrics = re.findall(r"^# TYPE (\w+) (\w+)", get("/metrics"), re.M)
    assert sorted(metrics) == sorted(re.findall(r"^\| `(\w+)` \| (\w+) \|", section(FORMATS, "Metrics"), re.M))


def test_status_fields_that_only_trouble_shows_are_listed():
    keys = packed_keys(source("fusefs/monitor/status.c"))
    assert {"waits_ms", "of_files"} <= keys
    assert keys - set(re.findall(r"\w+", " ".join(re.findall(r"`[^`]+`", section(FORMATS, "Status"))))) == set()


def test_fields_of_the_doctor_are_listed(workspace):
    report = json.loads(printed("doctor", "--data", workspace.base / "data", "--json"))
    assert lacking(fields(report), section(FORMATS, "Doctor")) == []


def test_every_http_route_is_listed():
    routes = re.findall(r'strcmp\(url, "(/\w*)"\)', source("fusefs/monitor/http.c"))
    assert lacking(routes, section((TOP / "docs" / "monitoring.md").read_text(), "HTTP endpoints")) == []
