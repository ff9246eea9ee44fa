"""When a stat brings a new size, the kernel cuts its cache there, even if the file has grown again by then."""

import pytest

import interpreters
from interpreters import MAP, Program

nodes = interpreters.nodes  # a fixture

GROW_AND_STORE = """
    import time
    for number in range(1, rounds + 1):
        {grow}
        while len(pread(fd, 4096, 0)) <= 8 * number:
            pass
        ctypes.memset(address + 8 * number, ord('y'), 1)
        time.sleep(0.1)  # leaves the page dirty for a late cut
        assert libc.msync(address, 4096, 4) == 0  # MS_SYNC
"""
APPEND = "for _ in range(8): write(grower, b'x')"
# The first pwrite waits for the other node's delegation, and so for its growth.
RECALL = "write(grower, b'xxxx'); pwrite(fd, b'x', 0); time.sleep(0.005); pwrite(fd, b'xxxx', 8 * number - 3)"
CUT = "write(grower, b'xxxxxx'); ftruncate(grower, 8 * number - 3); fsync(grower); pwrite(fd, b'xxxx', 8 * number - 3)"
CHMOD = "for i in range(8): fchmod(grower, 0o600 + i); write(grower, b'x')"
CASES = {
    "here": (0, "0", 60, APPEND),
    "elsewhere": (1, "O_DSYNC", 30, APPEND),
    "recalled": (1, "0", 30, RECALL),
    "shrunk": (1, "O_DSYNC", 30, CUT),
    "new-mode": (1, "O_DSYNC", 30, CHMOD),
    "touched": (1, "O_DSYNC", 30, APPEND),
}


@pytest.mark.soak
@pytest.mark.parametrize("name", CASES)
def test_stat_discards_no_store_into_a_growing_file(nodes, name):
    grows_on, flags, rounds, grow = CASES[name]
    writer, *watchers = (Program(nodes.nodes[0]) for _ in range(5))
    writer.do(f"rounds, fd = {rounds}, open('{name}', O_CREAT | O_RDWR); write(fd, b'x'); fsync(fd)")
    writer.do(f"grower = open('{nodes.nodes[grows_on].path(name)}', O_WRONLY | O_APPEND | {flags})")
    writer.do(MAP)
    for watcher in watchers:
        watcher.do(f"fd = open('{name}', O_RDWR)")
        watcher.do(MAP)
    action = "utime(fd)" if name == "touched" else "pass"
    for watcher, subject in zip(watchers, ["fd", repr(name)] * 2):
        watcher.send(f"while stat({subject}).st_size <= {8 * rounds}: {action}")
    writer.do(GROW_AND_STORE.format(grow=grow))
    assert [watcher.receive() for watcher in watchers] == [None] * 4
    assert nodes.nodes[2].path(name).read_bytes() == b"x" + b"xxxxxxxy" * rounds


def test_stat_before_the_first_writable_mapping_leaves_no_zeros_for_it(nodes, soak):
    end = 400 if soak else 80
    writer, *watchers = (Program(nodes.nodes[0]) for _ in range(4))
    writer.do("grower, fd = open('early', O_CREAT | O_WRONLY), open('early', O_RDONLY)")
    for watcher in watchers:
        watcher.do("fd = open('early', O_RDONLY)")
        watcher.do(MAP)
    for watcher in watchers:
        watcher.send(f"while stat(fd).st_size < {end}: pass")
    writer.do(f"""
        import time
        for size in range(8, {end} + 1, 8):
            for _ in range(8):
                write(grower, b'x')
            pread(fd, size, 0)
            time.sleep(0.02)  # leaves the page cached for a late cut
            if pread(fd, size, 0) != b'x' * size:
                break
        with mmap.mmap(open('early', O_RDWR), size) as mapping:
            mapping[0] = ord('y')
            mapping.flush()
        write(grower, b'x' * ({end} - size)); close(grower)
    """)
    assert [watcher.receive() for watcher in watchers] == [None] * 3
    assert nodes.nodes[2].path("early").read_bytes() == b"y" + b"x" * (end - 1)


def test_mode_that_changes_with_the_size_is_enforced(nodes):
    here, there = Program(nodes.nodes[0]), Program(nodes.nodes[1])
    here.do("fd = open('rights', O_CREAT | O_WRONLY, 0o644); write(fd, b'x'); fsync(fd)")
    for mode in 0o755, 0o644:
        there.do(f"fd = open('rights', O_WRONLY | O_APPEND); write(fd, b'x'); fchmod(fd, {mode}); close(fd)")
        assert here.value("access('rights', X_OK)") == (mode == 0o755)


EXTENSIONS = {
    "ftruncate": "ftruncate(fd, 9000)",
    "fallocate": "posix_fallocate(fd, 0, 9000)",
    "same-page": "pwrite(fd, b'z', 6000)",
    "next-page": "pwrite(fd, b'z', 9000)",
    "direct": "pwrite(direct, b'z', 9000)",
}


@pytest.mark.parametrize("name", EXTENSIONS)
def test_dirty_last_page_keeps_growth_that_arrives_during_an_extension(nodes, name):
    """The dirty first page keeps the daemon from dropping the last one early."""
    here, there = Program(nodes.nodes[0]), Program(nodes.nodes[1])
    there.do(f"fd = open('{name}', O_CREAT | O_WRONLY); write(fd, b'x' * 5000); fsync(fd)")
    here.do(f"fd, direct = open('{name}', O_RDWR), open('{name}', O_WRONLY)")
    here.do("mapping = mmap.mmap(fd, 5000); mapping[0] = mapping[4999] = ord('y')")
    there.do("write(fd, b'grown')")
    here.do(f"{EXTENSIONS[name]}; fsync(fd)")
    there.do("fsync(fd)")
    assert nodes.nodes[2].path(name).read_bytes()[4998:5005] == b"xygrown"
    here.do("mmap.mmap(fd, 5005)[5000:] = bytes(5); fsync(fd)")
    assert nodes.nodes[2].path(name).read_bytes()[5000:5005] == bytes(5), "the program's own zeros count"
