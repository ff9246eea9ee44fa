"""Hard links: one inode and the right count on every node, one winner, and nothing lost in a crash."""

import errno
import mailbox
import os
import socket
import sqlite3
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from subprocess import PIPE, Popen

import pytest

from fetching import flood, outgrow
from freshness import fresh_nodes
from harness import PROGRAM, Cluster, LossyDisk, Node, Workspace, run, until
from name_cache import wait_cached
from sampling import chance_for
from transfers import away as missing
from transfers import wait_serving

NAMES = [f"{directory}/{name}" for directory in "de" for name in "abc"]


@pytest.fixture(scope="module")
def three():
    with Workspace() as space:
        yield Cluster(space, options=["--log-size=4M", "--name-cache=0"]).start()


@pytest.fixture
def places(three, db):
    """A new directory, as each node has it."""
    found = [node.mnt / f"{db}.d" for node in fresh_nodes(three)]
    found[0].mkdir()
    return found


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return 0


def files(top):
    """For each name: the first name of its inode, the count, the mode and the content."""
    first, found = {}, {}
    for path in sorted(top.rglob("*")):
        name, st = str(path.relative_to(top)), path.lstat()
        if not stat.S_ISDIR(st.st_mode):
            content = os.readlink(path) if path.is_symlink() else path.read_bytes()
            found[name] = (first.setdefault(st.st_ino, name), st.st_nlink, st.st_mode, content)
    return found


def append(path, text):
    with open(path, "a") as file:
        file.write(text)


def random_call(chance, names=NAMES):
    """A function of the top directory. Its `source` is the name that it links or renames, and `written` the name to
    which it adds bytes. Either can be None."""
    one, other, number = chance.choice(names), chance.choice(names), chance.randrange(64)
    calls = {
        "link": lambda top: os.link(top / one, top / other, follow_symlinks=False),
        "rename": lambda top: os.rename(top / one, top / other),
        "unlink": lambda top: os.unlink(top / one),
        "append": lambda top: append(top / one, "x" * number),
        "chmod": lambda top: os.chmod(top / one, 0o600 | number),
        "symlink": lambda top: os.symlink("no/where", top / one),
    }
    kind = chance.choices(list(calls), [12, 5, 4, 3, 1, 1])[0]
    call = calls[kind]
    call.source = one if kind in ("link", "rename") else None
    call.written = one if kind == "append" and number else None
    return call


def make_directories(*tops):
    for top in tops:
        for directory in "de":
            (top / directory).mkdir()


def test_link_is_one_inode_on_every_node(places):
    one, two, third = places
    with open(one / "a", "w") as file:
        file.write("not closed")
        file.flush()
        os.link(one / "a", one / "b")
        assert (two / "b").read_text() == "not closed"
        for place in places:
            assert (place / "a").samefile(place / "b") and (place / "a").stat().st_nlink == 2
        before = (third / "a").stat()
        os.unlink(two / "a")
        file.write(" yet")
    after = (third / "b").stat()
    assert (after.st_ino, after.st_nlink) == (before.st_ino, 1)
    assert (third / "b").read_text() == "not closed yet"


def test_random_calls_on_all_nodes_act_as_on_a_local_disk(places, tmp_path, soak):
    make_directories(tmp_path, places[0])
    chance = chance_for(soak)
    for _ in range(3000 if soak else 50):
        call, place = random_call(chance), chance.choice(places)
        # Read first: a process that has read only an older version may not remove a file, as it may be `mv`.
        assert files(place) == files(tmp_path)
        assert error_of(call, place) == error_of(call, tmp_path)


def test_random_calls_on_local_files_act_as_on_a_local_disk(places, tmp_path, soak):
    make_directories(tmp_path, places[0])
    chance = chance_for(soak)
    for _ in range(3000 if soak else 50):
        call = random_call(chance, [name.replace("/", "/etilqs_") for name in NAMES])
        assert error_of(call, places[0]) == error_of(call, tmp_path)
        assert files(places[0]) == files(tmp_path)
    assert not files(places[1])


def test_local_file_gets_no_replicated_name_beside_a_local_one(places):
    top = places[0]
    with open(top / "etilqs_a", "w") as file:
        os.link(top / "etilqs_a", top / "etilqs_b")
        assert error_of(os.link, top / "etilqs_a", top / "c") == errno.EXDEV
        assert error_of(os.rename, top / "etilqs_b", top / "c") == errno.EXDEV
        os.unlink(top / "etilqs_a")
        os.rename(top / "etilqs_b", top / "c")
        file.write("content")
    assert (places[1] / "c").read_text() == "content"


def test_socket_is_published_by_a_link(places, monkeypatch):
    """As ssh does with its control socket."""
    monkeypatch.chdir(places[0])
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind("new")
        server.listen()
        os.link("new", "control")
        os.unlink("new")
        client.connect("control")


def test_local_file_replaces_the_first_of_two_names(places):
    one, two, _ = places
    (one / "index").write_text("old")
    os.link(one / "index", one / "copy")
    with open(one / "etilqs_index", "x") as file:
        file.write("new")
    os.rename(one / "etilqs_index", one / "index")
    assert [(two / name).read_text() for name in ("index", "copy")] == ["new", "old"]


def test_tools_keep_hard_links(places, tmp_path):
    script = "mkdir d; echo x >d/a; ln d/a d/b; cp -a d e; cp -al d f; mkdir g; tar c d | tar x -C g; rm -r d"
    for top in (places[1], tmp_path):
        result = run(["sh", "-ec", script], cwd=top)
        assert result.code == 0 and not result.err, result
    assert files(places[2]) == files(tmp_path)


def test_link_has_one_winner(places):
    start = threading.Barrier(3, timeout=30)

    def compete(number):
        start.wait()
        return error_of(os.link, places[number] / f"claim{number}", places[number] / "x.lock")

    for number, place in enumerate(places):
        (place / f"claim{number}").write_text(str(number))
    with ThreadPoolExecutor(3) as pool:
        for _ in range(4):
            errors = list(pool.map(compete, range(3)))
            assert sorted(errors) == [0, errno.EEXIST, errno.EEXIST]
            for number, place in enumerate(places):
                assert (place / "x.lock").read_text() == str(errors.index(0))
                assert (place / f"claim{number}").stat().st_nlink == (1 if errors[number] else 2)
            os.unlink(places[errors.index(0)] / "x.lock")


def test_link_beside_a_removal_keeps_the_file_or_fails(places):
    one, two, third = places
    with ThreadPoolExecutor(2) as pool:
        for number in range(6):
            (one / "a").write_text("kept")
            link = pool.submit(error_of, os.link, two / "a", two / str(number))
            assert pool.submit(error_of, os.unlink, third / "a").result() == 0
            assert link.result() in (0, errno.ENOENT)
            assert link.result() or (one / str(number)).read_text() == "kept"


def test_names_that_nodes_add_and_take_at_once_leave_the_others_alone(places, soak):
    """Each node changes only its own names of one file, and the first name wanders between them."""

    def work(number):
        old, new, other = (places[number] / f"{number}{letter}" for letter in "abc")
        for turn in range(300 if soak else 4):
            os.link(old, new)
            if turn % 3 == 0:
                other.write_text("other")
                os.rename(other, old)
            os.unlink(old)
            append(new, "x")
            os.rename(new, old)
            assert [path.name for path in old.parent.glob(f"{number}*")] == [old.name]
        return turn + 1

    (places[0] / "0a").write_text("x")
    for name in ("1a", "2a"):
        os.link(places[0] / "0a", places[0] / name)
    with ThreadPoolExecutor(3) as pool:
        content = b"x" * (1 + sum(pool.map(work, range(3))))
    for place in places:
        assert [(count, text) for _, count, _, text in files(place).values()] == [(3, content)] * 3


@pytest.mark.parametrize("linker", [0, 1])
def test_cached_name_shows_changes_through_another_name(places, linker):
    here, there, _ = places
    for directory in "de":
        (here / directory).mkdir()
    (here / "d/a").write_text("")
    wait_cached((here / "d/a").stat)
    os.link(places[linker] / "d/a", places[linker] / "e/b")
    for size in range(1, 8):
        append(there / "d/a", "x")
        assert [(here / name).stat().st_size for name in ("e/b", "d/a")] == [size, size]
    assert (here / "d/a").stat().st_nlink == 2
    os.unlink(there / "e/b")
    assert (here / "d/a").stat().st_nlink == 1


@pytest.mark.parametrize("mode", ["delete", "wal", "memory"])
def test_database_is_read_only_while_it_has_two_names(three, places, mode):
    def connect(path):
        db = sqlite3.connect(path, isolation_level=None, timeout=30)
        db.execute(f"pragma journal_mode={mode}")
        return closing(db)

    one, two, third = places
    with connect(one / "new") as db:
        db.execute("create table t as select 1")
        if mode == "wal":
            assert error_of(os.link, one / "new", one / "app.db") == errno.EPERM
            assert error_of(os.link, one / "new-wal", one / "other") == errno.EPERM
    assert (two / "new").stat().st_nlink == 1
    os.link(one / "new", one / "app.db")
    assert (two / "new").stat().st_nlink == 2
    for path in (one / "new", two / "app.db"):
        with connect(path) as db:
            with pytest.raises(sqlite3.OperationalError):
                db.execute("insert into t values (2)")
            assert db.execute("select * from t").fetchall() == [(1,)]
    assert any("has several names" in node.log_text() for node in three.nodes)
    os.unlink(one / "new")
    with connect(two / "app.db") as db:
        db.execute("insert into t values (3)")
    with connect(third / "app.db") as db:
        assert db.execute("select * from t").fetchall() == [(1,), (3,)]


@pytest.mark.parametrize("change", ["rm d/b.db", "mv d/b.db c.db", "mv d e"])
def test_connection_ends_with_the_name_that_it_has_used(places, change):
    """It would take the side files of the next database of that name for its own."""
    one, two, third = places
    (one / "d").mkdir()
    with closing(sqlite3.connect(one / "a.db", timeout=30)) as db:
        db.execute("create table t as select 1")
    os.link(one / "a.db", one / "d/b.db")
    with closing(sqlite3.connect(two / "d/b.db")) as ended, closing(sqlite3.connect(third / "a.db")) as kept:
        for db in (ended, kept):
            assert db.execute("select * from t").fetchall() == [(1,)]
        assert run(change.split(), cwd=one).code == 0
        assert kept.execute("select * from t").fetchall() == [(1,)]
        with pytest.raises(sqlite3.OperationalError):
            ended.execute("select * from t")


def link_old_beside_new(top):
    for name in ("old", "new"):
        with closing(sqlite3.connect(top / name, timeout=30)) as db:
            db.executescript(f"create table t as select '{name}'; pragma journal_mode=wal")
    os.link(top / "old", top / "app.db")


@pytest.mark.parametrize("changer", [0, 1])
def test_unused_connection_does_not_write_the_next_database_of_its_name(places, changer):
    """A pool has opened it, so it has not looked for a side file yet."""
    one, two, third = places
    link_old_beside_new(one)
    with closing(sqlite3.connect(two / "app.db", timeout=30)) as unused:
        os.rename(places[changer] / "new", places[changer] / "app.db")
        with closing(sqlite3.connect(two / "app.db", timeout=30)) as db:
            assert db.execute("select * from t").fetchall() == [("new",)]
            with suppress(sqlite3.OperationalError):
                unused.executescript("insert into t values ('stray')")
    with closing(sqlite3.connect(third / "app.db", timeout=30)) as db:
        assert db.execute("select * from t").fetchall() == [("new",)]


@pytest.mark.parametrize("change", ["rm d/app.db", "mv d/new d/app.db", "mv d e"])
def test_open_that_a_move_of_its_hard_link_overtakes_looks_again(places, change):
    """O_PATH stands for a lookup whose open has yet to come."""
    one, two, _ = places
    (one / "d").mkdir()
    link_old_beside_new(one / "d")
    os.rename(one / "d/old", one / "old")
    found = os.open(two / "d/app.db", os.O_PATH)
    try:
        assert run(change.split(), cwd=one).code == 0
        assert error_of(lambda: open(f"/proc/self/fd/{found}", "r+b").close()) == errno.ESTALE
    finally:
        os.close(found)
    with closing(sqlite3.connect(two / "old", timeout=30)) as db:
        assert db.execute("select * from t").fetchall() == [("old",)]


def test_database_that_is_open_on_another_node_is_not_linked(three, places):
    one, two, _ = places
    with closing(sqlite3.connect(one / "app.db", timeout=30)) as db:
        db.executescript("pragma journal_mode=wal; create table t as select 1")
        assert error_of(os.link, two / "app.db", two / "copy.db") == errno.EPERM
        db.executescript("insert into t values (2)")
    assert any("on another node has the database open" in node.log_text() for node in three.nodes)
    os.link(two / "app.db", two / "copy.db")


@pytest.mark.soak
def test_database_is_linked_beside_a_dead_node_but_not_beside_a_silent_one(three, places):
    top, away = three.wait_leader().mnt / places[0].name, three.followers()[0]
    link_old_beside_new(top)
    away.pause()
    try:
        assert error_of(os.link, top / "new", top / "second") == errno.ETIMEDOUT
        away.kill9()
        os.link(top / "new", top / "second")
    finally:
        away.kill9()
        away.start()


def test_next_database_of_a_name_gets_its_own_wal(places):
    """The kernel must not keep the name by which a reader has reached the -wal of the linked database."""
    one, two, third = places
    link_old_beside_new(one)
    with closing(sqlite3.connect(f"file:{two}/app.db?mode=ro", uri=True, timeout=30)) as db:
        assert db.execute("select * from t").fetchall() == [("old",)]
    os.rename(one / "new", one / "app.db")
    with closing(sqlite3.connect(two / "old", timeout=30)) as old:
        old.executescript("insert into t values (1)")
        with closing(sqlite3.connect(two / "app.db", timeout=30)) as new:
            new.executescript("insert into t values (2)")
            assert not (two / "old-wal").samefile(two / "app.db-wal")
    for name, rows in (("old", [("old",), (1,)]), ("app.db", [("new",), (2,)])):
        with closing(sqlite3.connect(third / name, timeout=30)) as db:
            assert db.execute("select * from t").fetchall() == rows


def test_connection_to_a_removed_database_makes_no_replicated_shm(places):
    """That file would keep the next one of the name from being a database."""
    one, two, _ = places
    link_old_beside_new(one)
    with closing(sqlite3.connect(two / "new")):
        os.unlink(one / "new")
        assert error_of(os.open, two / "new-shm", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW) == errno.EISDIR
    assert not (one / "new-shm").exists()


def database_with_wal(path):
    """The bytes of a database with the row 1, and of a -wal that adds the row 2."""
    with closing(sqlite3.connect(path)) as db:
        db.executescript("create table t as select 1; pragma journal_mode=wal; insert into t values (2)")
        return path.read_bytes(), path.with_name(f"{path.name}-wal").read_bytes()


def test_wal_is_copied_beside_a_hard_link(places, tmp_path):
    one, two, _ = places
    database, wal = database_with_wal(tmp_path / "source")
    (one / "a").write_bytes(database)
    os.link(one / "a", one / "b")
    (one / "b-wal").write_bytes(wal)
    with closing(sqlite3.connect(two / "b", timeout=30)) as db:
        assert db.execute("select * from t").fetchall() == [(1,), (2,)]


@pytest.mark.parametrize("before", [b"", b"text"])
def test_file_becomes_no_database_while_a_side_name_of_its_link_is_taken(places, tmp_path, before):
    """SQLite would commit into that other file, and the first name could not be removed."""
    one, two, _ = places
    database, wal = database_with_wal(tmp_path / "source")
    (one / "a").write_bytes(before)
    os.link(one / "a", one / "b")
    (two / "b-wal").write_bytes(wal)
    (one / "b").write_bytes(database)
    os.unlink(one / "a")
    for place in places:
        assert [(place / name).read_bytes() for name in ("b", "b-wal")] == [database, wal]


def test_maildir_delivery_goes_on_through_a_failover(three, places):
    leader = three.wait_leader()
    boxes = [mailbox.Maildir(place / "mail") for place in places if leader.mnt not in place.parents]
    half = leader.mnt / places[0].name / "mail"
    (half / "tmp/half").write_text("linked, not yet removed\n")
    os.link(half / "tmp/half", half / "new/half")
    sent = {"half": b"linked, not yet removed\n"}
    with ThreadPoolExecutor(1) as pool:
        for number in range(12):
            if number == 4:
                pool.submit(leader.kill9)
            message = b"Subject: %d\n\n" % number
            sent[boxes[number % 2].add(message)] = message
    leader.start()
    fresh_nodes(three)
    os.unlink(half / "tmp/half")
    for place in places:
        assert {path.name: path.read_bytes() for path in place.glob("mail/*/*")} == sent


def test_links_survive_a_transfer_and_a_restart(three, places, tmp_path, soak):
    leader, away = three.wait_leader(), three.followers()[0]
    top = leader.mnt / places[0].name
    make_directories(tmp_path, top)
    chance = chance_for(soak)

    def change():
        for _ in range(40 if soak else 20):
            call = random_call(chance)
            assert error_of(call, top) == error_of(call, tmp_path)

    for place in (top, tmp_path):
        (place / "first").write_text("content")
        os.link(place / "first", place / "d/second")
    change()
    away.kill9()
    assert "a hard link to file" in run([PROGRAM, "log", "--data", away.data]).out
    change()
    for place in (top, tmp_path):
        os.rename(place / "d", place / "moved")
        (place / "d").mkdir()
        os.link(place / "first", place / "third")
        os.unlink(place / "first")
    outgrow(leader, "grows.db")
    for _ in range(2):
        away.kill9()
        away.start(timeout=60)
        change()
        fresh_nodes(three)
        assert files(away.mnt / top.name) == files(tmp_path)
    assert run([PROGRAM, "verify", away.mnt], 60).code == 0


@pytest.mark.soak
def test_open_file_gets_its_new_names_by_a_transfer(three, places):
    leader, away = three.wait_leader(), three.followers()[0]
    top, here = (node.mnt / places[0].name for node in (leader, away))
    (top / "a").write_text("content")
    os.link(top / "a", top / "b")
    # A child holds it: this process starts others, whose close of the file would wait for the paused node.
    holds = ["sh", "-c", "exec 3<b; echo; read _; stat -Lc '%i %h' /dev/fd/3; cat <&3"]
    with Popen(holds, cwd=here, stdin=PIPE, stdout=PIPE, text=True) as holder:
        holder.stdout.readline()
        away.pause()
        try:
            flood(leader, "grows.db")
            for name in "cd":
                os.link(top / "a", top / name)
            os.unlink(top / "a")
            outgrow(leader, "grows.db")
        finally:
            away.resume()
        three.wait_equal(60)
        fresh_nodes(three)
        assert files(here) == files(top)
        assert holder.communicate("\n", 30)[0].split() == [str((here / "c").stat().st_ino), "3", "content"]


@pytest.mark.soak
def test_connection_ends_when_a_transfer_replaces_its_hard_link(three, places):
    leader, node = three.wait_leader(), three.followers()[0]
    top, here = (one.mnt / places[0].name for one in (leader, node))
    link_old_beside_new(top)
    with Popen(["sqlite3", here / "app.db"], stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as shell:
        print("select * from t;", file=shell.stdin, flush=True)
        assert shell.stdout.readline() == "old\n"
        with missing(node, leader) as seen:
            os.rename(top / "new", top / "app.db")
        wait_serving(node, seen)
        assert "disk I/O error" in shell.communicate("select * from t;", 30)[1]


def test_power_cut_leaves_each_call_done_or_not(workspace, tmp_path, soak, request):
    """A file that has lost an append may refuse one link or rename after each start, until it is written again."""
    disk = LossyDisk(workspace, "disk")
    node = Node(workspace, "n1", options=["--log-size", "16M"], disk=disk).start()
    make_directories(tmp_path, node.mnt)
    chance = chance_for(soak)
    lost = set()  # the inodes of those files in tmp_path

    def inode(name):
        return (tmp_path / name).lstat().st_ino if name and os.path.lexists(tmp_path / name) else None

    def work():
        """Returns the call that the cut has met."""
        refused = set()
        while True:
            call = random_call(chance)
            error = error_of(call, node.mnt)
            if error == errno.EIO and inode(call.source) in lost - refused:
                refused.add(inode(call.source))
                error = error_of(call, node.mnt)
            if error not in (0, errno.ENOENT, errno.EEXIST):
                return call
            assert error == error_of(call, tmp_path)
            lost.discard(inode(call.written))

    for _ in range(60 if soak else 2):
        disk.cut(chance.randint(20, 300))
        with ThreadPoolExecutor(1) as pool:
            last = pool.submit(work)
            try:
                until("the power is off", disk.is_off, 30)
            finally:
                node.lose_power()
        disk.restore(chance.randrange(1 << 32))
        node.start(timeout=30)
        until("the node leads", lambda: node.status()["leads"])
        found, call = files(node.mnt), last.result()
        for name in found.keys() - files(tmp_path).keys():
            if found[name][1:4:2] == (1, b"") and len(found) > len(files(tmp_path)):
                (tmp_path / name).touch()  # an append has only created its file
        if found != files(tmp_path):
            error_of(call, tmp_path)
            lost.discard(inode(call.written))
        elif call.written and (tmp_path / call.written).is_file():
            lost.add(inode(call.written))
            request.addfinalizer((tmp_path / call.written).open().close)  # no later file gets its inode number
        assert found == files(tmp_path)


@pytest.mark.parametrize("replacer", [0, 1])
def test_descriptor_of_a_replaced_file_cannot_be_linked(places, replacer):
    here, there = places[0], places[replacer]
    (here / "a").write_text("old")
    (here / "a").chmod(0o4644)  # as with fs.protected_hardlinks=0, the kernel does not refresh the link count
    (there / "b").write_text("new")
    with (here / "a").open() as old:
        (there / "b").rename(there / "a")
        until("it is replaced", lambda: os.listdir(here) == ["a"])
        with pytest.raises(FileNotFoundError):  # a descriptor makes Python call linkat()
            os.link(f"/proc/self/fd/{old.fileno()}", here / "c", src_dir_fd=old.fileno())
