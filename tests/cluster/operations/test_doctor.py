"""`doctor` predicts what `mount` does on this machine, and `mount` refuses before it joins or creates anything."""

import json
import os
import shutil

import pytest
from harness import PROGRAM, PYTHON, WORKERS, Node, run, sql, tree

DEFAULTS = ["--fuse-uring=auto", "--io-uring=auto", "--passthrough=auto"]


def refusing(calls):
    return [PYTHON, "-B", str(WORKERS / "refuse.py"), calls]


def without(*capabilities):
    return ["setpriv", "--bounding-set=" + ",".join(f"-{name}" for name in capabilities)]


def doctor(data, prefix=(), program=PROGRAM):
    """The report, with its checks by name. The text has to agree with it."""
    result = run([*prefix, program, "doctor", "--data", data, "--json"])
    text = run([*prefix, program, "doctor", "--data", data])
    report = json.loads(result.out)
    assert result.code == text.code == (0 if report["ok"] else 1) and not result.err + text.err, (result, text)
    for check in report["checks"]:
        assert check["found"] in text.out and (check["remedy"] or "") in text.out and (check["cost"] or "") in text.out
        assert bool(check["cost"]) == (check["status"] == "limited"), check
    return dict(report, checks={check["name"]: check for check in report["checks"]}, text=text.out)


def mount(node, join=None):
    return run([*node.prefix, *node.command(join)])


@pytest.mark.parametrize(
    "prefix, expected, limits",
    [
        ([], {}, []),
        (refusing("io_uring_setup"), {"fuse": "/dev/fuse", "log": "epoll"}, ["transport", "log"]),
        (refusing("perf_event_open"), {"lock_tracepoint": False}, ["locks"]),
        (without("sys_ptrace", "sys_nice"), {}, ["cap_sys_ptrace", "cap_sys_nice"]),
    ],
    ids=["as it is", "no io_uring", "no tracepoint", "few capabilities"],
)
def test_doctor_predicts_the_paths_that_status_shows(workspace, prefix, expected, limits):
    node = Node(workspace, "n1", options=DEFAULTS, prefix=prefix)
    before = tree(workspace.base), node.data.stat().st_mtime_ns
    report = doctor(node.data / "not" / "yet", prefix)
    assert (tree(workspace.base), node.data.stat().st_mtime_ns) == before
    assert report["ok"] and expected.items() <= report["paths"].items(), report
    assert all(report["checks"][name]["status"] == "limited" for name in limits), report
    assert node.start().status()["paths"] == report["paths"]
    assert "-shm {shm}, FUSE over {fuse}, log by {log}, ".format(**report["paths"]) in node.text_status()


def test_status_shows_the_fallbacks_that_options_force(workspace):
    node = Node(workspace, "n1", options=["--passthrough=off", "--fuse-uring=off", "--io-uring=off"]).start()
    assert {"shm": "cached", "fuse": "/dev/fuse", "log": "epoll"}.items() <= node.status()["paths"].items()


@pytest.mark.parametrize(
    "prefix, name, says",
    [
        (["setarch", "--uname-2.6"], "kernel", "boot Linux 5.10 or newer"),
        (without("sys_admin"), "fuse", "CAP_SYS_ADMIN"),
        (without("chown"), "cap_chown", "grant CAP_CHOWN"),
    ],
    ids=["old kernel", "no CAP_SYS_ADMIN", "no CAP_CHOWN"],
)
def test_node_that_cannot_run_does_not_join(workspace, shared_node, prefix, name, says):
    node = Node(workspace, "n2", prefix=prefix)
    check = doctor(node.data, prefix)["checks"][name]
    assert check["status"] == "missing" and says in check["remedy"], check
    result = mount(node, join=shared_node.address)
    assert result.code == 1 and result.err == f"dqlitefs: {check['found']}: {check['remedy']}\n", result
    assert len(shared_node.status()["members"]) == 1 and not os.listdir(node.data)


def test_file_system_without_unnamed_files_is_refused(workspace, shared_node):
    node = Node(workspace, "n2")
    # A private instance of a file system that every kernel has, and that knows no O_TMPFILE.
    node.prefix = ["unshare", "--ipc", "--mount", "sh", "-c", 'mount -t mqueue none "$0" && exec "$@"', str(node.data)]
    assert doctor(node.data, node.prefix)["checks"]["o_tmpfile"]["status"] == "missing"
    result = mount(node, join=shared_node.address)
    assert result.code == 1 and "has no O_TMPFILE" in result.err, result
    assert len(shared_node.status()["members"]) == 1


def test_file_system_in_memory_is_named_with_its_cost(workspace):
    prefix = ["unshare", "--mount", "sh", "-c", 'mount -t ramfs none "$0" && exec "$@"', workspace.base]
    report = doctor(workspace.base / "data", prefix)
    assert report["ok"] and "loses its data" in report["checks"]["data"]["cost"]
    assert report["checks"]["o_direct"]["status"] == "limited"


def test_existing_node_starts_with_a_warning_where_a_new_one_is_refused(node, db):
    sql(node, db, "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    node.stop()
    node.prefix = without("chown")
    node.start()
    assert " W without CAP_CHOWN" in node.log_text()
    assert sql(node, db, "SELECT a FROM t") == "1"


def test_data_directory_inside_a_mount_is_refused_before_it_is_made(workspace, node):
    inner = Node(workspace, "n2")
    (workspace.base / "link").symlink_to(node.mnt)
    before = node.status()["commit_index"]
    for inner.data in (node.mnt, node.mnt / "data", workspace.base / "link" / "data"):
        result = mount(inner)
        assert result.code == 1 and f"lies inside the dqlitefs mount {node.mnt}: " in result.err, result
        assert doctor(inner.data)["checks"]["data"]["status"] == "missing"
    assert run(["ls", "-A", node.mnt]).out == "" and node.status()["commit_index"] == before


def test_ordinary_user_is_told_what_is_known_and_how_to_test_the_rest(workspace):
    workspace.base.chmod(0o755)
    program = shutil.copy(PROGRAM, workspace.base)
    report = doctor(workspace.base, ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"], program)
    statuses = {name: check["status"] for name, check in report["checks"].items()}
    assert [name for name in statuses if statuses[name] == "missing"] == ["user"], report
    assert statuses["kernel"] == "ok" and statuses["fuse"] == statuses["o_tmpfile"] == "unknown"
    assert report["paths"]["log"] in ("io_uring", "epoll") and "sudo dqlitefs doctor" in report["text"]


def test_wrong_arguments_of_doctor_are_refused(workspace):
    for words in (["somewhere"], ["--data"], ["--data="], ["--fix"]):
        result = run([PROGRAM, "doctor", *words])
        assert result.code == 2 and result.err.count("\n") == 1 and not result.out, result
    (workspace.base / "file\x1b").touch()
    result = run([PROGRAM, "doctor", "--data", workspace.base / "file\x1b"])
    assert result.code == 1 and "Not a directory" in result.out and "\x1b" not in result.out, result
