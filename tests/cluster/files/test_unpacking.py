"""What `tar -x` costs on a follower, in durable writes to the Raft log."""

import re

from harness import Cluster, free_port, run
from test_http import get

FILES = 200


def test_attributes_and_content_of_a_new_file_share_a_log_write(workspace, tmp_path):
    (tmp_path / "tree").mkdir()
    for i in range(FILES):
        (tmp_path / f"tree/{i}").write_bytes(b"x" * 5000)
    assert run(["tar", "-C", tmp_path, "-cf", tmp_path / "a.tar", "tree"]).code == 0
    cluster = Cluster(workspace, 2)
    ports = {node: free_port() for node in cluster.nodes}
    for node, port in ports.items():
        node.options += ["--http", f"127.0.0.1:{port}"]
    leader = cluster.start().wait_follows()

    def writes():
        return int(re.search(r"^dqlitefs_log_write_seconds_count (\d+)$", get(ports[leader], "/metrics")[1], re.M)[1])

    before = writes()
    assert run(["tar", "-C", cluster.followers()[0].mnt, "-xf", tmp_path / "a.tar"], 90).code == 0
    assert 2 * FILES <= writes() - before < 2.4 * FILES  # a loop that is awake anyway may take the first entry alone
