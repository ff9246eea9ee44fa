"""Where the client works: the disk itself, and mounts on the same disk."""

from pathlib import Path

from figures import Run
from harness import TOP, Cluster, run

SOURCES = Path(__file__).resolve().parent
CLIENT_SOURCES = ["client.c", "connection.c", "access_sqlite.c", "access_files.c", "access_dqlite.c", "access_etcd.c"]
STATISTICS = ["median", "p99", "p99.9", "worst"]  # as client.c prints them, in microseconds
DISK, DEFAULT, SINGLE, FLOOR = "the disk", "the default", "single", "bare FUSE"


def build(workspace, program, sources, *libraries):
    """Against the system's SQLite: its header when there is one, else that of our own copy."""
    output = workspace.base / program
    command = ["cc", "-O2", "-D_GNU_SOURCE", "-pthread", "-o", output]
    if not Path("/usr/include/sqlite3.h").exists():
        command.append(f"-I{TOP / 'build' / 'third-party' / 'sqlite'}")
    result = run([*command, *(SOURCES / name for name in sources), *libraries, "-lm"], 60)
    assert result.code == 0, f"building {program}: {result.err.strip()}"
    return output


def system_sqlite():
    """The linker's option for the system's SQLite."""
    return "-lsqlite3" if Path("/usr/include/sqlite3.h").exists() else "-l:libsqlite3.so.0"


def build_client(workspace):
    return build(workspace, "client", CLIENT_SOURCES, system_sqlite())


class Nodes:
    """A cluster on this one machine, and its leader's mount."""

    def __init__(self, workspace, prefix, options, count=3, **more):
        self.cluster = Cluster(workspace, count, options=options, prefix=prefix, **more)
        self.cluster.nodes[0].election = []  # the default, which also limits the read lease; tests have a longer one

    def start(self):
        self.cluster.start()
        return self

    def folder(self):
        return self.cluster.wait_leader().mnt

    def stop(self):
        """Followers first: nobody has to be elected."""
        leader = self.cluster.wait_follows()
        for node in [*self.cluster.followers(), leader]:
            node.stop()


class Client:
    def __init__(self, workspace):
        self.workspace = workspace
        self.program = build_client(workspace)

    def measure(self, what, words, places, prefix=(), timeout=170):
        """One run over {name: folder, or KIND:WHERE}, by turns."""
        run(["sync", "--file-system", str(self.workspace.base)], 60)
        found = Run(what)
        where = [
            f"{i}={place if ':' in str(place) else f'sqlite:{place}'}"
            for i, place in enumerate(places.values())
        ]
        result = run([*prefix, self.program, *map(str, words), *where], timeout)
        assert result.code == 0, f"{what}: {result.err.strip()}"
        for place, line in zip(places, result.out.splitlines()):
            _, operations, seconds, *latencies, refused, fewest = line.split()
            found.add(place, "per second", float(operations) / float(seconds))
            found.add(place, "operations", int(operations))
            found.add(place, "refused", int(refused))
            found.add(place, "fewest", int(fewest))
            for statistic, value in zip(STATISTICS, latencies):
                found.add(place, statistic, float(value))
        return found.end()


def spread_over(folders):
    """The place at which the clients use these folders, one after the other."""
    return "|".join(map(str, folders))
