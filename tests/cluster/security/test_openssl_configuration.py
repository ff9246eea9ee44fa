"""What a machine's openssl.cnf sets for its web server does not break the connections between nodes."""

import pytest
from harness import PROGRAM, Cluster, run, sql

CONFIGURATION = """
openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = defaults
[defaults]
"""


@pytest.mark.parametrize("setting", ["Options = KTLS", "MaxProtocol = TLSv1.2", "Protocol = -TLSv1.3"])
def test_nodes_replicate(workspace, db, monkeypatch, setting):
    """OpenSSL ignores the first setting if the kernel has no TLS."""
    configuration, secret = workspace.base / "openssl.cnf", workspace.base / "secret"
    configuration.write_text(f"{CONFIGURATION}{setting}\n")
    assert run([PROGRAM, "secret", secret]).code == 0
    monkeypatch.setenv("OPENSSL_CONF", str(configuration))
    cluster = Cluster(workspace, 2, ["--secret", str(secret)]).start()
    sql(cluster.leader(), db, "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(100000))", busy_ms=10000)
    assert cluster.wait_same(db, "SELECT length(a) FROM t") == "100000"
