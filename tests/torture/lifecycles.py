"""The workloads `names`, `copies` and `tenants`: items that go through a planned series of steps.

One client owns an item, but runs its steps through any node. It repeats a refused step, and abandons the item after an
unknown outcome or at a random step. The item's name determines its plan, so the checker can compute the state after
each step. The final state must be that after the last acknowledged step, or one that an unknown step can have left.
"""

import os
import random
from contextlib import closing

import content
from history import ACKNOWLEDGED, REFUSED, UNKNOWN, check_register
from workload import Workload, begin_writing, probe

ATTEMPTS = 4  # of one step


class Plan:
    """Steps, and the state after each: {path: description}, as content.survey() gives it."""

    def __init__(self, item):
        self.item = item
        self.choice = random.Random(item)
        self.actions = []  # each takes the Attempt, the workload's directory and a scratch directory
        self.states = [{}]
        self.overwritten = []  # for each step, the path that it may leave empty or torn if it is interrupted

    def add(self, action, changes, overwritten=None):
        """`changes` maps a path to its new description, or to None."""
        state = {**self.states[-1], **changes}
        self.states.append({path: entry for path, entry in state.items() if entry})
        self.actions.append(action)
        self.overwritten.append(overwritten)

    def call(self, function, paths, changes, *more):
        self.add(lambda attempt, root, _: attempt.decide(function, *(root / path for path in paths), *more), changes)

    def marker(self):
        return f"{self.item}/{len(self.actions)}"

    def mkdir(self, path):
        self.call(os.mkdir, [path], {path: content.directory(0o750)}, 0o750)

    def chmod(self, path):
        self.call(os.chmod, [path], {path: content.directory(0o711)}, 0o711)

    def symlink(self, target, path):
        self.call(lambda name: os.symlink(target, name), [path], {path: content.link(target)})

    def remove(self, path):
        self.call(os.rmdir if self.states[-1][path]["kind"] == "directory" else os.unlink, [path], {path: None})

    def rename(self, old, new):
        moved = {path: entry for path, entry in self.states[-1].items() if f"{path}/".startswith(f"{old}/")}
        changes = {new + path[len(old) :]: entry for path, entry in moved.items()}
        self.call(os.rename, [old, new], {**dict.fromkeys(moved), **changes})

    def write(self, path):
        marker, size = self.marker(), self.choice.choice((64, 5000, 200000))
        self.add(
            lambda attempt, root, _: attempt.write(root / path, content.record(marker, size)),
            {path: content.holding("file", [marker])},
            path,
        )

    def copy_database(self, path):
        """Writes a complete database as cp does."""
        marker, mode = self.marker(), self.choice.choice(("WAL", "DELETE"))

        def action(attempt, root, scratch):
            source = scratch / f"{attempt.id}.db"
            with closing(content.connect(source, "rwc")) as connection:
                connection.execute("PRAGMA synchronous = OFF")
                content.create_tables(connection)
                content.apply(connection, marker)
                connection.execute(f"PRAGMA journal_mode = {mode}")
            data = source.read_bytes()
            source.unlink()
            attempt.write(root / path, data, sync=False)

        self.add(action, {path: content.holding("database", [marker])}, path)

    def transaction(self, path, creates_in=None):
        """`creates_in` is the journal mode of a new database."""
        marker = self.marker()

        def action(attempt, root, _):
            with closing(content.connect(root / path, "rwc" if creates_in else "rw")) as connection:
                if creates_in:
                    connection.execute(f"PRAGMA journal_mode = {creates_in}")
                begin_writing(connection)
                content.create_tables(connection)
                content.apply(connection, marker)
                attempt.decide(connection.execute, "COMMIT")

        before = [] if creates_in else self.states[-1][path]["ids"]
        self.add(action, {path: content.holding("database", [*before, marker])})

    def allows(self, state, done, is_unknown):
        """May the item be in that state after `done` acknowledged steps, and perhaps an unknown one?"""
        if state == self.states[done] or (is_unknown and state == self.states[done + 1]):
            return True
        path = self.overwritten[done] if is_unknown else None
        entry = state.get(path)
        if not path or (entry and not (entry["kind"] == "file" and entry["problem"])):
            return False
        return {**state, path: None} == {**self.states[done], path: None}


class Lifecycle(Workload):
    """All names of an item begin with the item's name and a dot."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.plan = None
        self.done = self.goal = self.refusals = 0

    @staticmethod
    def make_plan(plan, item):
        raise NotImplementedError

    @classmethod
    def plan_of(cls, item):
        plan = Plan(item)
        cls.make_plan(plan, item)
        return plan

    def step(self):
        if self.done == self.goal or self.refusals == ATTEMPTS:
            self.plan = self.plan_of(self.journal.next_id())
            self.goal = min(len(self.plan.actions), self.choice.randint(1, 2 * len(self.plan.actions)))
            self.done = self.refusals = 0
        node = self.home if self.choice.random() < 0.7 else self.choice.choice(list(self.mounts))
        with self.attempt(self.plan.item, node) as attempt:
            probe(self.mounts[node] / self.name)
            self.plan.actions[self.done](attempt, self.mounts[node] / self.name, self.scratch)
        if attempt.outcome == REFUSED and "error" not in attempt.facts:
            self.goal = self.done  # the planted lie: repeating the step would make it true
        self.refusals = self.refusals + 1 if attempt.outcome == REFUSED else 0
        self.done = self.goal if attempt.outcome == UNKNOWN else self.done + (attempt.outcome == ACKNOWLEDGED)

    @classmethod
    def check(cls, history, tree):
        states = {}
        for path, entry in tree.items():
            states.setdefault(path.partition(".")[0], {})[path] = entry
        for item, operations in history.by_target(cls.name).items():
            yield from cls.check_item(item, operations, states.pop(item, {}))
        yield from (f"no client made {min(state)}" for state in states.values())

    @classmethod
    def check_item(cls, item, operations, state):
        plan = cls.plan_of(item)
        done = sum(operation.outcome == ACKNOWLEDGED for operation in operations)
        if not plan.allows(state, done, operations[-1].outcome == UNKNOWN):
            verb = "lost" if state in plan.states[:done] else "shows"
            yield (
                f"{item} {verb} a step: after {done} acknowledged steps and {operations[-1]}, "
                + content.differences(state, plan.states[done])
            )


class Names(Lifecycle):
    """Besides, all nodes race to create the same symbolic links, and at most one may win each."""

    name = "names"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.claims = 0

    @staticmethod
    def make_plan(plan, item):
        first, second = f"{item}.first", f"{item}.second"
        plan.mkdir(first)
        plan.write(f"{first}/a")
        plan.symlink("a", f"{first}/link")
        plan.mkdir(f"{first}/sub")
        plan.rename(f"{first}/a", f"{first}/sub/b")
        plan.rename(first, second)
        plan.write(f"{second}/c")
        plan.rename(f"{second}/c", f"{second}/sub/b")
        plan.chmod(f"{second}/sub")
        for path in (f"{second}/link", f"{second}/sub/b", f"{second}/sub", second):
            plan.remove(path)

    def step(self):
        super().step()
        if self.choice.random() < 0.3:
            name = f"claim{self.claims}"
            with self.attempt(name) as attempt:
                probe(self.root)
                attempt.decide(os.symlink, attempt.id, self.root / name)
            while os.path.islink(self.root / f"claim{self.claims}"):
                self.claims += 1

    @classmethod
    def check_item(cls, item, operations, state):
        if not item.startswith("claim"):
            yield from super().check_item(item, operations, state)
            return
        owner = state.get(item, {}).get("target")
        yield from check_register(item, [operation for operation in operations if operation.id == owner], owner)
        for operation in operations:
            if operation.outcome == ACKNOWLEDGED and operation.id != owner:
                yield f"{item} lost {operation}: it belongs to {owner or 'nobody'}"


class Copies(Lifecycle):
    name = "copies"

    @staticmethod
    def make_plan(plan, item):
        live, staged, kept = f"{item}.live.db", f"{item}.staged.db", f"{item}.kept.db"
        plan.copy_database(live)
        plan.transaction(live)
        plan.copy_database(live)
        plan.transaction(live)
        plan.copy_database(staged)
        plan.rename(staged, live)
        plan.transaction(live)
        plan.rename(live, kept)
        plan.remove(kept)


class Tenants(Lifecycle):
    name = "tenants"

    @staticmethod
    def make_plan(plan, item):
        active, retired = f"{item}.active", f"{item}.retired"
        plan.mkdir(active)
        plan.transaction(f"{active}/data.db", plan.choice.choice(("WAL", "DELETE", "TRUNCATE")))
        plan.write(f"{active}/profile")
        plan.transaction(f"{active}/data.db")
        plan.rename(active, retired)
        plan.transaction(f"{retired}/data.db")
        for path in (f"{retired}/data.db", f"{retired}/profile", retired):
            plan.remove(path)
