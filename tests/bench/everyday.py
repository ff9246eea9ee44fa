"""The parts of scripts/bench --costs about everyday work on a follower. A file's cost is counted in one-row commits."""

import os

from harness import PROGRAM
from stage import cpu_us, figures_of, succeed
from unchanged import FOLLOWER, microseconds

FILE_BYTES, FOLDERS = 5000, 10


def write_tree(top, files):
    for i in range(files):
        path = top / str(i % FOLDERS) / str(i)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(FILE_BYTES))


def cost_of_a_file(cluster, files, *command):
    """The command's time and the daemons' processor time, both in microseconds for each file."""
    before = sum(map(cpu_us, cluster.nodes))
    waited = microseconds(*command)
    cluster.wait_caught_up()
    return {"time": waited / files, "cpu": (sum(map(cpu_us, cluster.nodes)) - before) / files}


def everyday(stage):
    cluster, sheet, files = stage.three_nodes(), stage.sheet, stage.scaled(30, 1000)
    source, packed, backup = (stage.disk / name for name in ("source", "tree.tar", "backup.tar"))
    write_tree(source / "tree", files)
    succeed("tar", "-C", source, "-cf", packed, "tree")
    leader = cluster.wait_follows()
    node, other = cluster.followers()
    succeed(PROGRAM, "transfer", leader.mnt, "--to", other.address, "--keep", 600)
    for _ in stage.runs:
        stage.sync()
        costs = {"import": cost_of_a_file(cluster, files, PROGRAM, "import", source, node.mnt)}
        succeed(PROGRAM, "backup", node.mnt, backup)
        costs["rm -r"] = cost_of_a_file(cluster, files, "rm", "-r", node.path("tree"))
        costs["restore"] = cost_of_a_file(cluster, files, PROGRAM, "restore", backup, node.mnt)
        costs["tar -x"] = cost_of_a_file(cluster, files, "tar", "-C", node.path("tree"), "-xf", packed)
        units = stage.job("commit_and_read", node.path("tree/app.db"), node.path("tree/0/0"), stage.scaled(30, 1500))
        assert cluster.leader() is other, "leadership has moved during the run"
        run = figures_of("everyday", costs | {FOLLOWER: units})
        for work, most in (("import", 1), ("restore", 1), ("tar -x", 3), ("rm -r", 2)):
            figures = run.get(work, "time"), run.get(FOLLOWER, "commit")
            sheet.compare(f"{work} on a follower: a file of 5 KB against a mean commit", *figures, "us", at_most=most)
            sheet.record(f"{work} on a follower: CPU of all three daemons for a file", costs[work]["cpu"], "us")
        figures = run.get(FOLLOWER, "locked"), run.get(FOLLOWER, "plain")
        sheet.compare("a read under a shared flock on a follower, against a plain read", *figures, "us", at_most=4)
        succeed("rm", "-r", node.path("tree"), backup)


def import_slope(stage):
    """Does a file cost more when there are many? Each import meets the files of those before it."""
    sheet, steps, files = stage.sheet, stage.scaled(2, 5), stage.scaled(30, 4000)
    for shape, folders in (("one directory", 1), ("directories of 100", max(2, files // 100))):
        cluster, costs = stage.three_nodes(f"s{folders}n"), []
        cluster.wait_follows()
        node, source = cluster.followers()[0], stage.disk / "source"
        for step in range(steps):
            for i in range(step * files, (step + 1) * files):
                path = source / (f"{step}-{i % folders}" if folders > 1 else "all") / str(i)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(os.urandom(FILE_BYTES))
            costs.append(cost_of_a_file(cluster, files, PROGRAM, "import", source, node.mnt))
            succeed("rm", "-r", source)
        run = figures_of("import slope", {"second": costs[1], "last": costs[-1]})
        words = f"import into {shape}: CPU for a file after {(steps - 1) * files:,} files, against after {files:,}"
        sheet.compare(words, run.get("last", "cpu"), run.get("second", "cpu"), "us", at_most=1.25)
