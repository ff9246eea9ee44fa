"""Mistakes of an operator do not pass for a healthy node."""

import contextlib
import json
import os
import shutil

import pytest
from conditions import provokes, seen_everywhere
from copies import dqlitefs, fails, succeeds
from harness import LEADER_ONLY, Cluster, Node, run, sql, sql_file, until
from releases import OLDEST

FOUNDED = "started a new, empty cluster"


@contextlib.contextmanager
def mounted(*words):
    assert run(["mount", *words]).code == 0
    try:
        yield
    finally:
        assert run(["umount", "--lazy", words[-1]]).code == 0


@pytest.mark.parametrize("protect", ["--protect", "--no-protect"])
def test_node_does_not_start_empty_while_its_disk_is_missing(workspace, protect):
    mnt, disk, real = (workspace.base / name for name in ("mnt", "disk", "real"))
    for directory in (mnt, disk, real):
        directory.mkdir()
    mount = ["mount", mnt, "--data", disk / "data", protect]
    try:
        # A mount point that is protected already has to learn of the disk too.
        assert dqlitefs("mount", mnt, "--data", workspace.base / "earlier", protect).code == 0
        succeeds("umount", mnt)
        with mounted("--bind", real, disk):
            assert FOUNDED in dqlitefs(*mount).err
            assert FOUNDED in (disk / "data/.dqlitefs/log").read_text()
            sql_file(mnt / "a.db", "CREATE TABLE t(x)", busy_ms=10000)
            succeeds("umount", mnt)
        for more in ([], ["--check"], ["--join", "127.0.0.1:1"]):
            fails(f"is not mounted at {disk}: mount it, or give --start-empty", *mount, *more)
        assert not list(disk.iterdir())
        with mounted("-t", "tmpfs", "wrong", disk):
            fails("was on another file system last time", *mount)
        with mounted("--bind", real, disk):
            assert FOUNDED not in dqlitefs(*mount).err and (mnt / "a.db").exists()
            succeeds("umount", mnt)
        assert FOUNDED in dqlitefs(*mount, "--start-empty").err and not list(mnt.iterdir())
    finally:
        dqlitefs("umount", mnt, "--unprotect")


@provokes("config-missing", "too-few-voters")
def test_status_says_that_no_file_was_read(workspace):
    missing = workspace.base / "app.conf"
    node = Node(workspace, "n1", options=["--config", f"-{missing}"]).start()
    until("it leads", lambda: node.status()["leads"])
    assert node.status()["config"] == {"file": None, "missing": str(missing), "empty": False}
    seen_everywhere([node], "config-missing", "too-few-voters")
    assert f"no configuration file was read: {missing}" in succeeds("status", node.mnt, "--check").out
    fails("there is no configuration file", "mount", node.mnt, "--config", f"-{missing}", "--check")


def test_configuration_is_checked_beside_the_running_node(node, workspace):
    config = workspace.base / "node.conf"

    def check(text):
        config.write_text(f"listen = {node.address}\n{text}")
        return dqlitefs("mount", node.mnt, "--config", config, "--check")

    data, pid = f"data = {node.data}\n", node.status()["pid"]
    assert check(data).out == f"ok: node {node.status()['node']} would start from {node.data}\n"
    for text, code, cause in (
        (data + "log-size = soon", 2, f"{config}:3"),
        (data + f"secret = {workspace.base}/none", 1, "--secret"),
        (f"data = {node.data}2", 1, f"the running node has the data directory {node.data},"),
    ):
        result = check(text)
        assert result.code == code and cause in result.err, result
    assert node.status()["pid"] == pid and not node.data.with_name("data2").exists()


def test_lists_of_patterns_are_read_as_meant(workspace):
    config = workspace.base / "node.conf"
    config.write_text("local = *.{log,t{mp,xt}}\nlocal = *.a *.b\nlocal = [*.c, *.d]\n")
    node = Node(workspace, "n1", options=["--config", config]).start()
    for suffix in ("log", "tmp", "txt", "a", "b", "c", "d", "other"):
        node.path(f"file.{suffix}").write_text("text")
    assert node.status()["files"]["count"] == 1 and node.status()["config"]["file"] == str(config)


def test_invisible_character_names_no_other_directory_unless_that_holds_the_node(workspace, node):
    node.stop()
    for character in "\u200b", "\u00a0", "\ufeff", " \u200e":
        config, odd = workspace.base / "node.conf", f"{node.data}{character}"
        config.write_text(f"data = {odd}\n")
        forms = (["--config", config], ["--data", odd])
        for form in forms:
            assert dqlitefs("mount", node.mnt, *form, "--check").out.endswith(f"would start from {node.data}\n")
        node.data.rename(odd)
        for form in forms:
            result = dqlitefs("mount", node.mnt, *form, "--check")
            assert "would start from" in result.out and "invisible character" in result.err, result
        os.rename(odd, node.data)


@provokes("secrets-conflict")
def test_different_new_secrets_are_noticed_before_the_old_one_is_retired(workspace):
    cluster = Cluster(workspace)
    files = [workspace.base / f"secret{i}" for i in range(3)]
    succeeds("secret", workspace.base / "secret")
    for node, file in zip(cluster.nodes, files):
        shutil.copy(workspace.base / "secret", file)
        node.options += ["--secret", str(file)]
    cluster.start()

    def fingerprints():
        return [tuple(node.status()["network"]["secret_fingerprints"]) for node in cluster.nodes]

    def check():
        return dqlitefs("status", cluster.nodes[2].mnt, "--check=cluster")

    succeeds("secret", files[0], "--add")
    until("one node has a new secret", lambda: len(fingerprints()[0]) == 2)
    until("the rotation may go on node by node", lambda: check().code == 0)
    succeeds("secret", files[1], "--add")
    until("two have different ones", lambda: len(set(fingerprints())) == 3)
    assert len({each[0] for each in fingerprints()}) == 1
    assert check().code == 11 and "different new secrets" in check().out
    seen_everywhere(cluster.nodes, "secrets-conflict")
    for file in files[1:]:
        shutil.copy(files[0], workspace.base / "aside")
        (workspace.base / "aside").replace(file)
    until("all have the same", lambda: len(set(fingerprints())) == 1 and check().code == 0)

    # `mount --check` notices a secret that the others would refuse, in another file or in the node's own.
    node, wrong = cluster.followers()[0], workspace.base / "wrong"
    own = files[cluster.nodes.index(node)]
    mount = ["mount", node.mnt, "--data", node.data, "--listen", node.address, "--forget=all", "--check", "--secret"]
    succeeds("secret", wrong)
    succeeds(*mount, workspace.base / "secret")
    until("it is refused", lambda: "the running node has another secret" in dqlitefs(*mount, wrong).err)
    wrong.replace(own)
    until("it is refused", lambda: "refuses the handshake" in dqlitefs(*mount, own).err, 60)
    assert dqlitefs(*mount, own).code == 1
    succeeds(*mount, workspace.base / "secret")


def test_check_asks_the_nodes_of_join_about_the_secret(workspace):
    right, wrong, mnt = (workspace.base / name for name in ("right", "wrong", "new"))
    mnt.mkdir()
    for file in (right, wrong):
        succeeds("secret", file)
    node = Node(workspace, "n1", options=["--secret", str(right)]).start()
    check = ["mount", mnt, "--data", workspace.base / "new.data", "--join", node.address, "--check"]
    assert succeeds(*check, "--secret", right).err == ""
    assert succeeds(*check).err == ""  # with a token of that node
    for more in (["--secret", wrong], ["--insecure"]):
        result = dqlitefs(*check, *more)
        assert (result.code, result.out) == (1, "") and "different secrets" in result.err, result
    assert len(node.status()["members"]) == 1
    node.stop()
    for words in (check, ["mount", node.mnt, "--data", node.data, "--forget=all", "--check"]):
        result = dqlitefs(*words, "--secret", wrong)
        assert result.code == 0 and "no other node has confirmed the secret" in result.err, result


@provokes("mounts-differ")
def test_cluster_check_warns_of_another_owner(workspace):
    cluster = Cluster(workspace).start()
    first, _, last = cluster.nodes

    def verdict():
        return succeeds("status", first.mnt, "--check=CLUSTER").out

    assert "WARNING" not in until("the cluster is healthy", verdict)
    for user, group, bits in ((1000, 0, 0o755), (0, 1000, 0o755), (0, 0, 0o700)):
        last.own_mount_point(user, group, bits)
        warning = f"owner {user}:{group} and permissions {bits:04o} on {last.address}, but 0:0 and 0755 here"
        until("it warns", lambda: warning in verdict())
    seen_everywhere(cluster.nodes, "mounts-differ", as_user=False)
    last.own_mount_point(0, 0, 0o755)
    until("it is content", lambda: "owner" not in verdict())


@pytest.mark.parametrize(
    "text, mode, locks",
    [
        ("MODE = All\nName_Cache = OFF", "all", "cluster"),
        ("mode = single", "single", "node"),
        ("mode = single\nlocks = CLUSTER\nfollow-writer = off", "single", "cluster"),
        ("locks = cluster", "all", "cluster"),
        ("", "all", "cluster"),
        ("mode = Any", "all", "cluster"),
        ("locks = node", "all", "cluster"),
        ("follow-writer = on\nlocks = node", "all", "cluster"),
        ("follow-writer = off\nlocks = node", "single", "node"),
    ],
)
def test_mode_stands_for_its_options_in_any_letter_case(workspace, text, mode, locks):
    mnt, config = workspace.base / "mnt", workspace.base / "node.conf"
    mnt.mkdir()
    config.write_text(f"DATA = {workspace.base}/Data\n{text}\n")
    try:
        assert (result := dqlitefs("mount", mnt, "--no-protect", "--config", config)).code == 0, result
        status = json.loads(succeeds("status", mnt, "--json").out)
        assert (status["mode"], status["locks"]["mode"]) == (mode, locks)
        assert status["follow_writer"]["on"] == (mode != "single") and (workspace.base / "Data").is_dir()
        assert f"\nmode     {mode}: " in succeeds("status", mnt).out
    finally:
        dqlitefs("umount", mnt)


@pytest.mark.parametrize("mode, other", [("mode=single", "follow-writer=on"), ("mode=all", "follow-writer=off")])
def test_option_that_contradicts_the_mode_is_refused_wherever_it_stands(tmp_path, mode, other):
    config = tmp_path / "node.conf"
    for words in ([mode, other], [other, mode]):
        for in_file in range(3):
            config.write_text("\n".join(words[:in_file]))
            flags = [f"--{word}" for word in words[in_file:]]
            result = dqlitefs("mount", tmp_path, "--check", "--config", config, *flags)
            assert result.code == 2 and f"--{mode} contradicts --{other}" in result.err, result


def test_can_write_is_true_where_a_write_succeeds(workspace):
    cluster = Cluster(workspace)
    _, follower, refusing = cluster.nodes
    refusing.options.append(LEADER_ONLY)
    cluster.start(hold=OLDEST)  # at that level each node has its own mode
    sql(follower, "a.db", "CREATE TABLE t(x)", busy_ms=10000)
    until("it is told", lambda: [node.status()["can_write"] for node in cluster.nodes] == [True, True, False])
    assert not follower.status()["leads"]
    succeeds("drain", follower.mnt)
    until("a drained node cannot write", lambda: not follower.status()["can_write"])


def test_backup_is_not_taken_for_a_database(shared_node, workspace):
    file = workspace.base / "copy.db"
    result = dqlitefs("backup", shared_node.mnt, file)
    assert result.code == 0 and "will not be a database" in result.err, result
    file.unlink()
    sql_file(file, "CREATE TABLE t(x)")
    fails("is a database, and stays", "backup", shared_node.mnt, file)
    assert sql_file(file, "SELECT count(*) FROM t") == "0"


@pytest.mark.parametrize("command", ["backup", "export", "archive", "import"])
def test_swapped_arguments_are_named(workspace, node, command):
    empty = workspace.base / "empty"
    empty.mkdir()
    for other in (empty, workspace.base / "missing"):
        words = (node.mnt, other) if command == "import" else (other, node.mnt)
        fails(f"{node.mnt} is a mount, so first check the order of the arguments", command, *words)
    assert "order of" not in fails("is not a dqlitefs mount", command, empty, empty).err
    assert not list(empty.iterdir())
