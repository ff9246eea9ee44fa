"""HTTP shows only what every user of the machine may see, and still counts the rest."""

import json
import re
import subprocess

import pytest

from harness import PROGRAM, Node, flip, run, sql, until
from monitoring import LINE, Events, get, start_alone, with_http
from status_page import needs_browser, wait_page
from tiebreakers import Tiebreaker
from users import STAFF

ROUTES = ("/", "/status", "/metrics", "/events", "/quorum", "/history", "/readyz", "/livez", "/leader")


def everything(node):
    return "".join(get(node.http, route)[1] for route in ROUTES)


def series(node, name):
    """The values of a metric, by its only label."""
    text = get(node.http, "/metrics")[1]
    found = re.findall(rf'^dqlitefs_{name}{{\w+="(.*)"}} (\d+)$', text, re.M)
    assert all(LINE.fullmatch(line) for line in text.splitlines() if line[0] != "#") and len(dict(found)) == len(found)
    return {label: int(value) for label, value in found}


def create(node, *names):
    """Creates the databases, and waits until the node has raised their events."""
    events = Events(node, "--recent")
    events.wait("ready")
    for name in names:
        sql(node, name, "CREATE TABLE t(a); INSERT INTO t VALUES(zeroblob(20000))")
    for name in names:
        events.wait("database-made", database=name)


@pytest.fixture
def node(workspace):
    workspace.base.chmod(0o755)
    node = start_alone(Node(workspace, "n1"))
    node.path("closed").mkdir(mode=0o700)
    return node


def test_private_databases_count_without_their_names(node):
    for name, mode in (("passage", 0o711), ("barred", 0o705)):
        node.path(name).mkdir()
        node.path(name).chmod(mode)
    assert run(["chgrp", STAFF, node.path("barred")]).code == 0
    private = ("closed/secret-1.db", "passage/secret-2.db", "barred/secret-3.db")
    create(node, "a.db", *private, "z.db")
    assert "secret-" not in everything(node)
    sizes = {db["name"]: db["pages"] * db["page_size"] for db in node.status()["databases"]}
    others = sum(sizes[name] for name in private)
    assert series(node, "database_bytes") == {"a.db": sizes["a.db"], "z.db": sizes["z.db"], "": others}
    withheld = json.loads(get(node.http, "/status")[1])["withheld"]
    assert (withheld["count"], withheld["bytes"]) == (3, others)
    node.path("a.db").chmod(0o600)
    assert set(series(node, "database_version")) == {"z.db", ""}


def test_directory_above_the_mount_point_keeps_all_names_private(node):
    create(node, "secret-1.db")
    assert "secret-1.db" in everything(node)
    node.dir.chmod(0o700)
    assert "secret-" not in everything(node)


def test_tiebreaker_names_no_database(node):
    create(node, "secret-1.db")
    tiebreaker = with_http(Tiebreaker(node.workspace)).start(join=node.address)
    assert set(until("it has the database", lambda: series(tiebreaker, "database_version"))) == {""}
    assert "secret-" not in everything(tiebreaker)


def test_damage_of_a_private_database_raises_its_alert(node):
    create(node, "a.db", "closed/secret-1.db", "closed/secret-2.db")
    for name in ("secret-1.db", "secret-2.db"):
        flip(node.data / "closed" / name, 9000)
    assert run([PROGRAM, "verify", node.mnt]).code == 6
    until("both are damaged", lambda: sum(db["damaged"] for db in node.status()["databases"]) == 2)
    until("there is an event", lambda: "database-damaged" in get(node.http, "/events")[1])
    assert series(node, "database_damaged") == {"a.db": 0, "": 1}
    assert 'condition="database-damaged"' in get(node.http, "/metrics")[1]
    assert "secret-" not in everything(node)


def test_archives_keep_their_series_without_their_directories(node):
    create(node, "a.db")
    for name in ("secret-1", "secret-2"):
        node.workspace.children.append(subprocess.Popen([PROGRAM, "archive", node.mnt, node.dir / name]))
    both = {"(withheld 1)": 1, "(withheld 2)": 1}
    until("both run", lambda: series(node, "archiver_up") == series(node, "archive_running") == both)
    node.workspace.children[-1].terminate()
    until("there is an event", lambda: "archiver-gone" in get(node.http, "/events")[1])
    assert "secret-" not in everything(node)


@needs_browser
def test_page_counts_private_databases(node):
    create(node, "closed/secret-1.db", "closed/secret-2.db")
    page = wait_page(node, "warn", "too-few-voters")
    assert ">2 private databases<" in page and ">no databases yet<" not in page and "secret-" not in page
