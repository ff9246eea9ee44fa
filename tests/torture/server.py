"""The workload `server`: threads that open a connection for each request, with SQLite's default settings.

One thread's close falls beside another thread's first lock. The servers of all nodes also use the first node's mount,
so that processes compete for the locks of one kernel.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import content
from history import check_sequence
from workload import Workload, begin_writing

DATABASES = {"delete/app.db": "DELETE", "wal/app.db": "WAL"}
THREADS = 4
REQUESTS = 12  # in one step
WRITING_SHARE = 0.3


class Server(Workload):
    name = "server"

    @classmethod
    def sequences(cls):
        return list(DATABASES)

    @classmethod
    def prepare(cls, root):
        for name, mode in DATABASES.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            with closing(content.connect(root / name, "rwc")) as connection:
                connection.execute(f"PRAGMA journal_mode = {mode}")
                content.create_tables(connection)

    def step(self):
        node, name = self.choice.choice((self.home, min(self.mounts))), self.choice.choice(list(DATABASES))
        handlers = [self.write if self.choice.random() < WRITING_SHARE else self.read for _ in range(REQUESTS)]
        with ThreadPoolExecutor(THREADS) as pool:
            for request in [pool.submit(handler, node, name) for handler in handlers]:
                request.result()

    def connect(self, node, name):
        return closing(content.connect(self.mounts[node] / self.name / name))

    def write(self, node, name):
        with self.attempt(name, node) as attempt, self.connect(node, name) as connection:
            begin_writing(connection)
            content.apply(connection, attempt.id)
            attempt.decide(connection.execute, "COMMIT")

    def read(self, node, name):
        with self.tolerating(name), self.connect(node, name) as connection:
            count, last = connection.execute("SELECT ifnull(max(position), 0), id FROM log").fetchall()[0]
            self.journal.saw(f"a request on {node}", self.name, name, count, last)

    @classmethod
    def check(cls, history, tree):
        yield from (f"{name}: {entry['problem']}" for name, entry in tree.items() if entry.get("problem"))
        groups = history.by_target(cls.name)
        for name in DATABASES:
            yield from check_sequence(name, groups.get(name, []), tree[name]["ids"] if name in tree else [])
