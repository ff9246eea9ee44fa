"""`status --json` combines with --check and with --watch."""

import json

from harness import PROGRAM, run


def test_check_with_json_prints_the_status_and_the_verdict(shared_node):
    node = shared_node
    for scope, code in (("node", 0), ("cluster", 11)):
        line = run([PROGRAM, "status", node.mnt, f"--check={scope}"]).out.rstrip("\n")
        for options in (["--json", f"--check={scope}"], [f"--check={scope}", "--json"]):
            result = run([PROGRAM, "status", node.mnt, *options])
            status = json.loads(result.out)
            assert result.code == code and status["role"] == "leader", result
            assert status["check"] == {"code": code, "message": line}


def test_watch_with_json_prints_one_object_per_line(shared_node):
    node = shared_node
    result = run(["sh", "-c", '"$0" status "$1" --json --watch | head -n 2', PROGRAM, node.mnt])
    assert [json.loads(line)["role"] for line in result.out.splitlines()] == ["leader", "leader"]
