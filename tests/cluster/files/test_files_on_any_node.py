"""Programs on all nodes write regular files at once, and get what they would get on one machine."""

import os
import subprocess

import pytest

from harness import PROGRAM, PYTHON, WORKERS, Cluster, Workspace, run, sql, sql_file, until
from interpreters import Program, together


@pytest.fixture(scope="module")
def nodes():
    """Some tests need writes that are still uncommitted at a fault."""
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--commit-timeout=30", "--commit-interval=5"]).start()


def wait_content(cluster, name, expected):
    for node in cluster.running:
        until(f"{node} shows {name}", lambda: run(["cat", node.path(name)]).out == expected)


@pytest.fixture
def cluster(nodes):
    nodes.restart_dead()
    nodes.wait_voters()
    return nodes


@pytest.fixture
def programs(cluster):
    """One on the leader, then one on each follower."""
    started = [Program(node) for node in [cluster.wait_follows(), *cluster.followers()]]
    yield started
    for program in started:
        program.process.stdin.close()
        program.process.wait(60)


# ---- any open mode ----


@pytest.mark.parametrize("mode", ["O_RDWR", "O_WRONLY"])
def test_writes_of_all_nodes_alternate_in_one_file(cluster, programs, mode):
    """Whole pages and parts of one: the kernel keeps the latter locked until the answer."""
    name, model = f"turns-{mode}", bytearray()
    for program in programs:
        program.do(f"fd = open('{name}', {mode} | O_CREAT); reader = open('{name}', O_RDONLY)")
    for turn, (offset, size) in enumerate([(0, 9000), (10, 5), (4096, 4096), (8990, 30), (4000, 9000), (20, 1)] * 2):
        program, data = programs[turn % 3 if turn < 6 else turn % 2], bytes([65 + turn]) * size
        assert program.value(f"pwrite(fd, {data!r}, {offset})") == size
        model[offset : offset + size] = data
        assert program.value("pread(reader, 20000, 0)") == model, f"turn {turn}"
    together(programs, "close(fd)")
    wait_content(cluster, name, model.decode())


def test_cached_writes_of_all_nodes_at_once_lose_nothing(cluster, programs):
    """All in the same page, and with a timer whose signal interrupts each wait."""
    code = """
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
        fd = open('slots', O_RDWR | O_CREAT)
        for i in range(me, 30, 3):
            pwrite(fd, b'%02d ' % i, 3 * i)
            assert pread(fd, 3, 3 * i) == b'%02d ' % i
            fsync(fd)
        close(fd)
        signal.setitimer(signal.ITIMER_REAL, 0)
        """
    assert together(programs, code) == [None] * 3
    wait_content(cluster, "slots", "".join(f"{i:02} " for i in range(30)))


def test_write_behind_an_outdated_size_zeroes_nothing_in_the_cache(cluster, programs):
    first, second, _ = programs
    second.do("fd = open('gap', O_RDWR | O_CREAT); write(fd, b'2'); fsync(fd)")
    wait_content(cluster, "gap", "2")
    first.do("fd = open('gap', O_RDWR); pwrite(fd, b'1111', 1); close(fd)")
    second.do("pwrite(fd, b'2', 1); pread(fd, 1, 0); pwrite(fd, b'2', 4)")  # none of these asks for the size
    assert second.value("pread(fd, 9, 0)") == b"22112"


def test_truncation_waits_for_what_another_node_has_written(cluster, programs):
    first, second, third = programs
    first.do("fd = open('cut', O_RDWR | O_CREAT | O_EXCL)")
    second.do("fd = open('cut', O_RDWR)")
    first.do("write(fd, b'not committed')")
    second.do("ftruncate(fd, 0); write(fd, b'0123456789')")  # it has seen an empty file
    third.do("truncate('cut', 4)")
    wait_content(cluster, "cut", "0123")
    first.do("pwrite(fd, b'again', 0)")
    third.do("close(open('cut', O_WRONLY | O_TRUNC))")
    first.do("close(fd)")
    wait_content(cluster, "cut", "")


@pytest.mark.parametrize("mode", ["O_RDWR", "O_RDWR | O_APPEND"])
def test_dirty_mapping_is_written_back_after_a_commit_of_another_node(cluster, programs, mode):
    first, second, _ = programs
    name = f"mapped-{len(mode)}"
    first.do(f"fd = open('{name}', O_RDWR | O_CREAT); write(fd, b'.' * 8192); fsync(fd)")
    second.do(f"pages = mmap.mmap(open('{name}', {mode}), 8192); pages[:3] = b'map'")
    first.do("pwrite(fd, b'write', 4096); fsync(fd)")
    second.do("pages[3:6] = b'ped'; pages.flush()")
    wait_content(cluster, name, "mapped".ljust(4096, ".") + "write".ljust(4096, "."))
    until("the mapping shows the write", lambda: second.value("pages[4096:4101]") == b"write")


# ---- O_APPEND ----

APPENDING = {
    "write_only": "fd = open(name, O_WRONLY | O_CREAT | O_APPEND)",
    "read_write": "fd = open(name, O_RDWR | O_CREAT | O_APPEND)",
    "cached": "fd = open(name, O_RDWR | O_CREAT); fcntl.fcntl(fd, fcntl.F_SETFL, O_APPEND)",
}


@pytest.mark.parametrize("how", APPENDING)
def test_appends_in_turns_go_to_the_end_and_are_read_there(cluster, programs, how):
    name, text = f"{how}.log", b""
    together(programs, f"name = '{name}'; {APPENDING[how]}; reader = open(name, O_RDONLY)")
    for turn in range(9):
        program, line = programs[turn % 3], f"{turn}".encode() * (5000 if turn == 4 else 9) + b"\n"
        program.do(f"write(fd, {line!r})")
        text += line
        if turn % 2:  # without this look, the kernel's size stays outdated
            assert program.value("fstat(fd).st_size, pread(reader, 9999, 0)") == (len(text), text)
    together(programs, "close(fd)")
    wait_content(cluster, name, text.decode())


@pytest.mark.parametrize("mode", ["O_WRONLY", "O_RDWR", "O_RDWR|O_DIRECT"])
def test_rwf_append_in_turns_goes_to_the_end_and_other_writes_stay(cluster, programs, mode):
    """Nothing is synced, so the previous node commits while the write waits with its offset."""
    name, text = f"rwf-{mode}.log", bytearray()
    for program in programs:
        program.do(f"fd = open('{name}', {mode} | O_CREAT)")
    for turn, size in enumerate([9, 9, 9, 9, 5000, 9, 300_000, 9, 9, 9, 9, 9]):
        program, letter = programs[turn % 3], bytes([65 + turn])
        if turn % 4 == 3:
            program.do(f"pwrite(fd, b'.', {turn})")
            text[turn] = ord(".")
        program.do(f"for _ in range(2): pwritev(fd, [{letter} * {size}], 0, RWF_APPEND)")
        text += letter * size * 2
    programs[2].do("fsync(fd)")
    assert programs[2].value(f"open_file('{name}', 'rb').read()") == text
    programs[0].do("ftruncate(fd, 2)")
    programs[2].do("pwritev(fd, [b'new'], 0, RWF_APPEND); close(fd)")
    wait_content(cluster, name, "AAnew")


@pytest.mark.parametrize("pipe_flags", [0, os.O_DIRECT], ids=["plain", "direct"])
def test_io_uring_write_stays_in_place_during_an_append_elsewhere(cluster, programs, tmp_path, pipe_flags):
    path, worker = cluster.leader().path(f"linked-{pipe_flags}"), tmp_path / "linked_write"
    subprocess.run(["cc", "-o", worker, WORKERS / "linked_write.c", "-luring"], check=True)
    for program in programs * 2:
        program.do(f"fd = open('{path.name}', O_WRONLY | O_CREAT); write(fd, b'shared'); fsync(fd)")
    code = run([worker, path, str(pipe_flags)]).code
    if code == 77:
        pytest.skip("this kernel has no io_uring")
    assert (code, path.read_bytes()) == (0, b"!hared")


def test_append_follows_a_truncation_on_another_node(cluster, programs):
    first, second, _ = programs
    first.do("fd = open('rotated.log', O_WRONLY | O_CREAT | O_APPEND); write(fd, b'old lines'); fsync(fd)")
    second.do("truncate('rotated.log', 0)")
    first.do("write(fd, b'new'); close(fd)")
    wait_content(cluster, "rotated.log", "new")


@pytest.mark.parametrize("how, size", [("write_only", 300_000), ("cached", 3000)])
def test_appends_at_once_are_not_torn(cluster, programs, how, size):
    """Each record needs several requests."""
    code = f"""
        name = 'records-{how}'
        {APPENDING[how]}
        for i in range(4):
            assert write(fd, b'abc'[me:me + 1] * {size} + b'\\n') == {size} + 1
        close(fd)
        """
    assert together(programs, code) == [None] * 3
    cluster.wait_caught_up()
    lines = f"sorted((len(line), len(set(line)), line[0]) for line in open_file('records-{how}'))"
    expected = [(size + 1, 2, letter) for letter in "abc" for _ in range(4)]
    for program in programs:
        until("all records are whole", lambda: program.value(lines) == expected)


def test_reader_that_follows_a_log_sees_no_zeros(programs):
    code = """
        fd = open('followed.log', O_WRONLY | O_CREAT | O_APPEND)
        child = fork()
        if not child:
            for i in range(15):
                write(fd, b'a line\\n')
                fsync(fd)
            _exit(0)
        reader, result = open('followed.log', O_RDONLY), b''
        while len(result) < 3 * 15 * 7:
            result += read(reader, 4096) or sched_yield() or b''
        waitpid(child, 0)
        """
    assert together(programs, code) == [b"a line\n" * 45] * 3


def test_read_that_bypasses_the_cache_ends_with_the_file(programs):
    """The other nodes write the last page whole, and then cut the file."""
    code = """
        fd = open('direct.log', O_RDWR | O_CREAT | O_APPEND)
        for i in range(0 if me else 300):
            write(fd, b'a line\\n')
            fsync(fd)
        result = b''
        while len(result) < 300 * 7:
            result += read(fd, 4096) if me else pread(fd, 4096, 0)
        """
    assert together(programs, code) == [b"a line\n" * 300] * 3


# ---- creating ----


def test_exclusive_creation_has_one_winner_before_anything_is_written(programs):
    code = """
        result = []
        for i in range(10):
            try:
                open(f'job-{i}.owner', O_WRONLY | O_CREAT | O_EXCL)
                result.append(i)
            except FileExistsError:
                stat(f'job-{i}.owner')
        """
    assert sorted(sum(together(programs, code), [])) == list(range(10))


def test_exclusive_creation_of_a_local_name_stays_local(programs):
    assert together(programs, "close(open('etilqs_job', O_WRONLY | O_CREAT | O_EXCL))") == [None] * 3


@pytest.mark.parametrize("mode", ["O_WRONLY | O_APPEND", "O_RDWR"])
def test_nodes_that_create_one_name_at_once_share_the_file(cluster, programs, mode):
    """With O_RDWR each node has a local file at first. Many descriptors prolong the search for SQLite's locks, during
    which the entry of another node converts that file."""
    code = f"""
        descriptors = [dup(0) for _ in range(300 * me)]
        for i in range(10):
            fd = open(f'both-{len(mode)}-{{i}}', {mode} | O_CREAT)
            pwrite(fd, b'%d' % me, me) if {mode} == O_RDWR else write(fd, b'%d' % me)
            close(fd)
        """
    assert together(programs, code) == [None] * 3
    letters = f"[''.join(sorted(open_file(f'both-{len(mode)}-{{i}}').read())) for i in range(10)]"
    for program in programs:
        until("each file has all letters", lambda: program.value(letters) == ["012"] * 10)


@pytest.mark.parametrize("mode", ["DELETE", "WAL", "MEMORY"])
def test_database_of_any_name_begins_on_a_follower_without_a_busy_timeout(cluster, mode):
    name = f"store-{mode}"
    sql(cluster.followers()[0], name, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(7)")
    assert cluster.wait_same(name, "SELECT x FROM t") == "7"


COPIERS = {
    "cp": "cp -a {source}/. {target}",
    "rsync": "rsync -aI {source}/ {target}",
    "tar": "mkdir -p {target} && tar -C {source} -c . | tar -C {target} -x",
    "python": "{python} -c \"import os, sys; os.makedirs('{target}', exist_ok=True); [open('{target}/' + n, 'w+b', 0)"
    ".write(open('{source}/' + n, 'rb').read()) for n in os.listdir('{source}')]\"",
}


@pytest.mark.soak(unless=["cp", "python"])
@pytest.mark.parametrize("tool", list(COPIERS))
def test_files_and_databases_are_copied_in_on_any_node(cluster, tmp_path, tool):
    """The second copy replaces what another node has written."""
    source = tmp_path / tool
    source.mkdir()
    for turn, node in enumerate(cluster.followers()):
        (source / "notes.txt").write_text(f"copy {turn}" * 1000)
        for name in ("app.db", "store"):
            sql_file(source / name, f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({turn})")
        result = run(["sh", "-c", COPIERS[tool].format(source=source, target=node.path(tool), python=PYTHON)], 60)
        assert result.code == 0, result
        wait_content(cluster, f"{tool}/notes.txt", f"copy {turn}" * 1000)
        for name in ("app.db", "store"):
            cluster.wait_shown(f"{tool}/{name}")
            assert cluster.wait_same(f"{tool}/{name}", "SELECT count(*) FROM t") == str(turn + 1)


def test_import_and_restore_work_on_followers(workspace, tmp_path):
    cluster = Cluster(workspace).start()
    leader, (first, second) = cluster.wait_follows(), cluster.followers()
    source, backup = tmp_path / "source", tmp_path / "backup.tar"
    source.mkdir()
    (source / "notes.txt").write_text("imported")
    sql_file(source / "store", "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    for command in (["import", source, first.mnt], ["backup", first.mnt, backup]):
        result = run([PROGRAM, *command], 60)
        assert result.code == 0, result
    sql(leader, "store", "INSERT INTO t VALUES(2)", busy_ms=10000)
    Program(leader).do("fd = open('notes.txt', O_WRONLY); write(fd, b'changed!'); fsync(fd)")
    result = run([PROGRAM, "restore", backup, second.mnt, "--force"], 60)
    assert result.code == 0, result
    wait_content(cluster, "notes.txt", "imported")
    cluster.wait_shown("store")
    assert cluster.wait_same("store", "SELECT x FROM t") == "1"


# ---- failures ----


@pytest.mark.parametrize("how", ["transfer", "kill"])
def test_uncommitted_writes_survive_a_change_of_leader(cluster, programs, how):
    leader, successor = cluster.wait_follows(), cluster.followers()[0]
    writers = programs if how == "transfer" else programs[1:]
    together(writers, "fd = open(f'draft-{me}', O_RDWR | O_CREAT | O_EXCL); write(fd, b'before ')")
    together(writers, f"rename(f'draft-{{me}}', f'{how}-{{me}}')")
    if how == "kill":
        leader.kill9()
    else:
        cluster.have_lead(successor)
    assert together(writers, "write(fd, b'after'); close(fd)") == [None] * len(writers)
    for number in range(len(writers)):
        wait_content(cluster, f"{how}-{number}", "before after")


@pytest.mark.parametrize("role", ["leader", pytest.param("follower", marks=pytest.mark.soak)])
def test_appends_continue_when_the_holder_is_killed(cluster, programs, role):
    """Only what the holder had not synced is lost."""
    victim = int(role == "follower")
    name, node = f"survivor-{victim}.log", [cluster.wait_follows(), *cluster.followers()][victim]
    together(programs, f"fd = open('{name}', O_RDWR | O_CREAT | O_APPEND)")
    programs[victim].do("write(fd, b'synced '); fsync(fd); write(fd, b'lost ')")
    node.kill9()
    assert together(programs[:victim] + programs[victim + 1 :], "write(fd, b'more '); close(fd)") == [None] * 2
    cluster.restart_dead()
    wait_content(cluster, name, "synced more more ")


def test_truncation_to_the_size_that_a_paused_holder_knows_takes_effect(cluster, programs):
    """The calls wait in the kernel, so the daemon meets them before it learns that it has lost the delegations.
    It may or may not have applied the other node's writes by then, so one call also changes the size."""
    first, node = programs[0], cluster.followers()[0]
    holders = {"": Program(node), "old": Program(node), "longer": Program(node)}
    for text, holder in holders.items():
        holder.do(f"fd = open('paused-{text}', O_RDWR | O_CREAT | O_EXCL); write(fd, b'{text}'); fsync(fd)")
    node.pause()
    try:
        for text, holder in holders.items():
            first.do(f"fd = open('paused-{text}', O_WRONLY | O_APPEND); write(fd, b'more'); close(fd)")
            holder.send(f"ftruncate(fd, {len(text[:3])}); close(fd)")
    finally:
        node.resume()
    assert [holder.receive() for holder in holders.values()] == [None] * 3
    for text in holders:
        wait_content(cluster, f"paused-{text}", text[:3])
