"""Runs many cases on a local directory and on one cluster, and records where the results differ."""

import json
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import inputs
import trees
from harness import PATIENCE, PYTHON, Cluster, run
from tools import TOOLS

HERE = Path(__file__).resolve().parent
MODES = {"all": [], "single": ["--mode=single"]}
CASES_AT_ONCE = 4

# With these, git writes the same bytes in every run.
GIT = {
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_TEMPLATE_DIR": "",
    "GIT_CONFIG_PARAMETERS": "'user.name=a' 'user.email=a@example.org' 'core.logAllRefUpdates=false' 'pack.threads=1'",
    "GIT_AUTHOR_DATE": "1000000000 +0000",
    "GIT_COMMITTER_DATE": "1000000000 +0000",
}


class Case:
    """One tool, name and content. Its input depends only on these and on the seed."""

    def __init__(self, base, seed, tool, name, content):
        self.tool, self.name, self.content = tool, name, content
        self.title = f"{tool}_{name}_{content}_"  # the name of its directories, which has no side suffix
        self.home = base / "cases" / self.title
        self.findings = {}  # what differs: [where]
        self.has_run = False
        rng = random.Random(f"{seed} {self.title}")
        new, old = (inputs.CONTENTS[content](rng) for _ in range(2))
        file = inputs.shortened(inputs.NAMES[name], len("-journal") if len(new) > 1 else 0)
        self.by_rows = file if len(new) > 1 else None
        inputs.write(self.home / "in", file, new)
        inputs.write(self.home / "old", file, old, age_s=100)
        self.env = GIT | {"LC_ALL": "C.UTF-8", "SHELL": "/bin/sh", "PYTHON": PYTHON, "HERE": HERE, "N": file}
        self.env |= {"IN": self.home / "in", "OLD": self.home / "old", "CHUNK": str(rng.choice([8192, 10000, 65536]))}
        self.env["BRANCH"] = inputs.shortened(file, len(".lock")).replace(" ", "_")

    def failure(self, side, top, peer):
        """Runs the tool in a new directory of `top`. Describes the first command that fails, if any."""
        env = {"OUT": self.home / f"{side}-out", "TMP": self.home / f"{side}-tmp"}
        for directory in env.values():
            directory.mkdir()
        env |= self.env | {"WORK": top / self.title, "PEER": peer / self.title}
        commands = ['mkdir "$WORK"', 'cd "$WORK"', *TOOLS[self.tool]]
        script = "".join(f"echo {number}; {{ {command}; }} >&2 || exit\n" for number, command in enumerate(commands))
        result = run(["sh", "-c", script], env=env)
        if result.code == 0:
            return None
        lines = [line for line in result.err.splitlines() if not line.startswith(("  ", "Traceback"))]
        message = " | ".join(lines[:3]).replace(f"{env['WORK']}/", "")
        return f"`{commands[int(result.out.split()[-1])]}` exits with {result.code}: {message}"

    def run(self, top, peer):
        failure = self.failure("local", self.home, self.home)
        assert not failure, f"{self.title} fails on a local disk: {failure}"
        self.wanted = trees.read(self.home / self.title, self.by_rows)
        if failure := self.failure("mount", top, peer):
            self.findings[failure] = ["writer"]
            return
        self.has_run = True
        self.compare("$OUT", *(trees.read(self.home / f"{side}-out", self.by_rows) for side in ("local", "mount")))

    def compare(self, where, wanted, found):
        for line in trees.differences(wanted, found):
            self.findings.setdefault(line, []).append(where)


def compare_trees(cases, top, where, in_place=False):
    cases = [case for case in cases if case.has_run]
    arguments = [(str(top / case.title), case.by_rows, in_place) for case in cases]
    result = run([PYTHON, "-BS", HERE / "trees.py"], PATIENCE + len(cases), json.dumps(arguments))
    assert result.code == 0, result
    for case, found in zip(cases, json.loads(result.out)):
        case.compare(where, case.wanted, found)


def check(workspace, mode, role, cases):
    """Fills in the findings of the cases. A node with that role writes."""
    cluster = Cluster(workspace, options=MODES[mode]).start()
    leader, (follower, third) = cluster.wait_follows(), cluster.followers()
    writer, peer = (follower, leader) if role == "follower" else (leader, follower)
    with ThreadPoolExecutor(CASES_AT_ONCE) as pool:
        list(pool.map(lambda case: case.run(writer.mnt, (writer if mode == "single" else peer).mnt), cases))
    compare_trees(cases, writer.mnt, "writer")
    cluster.wait_caught_up()
    compare_trees(cases, peer.mnt, "peer")
    compare_trees(cases, third.mnt, "third")

    writer.kill9()
    cluster.wait_follows()
    cluster.wait_caught_up()
    compare_trees(cases, peer.mnt, "peer after the kill")
    compare_trees(cases, third.mnt, "third after the kill", in_place=True)

    writer.start()
    cluster.wait_voters()
    cluster.wait_caught_up()
    compare_trees(cases, writer.mnt, "restarted writer")
