"""packaging/compose.yaml on a real Docker engine, as docs/recipes/containers.md describes it."""

import pytest
from booted import PATIENCE
from debian import TOP
from harness import until
from lan import booted_machines, image
from systems import Stock

# Inserts through one connection, and ignores errors, as an application does that never reconnects.
WRITER = """trap exit TERM
{
    echo '.timeout 60000'
    echo 'PRAGMA journal_mode=WAL;'
    while echo 'INSERT INTO t DEFAULT VALUES RETURNING rowid;'; do busybox sleep 0.2; done
} | sqlite3 /shared/db/app.db &
wait
"""


@pytest.mark.soak
def test_compose_file_keeps_the_applications_rows_through_a_crash_a_new_start_and_a_power_cut(directory):
    with booted_machines(directory, Stock("trixie"), 1) as (machine,):
        programs = ["/usr/bin/sh", "/usr/bin/busybox", "/usr/bin/sqlite3"]
        machine.import_image("docker", "localhost/app:1", programs, ["sh", "-c", WRITER])
        machine.install()
        machine.sh(f"docker load -i {machine.copy(image())}")
        machine.copy(TOP / "packaging/compose.yaml", "/srv")

        def sh(script):
            return machine.sh(f"cd /srv; {script}")

        def sql(node, statements):
            return sh(f"sqlite3 -cmd '.timeout 60000' shared/{node}/db/app.db '{statements}'")

        def check_application():
            """It goes on writing, and another node has each row that it has reported."""
            until("node2 serves", lambda: sh("dqlitefs status shared/node2/db --check"), PATIENCE, 0.5)
            count = int(sql("node2", "SELECT count(*) FROM t"))
            until("new rows", lambda: int(sql("node2", "SELECT count(*) FROM t")) > count + 1, PATIENCE, 0.5)
            reported = [line for line in sh("docker logs dqlitefs-app-1").split() if line.isdigit()]
            assert reported and len(set(reported)) == len(reported)
            assert set(reported) <= set(sql("node2", "SELECT rowid FROM t").split())

        sh("dqlitefs secret ./secret; docker compose up --wait")
        sql("node1", "CREATE TABLE t(x)")
        sh("chown 1000:1000 shared/node1/db/app.db")
        sh("docker compose --profile app up --wait")
        check_application()

        sh("docker compose exec node2 dqlitefs transfer /shared/db --to node3:7000")
        check_application()

        sh("kill -9 $(docker inspect -f '{{.State.Pid}}' dqlitefs-node1-1)")
        check_application()

        sh("docker compose --profile app down")
        assert "dqlitefs" not in sh("findmnt -n -o FSTYPE")
        sh("docker compose --profile app up --wait")
        check_application()

        machine.cut_power()
        machine.boot()
        check_application()
