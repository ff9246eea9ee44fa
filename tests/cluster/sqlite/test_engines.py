"""Each engine keeps every commit that it has acknowledged, with each of its settings and in each mode of the mount.

Only Debian's SQLite needs no download. The soak gives each engine more settings.
"""

import pytest

import engines
from durability import FEW, Application, is_durable, many, writes
from harness import Cluster, run
from modes import MODES
from sampling import chance_for

each_engine = pytest.mark.parametrize(
    "engine",
    [pytest.param(one, id=one.name, marks=[] if one is engines.DEBIAN else [pytest.mark.soak]) for one in engines.ALL],
)
each_mode = pytest.mark.parametrize("mode", MODES)


def another_writer(cluster, mode, previous):
    """A follower if the mode lets it write, and else the leader."""
    if mode == "single":
        return cluster.wait_follows()
    return next(node for node in cluster.followers() if node is not previous)


def spill_in_every_way(app, db):
    """A page that spills twice is overwritten in the -wal, and SQLite then adds the checksums at the commit."""
    app.commit(db, db.spilled_rows())
    first, second = db.spilled_rows(), db.spilled_rows()
    app.commit(db, second, writes(first) + writes(second))
    if db.setting.journal == "off" or not app.engine.can_roll_back:
        return
    if is_durable(db.setting):  # else the daemon may revoke the handles, see docs/reference/sqlite.md
        app.execute(db, "BEGIN IMMEDIATE", *writes(db.spilled_rows()), "ROLLBACK")
    before, undone, after = db.spilled_rows(), db.spilled_rows(first=5), db.few_rows()
    app.commit(db, before | after, [*writes(before), "SAVEPOINT s", *writes(undone), "ROLLBACK TO s", *writes(after)])


def reuse_wal(app, db):
    """After RESTART, new frames overwrite old ones."""
    assert app.execute(db, "PRAGMA wal_checkpoint(RESTART)")[0].startswith("0|"), db.name
    app.commit(db, db.few_rows())


def kill_after_a_spill(app):
    for db in app.databases:
        if app.survives_a_kill(db.setting):
            rows = db.spilled_rows()
            app.execute(db, "BEGIN IMMEDIATE", *writes(rows))
            file = app.node.path(db.name + "-wal" * (db.setting.journal == "wal"))
            stamps = "\n".join(body[:8] for body in rows.values())
            assert run(["grep", "-qF", stamps, file]).code == 0, f"nothing has spilled into {file}"
    app.program.kill9()


@each_mode
@each_engine
def test_rows_survive_spills_and_killed_writers(workspace, engine, mode, soak):
    cluster = Cluster(workspace, options=MODES[mode]).start()
    app = Application(cluster, engine, many() if soak else FEW)
    app.start(cluster.wait_follows())
    app.commit_some()
    for db in app.databases:
        spill_in_every_way(app, db)
        if db.setting.journal == "wal":
            reuse_wal(app, db)
    kill_after_a_spill(app)
    app.start(app.node)  # the engine itself meets what the killed writer has left
    app.commit_some()
    app.commit_through(app.program.kill9, chance_for(soak), app.survives_a_kill)
    app.check()
    app.start(another_writer(cluster, mode, app.node))
    app.commit_some()
    kill_after_a_spill(app)
    app.check()


def unmount(app, chance):
    app.close()
    assert (result := run(["umount", app.node.mnt])).code == 0, result
    assert app.node.wait_ended() == 0
    app.program.kill9()


def kill_leader(app, chance):
    app.commit_through(app.node.kill9, chance)


def cut_all_power(app, chance):
    nodes = app.cluster.nodes

    def cut():
        for node in nodes:
            node.disk.cut()
        for node in nodes:
            node.process.kill()
        for node in nodes:
            node.lose_power()

    app.commit_through(cut, chance)
    for node in nodes:
        node.disk.restore(chance.randrange(1 << 32))
        node.launch()
    for node in nodes:
        node.wait_mounted()


@each_mode
@each_engine
def test_rows_survive_umount_a_killed_leader_and_a_power_cut(workspace, engine, mode, soak):
    cluster, chance = Cluster(workspace, options=MODES[mode], lossy=True).start(), chance_for(soak)
    app = Application(cluster, engine, many() if soak else FEW)
    for fault in unmount, kill_leader, cut_all_power:
        app.start(cluster.wait_follows())
        app.commit_some()
        fault(app, chance)
        app.check()
        cluster.restart_dead()
        cluster.wait_voters()
    app.start(cluster.wait_follows())
    app.commit_some()
    app.close()
    app.check()
