"""A stat of a -wal or -journal must not make the kernel cut its cache, however late (fusefs/core/size.h)."""

import os

import pytest

from interpreters import Program

LONG, SHORT = 1 << 20, 100000


@pytest.mark.parametrize(("mode", "name"), [("wal", "a.db-wal"), ("persist", "a.db-journal")])
def test_stat_of_a_resized_side_file_discards_no_page(node, mode, name):
    """The test resizes the backing file, as the daemon does. Only a cut discards the private copy of a mapped page."""
    program = Program(node)

    def resize(size):
        os.truncate(node.data / name, size)
        assert program.value("stat(fd).st_size, lseek(fd, 0, SEEK_END)") == (size, size)

    program.do(f"""
        import ctypes
        db = sqlite3.connect('a.db', 30, isolation_level=None)
        db.executescript('PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(1)')
        fd = open('{name}', O_RDONLY)
    """)
    resize(LONG)
    program.do("pages = mmap.mmap(fd, 0, mmap.MAP_PRIVATE); pages[-1] = 7")
    program.do("first = ctypes.byref(ctypes.c_char.from_buffer(pages)); pages[0]")
    resize(SHORT)
    resize(LONG)
    assert program.value("pages[-1]") == 7
    program.do("cached = ctypes.c_byte(); assert not ctypes.CDLL(None).mincore(first, 1, ctypes.byref(cached))")
    assert program.value("cached.value & 1"), "a drop beside a write could leave the previous content in the cache"
    assert program.value("db.execute('SELECT x FROM t').fetchall()") == [(1,)]
