"""The same system calls on ordinary files and directories in two places, in random order: each must return the same.

    twin_files.py MOUNT LOCAL SEED STEPS [KIND,...]

Files and directories stay open across renames and removals of them and of what they are in; files are written, cut and
mapped by several descriptors. One database at a time may be open, too, and keep the directories that it is in where they
are: the one difference that is accepted. At the end all are closed. Exits with 1, and the last calls, where the two differ. KIND,...: of the calls, not these.
"""

import ctypes
import errno
import mmap
import os
import random
import sqlite3
import stat
import sys

DIRECTORIES = ["", "d/", "d/e/", "h/"]
NAMES = ["a", "b.txt", "c.conf", "d.db", "g", "f.tmp"]
FOLDERS = ["d", "d/e", "h", "h/e", "a", "d/e/g"]
RENAME_NOREPLACE, RENAME_EXCHANGE = 1, 2
XATTR_FLAGS = [os.XATTR_CREATE, os.XATTR_REPLACE]
libc = ctypes.CDLL(None, use_errno=True)
FLAGS = [
    os.O_RDONLY,
    os.O_RDWR,
    os.O_WRONLY,
    os.O_RDWR | os.O_CREAT,
    os.O_RDWR | os.O_CREAT | os.O_TRUNC,
    os.O_WRONLY | os.O_CREAT | os.O_TRUNC,
    os.O_WRONLY | os.O_CREAT | os.O_APPEND,
    os.O_RDWR | os.O_CREAT | os.O_EXCL,
    os.O_RDWR | os.O_APPEND,
]


def outcome(call, *words):
    try:
        return call(*words)
    except OSError as error:
        return error.errno
    except sqlite3.Error as error:
        return str(error)


def about(st):
    is_file = stat.S_ISREG(st.st_mode)
    return stat.S_IMODE(st.st_mode), st.st_size if is_file else 0, stat.S_IFMT(st.st_mode), is_file or st.st_nlink


def rename(source, target, flags):
    if libc.renameat2(-100, os.fsencode(source), -100, os.fsencode(target), flags):
        raise OSError(ctypes.get_errno(), "")


class Twins:
    def __init__(self, mount, local, seed):
        self.places = mount, local
        self.chance = random.Random(seed)
        self.open = []  # pairs of descriptors
        self.done = []
        self.database = ()  # a pair of connections

    def both(self, what, call, *words):
        """`call` with the first of the words a path in each place, or one of a pair of descriptors."""
        self.done.append(f"{what}{words[0] if isinstance(words[0], str) else self.open.index(words[0])} "
                         + " ".join(repr(word)[:60] for word in words[1:]))
        results = []
        for i, place in enumerate(self.places):
            first = os.path.join(place, words[0]) if isinstance(words[0], str) else words[0][i]
            results.append(outcome(call, first, *words[1:]))
        return results

    def same(self, what, call, *words):
        there, here = self.both(what, call, *words)
        assert there == here, f"{self.done[-1]}: {there!r:.200}, locally {here!r:.200}"
        return here

    def path(self):
        return self.chance.choice(DIRECTORIES) + self.chance.choice(NAMES)

    # ---- one call each ----

    def rename(self, source, target):
        flags = self.chance.choice([0] * 6 + [RENAME_NOREPLACE, RENAME_EXCHANGE])
        self.done.append(f"rename {source} {target} {flags}")
        there, here = (os.path.join(place, source) for place in self.places)
        new_there, new_here = (os.path.join(place, target) for place in self.places)
        result = outcome(rename, there, new_there, flags)
        if self.database and result == errno.EBUSY:
            return
        wanted = outcome(rename, here, new_here, flags)
        if wanted == errno.ENOENT and (result == errno.ENOTDIR or source == target):
            return  # a directory that another node has taken away: the kernel answers before it asks whether it is there
        assert result == wanted, f"{self.done[-1]}: {result}, locally {wanted}"

    def do_open(self):
        flags = self.chance.choice(FLAGS)
        there, here = self.both("open ", lambda p: (os.open(p, flags, 0o640),), self.path())
        self.done[-1] += f" {flags:o}"
        assert type(there) is type(here) and (isinstance(there, tuple) or there == here), (self.done[-1], there, here)
        if isinstance(there, tuple):
            self.open.append((there[0], here[0]))
            self.done[-1] += f" -> {len(self.open) - 1}"

    def on_open(self, kind):
        fds = self.chance.choice(self.open)
        size = self.chance.choice([1, 100, 4096, 5000, 70000])
        off = self.chance.choice([0, 10, 4095, 4096, 20000])
        if kind == "close":
            self.same("close ", os.close, fds)
            self.open.remove(fds)
        elif kind == "write":
            self.same("pwrite ", os.pwrite, fds, self.chance.randbytes(size), off)
        elif kind == "append":
            self.same("write ", os.write, fds, self.chance.randbytes(size))
        elif kind == "read":
            self.same("pread ", os.pread, fds, size, off)
        elif kind == "ftruncate":
            self.same("ftruncate ", os.ftruncate, fds, self.chance.choice([0, off, size]))
        elif kind == "fsync":
            self.same("fsync ", os.fsync, fds)
        elif kind == "fstat":
            self.same("fstat ", lambda fd: about(os.fstat(fd)), fds)
        elif kind == "map":
            self.same("map ", self.map, fds, off)
        elif kind == "list open":
            self.same("listdir ", lambda fd: sorted(os.listdir(fd)), fds)
        elif kind == "make in open":
            name = self.chance.choice(NAMES)
            self.same("mkdirat ", lambda fd: os.mkdir(name, dir_fd=fd), fds)

    @staticmethod
    def map(fd, off):
        size = about(os.fstat(fd))[1]
        if size <= off:
            return None
        with mmap.mmap(fd, size) as m:
            m[off : off + 1] = b"M"
            m.flush()
            return bytes(m[: off + 10])

    def sql(self):
        """Adds a row to a database that nothing else is done to but that directories are renamed."""
        for connection in self.database:
            connection.close()
        self.database = ()

        def add(path):
            connection = sqlite3.connect(path, isolation_level=None)
            connection.execute("CREATE TABLE IF NOT EXISTS t(x)")
            connection.execute("INSERT INTO t VALUES(1)")
            return connection, connection.execute("SELECT count(*) FROM t").fetchone()

        there, here = self.both("sql ", add, self.chance.choice(DIRECTORIES) + "s.db")
        assert type(there) is type(here) and there[1:] == here[1:], f"{self.done[-1]}: {there}, locally {here}"
        if isinstance(there, tuple):
            self.database = there[0], here[0]

    def xattr(self, path):
        name = "user." + self.chance.choice("ab")
        if self.chance.random() < 0.3:
            self.same("removexattr ", os.removexattr, path, name)
        else:
            value = self.chance.randbytes(self.chance.choice([0, 1, 30]))
            self.same("setxattr ", os.setxattr, path, name, value, self.chance.choice([0, 0, *XATTR_FLAGS]))
        self.same("getxattr ", os.getxattr, path, name)
        self.same("listxattr ", lambda p: sorted(x for x in os.listxattr(p) if x.startswith("user.")), path)

    def on_path(self, kind):
        path = self.path()
        if kind == "unlink":
            self.same("unlink ", os.unlink, path)
        elif kind == "rename":
            self.rename(path, self.path())
        elif kind == "rename folder":
            self.rename(self.chance.choice(FOLDERS), self.chance.choice([*FOLDERS, self.path()]))
        elif kind == "truncate":
            self.same("truncate ", os.truncate, path, self.chance.choice([0, 5, 9000]))
        elif kind == "chmod":
            self.same("chmod ", os.chmod, path, self.chance.choice([0o600, 0o644, 0o755]))
        elif kind == "utime":
            self.same("utime ", os.utime, path, (1000, 2000))
            self.same("mtime ", lambda p: os.stat(p).st_mtime, path)
        elif kind == "stat":
            self.same("stat ", lambda p: about(os.stat(p)), path)
        elif kind == "symlink":
            target = self.chance.choice(["a", "b.txt", "nowhere", "d/c.conf", "./e/../a"])
            self.same("symlink ", lambda p: os.symlink(target, p), path)
        elif kind == "readlink":
            self.same("readlink ", os.readlink, path)
            self.same("lstat ", lambda p: (os.lstat(p).st_size, os.lstat(p).st_mode), path)
        elif kind == "xattr":
            self.xattr(self.chance.choice([path, path, self.chance.choice(FOLDERS)]))
        elif kind == "list":
            self.same("list ", lambda p: sorted(os.listdir(p)), self.chance.choice(DIRECTORIES))
        elif kind == "mkdir":
            self.same("mkdir ", os.mkdir, self.chance.choice(FOLDERS))
        elif kind == "rmdir":
            self.same("rmdir ", os.rmdir, self.chance.choice(FOLDERS))
        elif kind == "sql":
            self.sql()
        elif kind == "unlink database":
            self.same("unlink ", os.unlink, self.chance.choice(DIRECTORIES) + "s.db")
        elif kind == "content":
            self.same("content ", lambda p: open(p, "rb").read(), path)

    def step(self, without):
        on_open = ["write", "write", "append", "append", "read", "ftruncate", "fsync", "fstat", "close", "map",
                   "list open", "make in open"]
        on_path = ["unlink", "rename", "rename", "rename folder", "rename folder", "truncate", "chmod", "utime", "stat", "list",
                   "symlink", "readlink", "mkdir", "mkdir", "xattr", "xattr",
                   "rmdir", "content", "sql", "unlink database"]
        kind = self.chance.choice(["open"] * 4 + on_open * bool(self.open) + on_path)
        if kind in without or (kind == "open" and len(self.open) > 8):
            return
        if kind == "open":
            self.do_open()
        elif kind in on_open:
            self.on_open(kind)
        else:
            self.on_path(kind)


def main():
    mount, local, seed, steps, *without = sys.argv[1:]
    twins = Twins(mount, local, int(seed))
    without = without[0].split(",") if without else []
    try:
        for _ in range(int(steps)):
            twins.step(without)
        for fds in list(twins.open):
            twins.same("close ", os.close, fds)
            twins.open.remove(fds)
        if os.environ.get("VERBOSE"):
            print("\n".join(twins.done))
    except AssertionError as error:
        print("\n".join([*twins.done[-int(os.environ.get('SHOW', 40)):], str(error)]))
        sys.exit(1)


main()
