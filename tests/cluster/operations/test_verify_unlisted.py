"""`verify` does not report a mount as sound if it could not list a part of it."""

from harness import PROGRAM, run, sql


def test_directory_that_cannot_be_listed_fails_verify(node):
    node.path("closed").mkdir()
    for name in ("a.db", "closed/b.db"):
        sql(node, name, "CREATE TABLE t(x)")
    verify = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", PROGRAM, "verify", node.mnt]
    result = run(verify, 60)
    assert result.code == 0 and "closed/b.db" in result.out, result
    node.path("closed").chmod(0)
    result = run(verify, 60)
    assert result.code == 1 and f"cannot list {node.path('closed')}: Permission denied" in result.err, result
    assert "a.db" in result.out and "b.db" not in result.out, result
