"""Several directories that fail over as one, and folders in them that stay on each machine."""

import itertools
import json
import shlex

import pytest
from small_app import USER, App, killed_at, machines_for_setup, refused, stop_all, wait, was_killed

soak = pytest.mark.soak


class Spread(App):
    """It has a second directory on another file system, with a database and a cache."""

    def __init__(self, machine, like=None):
        super().__init__(machine, like=like)
        self.second = shlex.quote(f"/mnt/{self.name} media-files")
        self.options = f"{self.second} --leave {self.second}/tmp/cache"

    def start_with_data(self):
        self.machine.sh(f"""mkdir -p {self.second}/tmp/cache; cd {self.second}; echo film >film; echo song >song
            sqlite3 index.db 'CREATE TABLE t(x); INSERT INTO t VALUES(7)'
            echo own >tmp/cache/part; chown -R 1001 .; chmod 2710 .""")
        return super().start_with_data()

    def joins(self, member):
        result = self.join(member)
        assert result.code == 0, result
        return self

    def assert_whole(self, is_mounted, cache="part"):
        self.assert_serves(is_mounted)
        self.assert_second(is_mounted, cache)

    def assert_second(self, is_mounted, cache="part"):
        found = self.machine.sh(f"""cd {self.second}; stat -c '%u %a' .; stat -c %u tmp/cache; cat film song
            sqlite3 index.db 'SELECT x FROM t'; ls tmp/cache""")
        assert found.split() == f"1001 2710 1001 film song 7 {cache}".split()
        for path in (self.second, f"{self.second}/tmp/cache"):
            assert (self.machine.run(f"mountpoint {path}").code == 0) == is_mounted

    def records(self):
        return [path for path in self.file("setup").glob("*.json") if self.name in path.name]

    def invitation(self):
        return self.records()[0].with_suffix(".invitation").read_text()

    def node(self):
        return shlex.quote(f"dqlitefs@{self.records()[0].stem}.service")

    def clear(self):
        self.machine.sh(f"rm -rf {self.quoted}.before-* {self.second}.before-* /var/lib/dqlitefs/*.before-undo*")


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        for machine in machines:
            machine.sh("mkdir -p /mnt; mount -t tmpfs disk /mnt")
        yield machines


@pytest.fixture
def app(machines):
    yield Spread(machines[0]).start_with_data()
    stop_all(machines)


def test_messages_name_the_users_directories_once(app, machines):
    other = Spread(machines[1], like=app)
    other.machine.sh(f"mkdir {other.quoted} {other.second}; touch {other.quoted}/own {other.second}/own")
    first = app.set_up(f"{app.options} --listen 10.0.0.1")
    said = other.join(app).out
    (line,) = [line for line in said.splitlines() if "own files are in" in line]
    assert line.count("own files") == 1 and line.count(".before-setup") == 2, said
    for output in (first, said):
        assert f"dqlitefs setup {app.quoted} --machine" in output and "setup /var/lib/dqlitefs" not in output, output

    app.machine.sh(f"dqlitefs app stop {app.second}")
    (command,) = [entry["command"] for entry in app.status()["conditions"] if entry["name"] == "maintenance"]
    assert command == f"dqlitefs app start {app.quoted}"
    app.machine.sh(command)
    for verb in "status", "status --check=cluster", "drain":
        result = app.machine.run(f"dqlitefs {verb}")
        assert app.name in result.out + result.err and "dqlitefs.mounts" not in result.out + result.err, result
    for _ in range(2):
        said = other.must("--undo")
        assert f"dqlitefs setup {app.quoted} --undo --force" in said and "dqlitefs.mounts/" not in said, said
    assert "may start here again" in other.must("--undo --force")


def move_to(app):
    command = f"dqlitefs transfer {app.second} --to {app.status()['address']}"
    wait("it takes over", lambda: app.machine.run(command).code == 0)
    wait("the application runs there", app.pid)


def test_wrong_paths_and_a_dry_run_change_nothing(app):
    before = app.machine_state()
    for options, words in {
        "/srv/missing": "does not exist",
        f"{app.quoted}/uploads": "lie in each other",
        "/var/cache": "belongs to the system",
        "/mnt": "another file system",
        f"--leave {app.quoted}/app.db": "local=app.db",
        f"--leave {app.quoted}/no/such": "does not exist",
        f"{app.second} --leave {app.second}": "replicated",
        f"{app.second} --archive {app.second}/archive": "lie in each other",
    }.items():
        refused(app.setup(f"{options} --service {app.name}"), words)
    assert app.set_up(f"{app.options} --dry-run").count("- bind ") == 3
    assert f"--leave {app.quoted}/uploads" in app.set_up("--mount-option local=uploads --dry-run")
    assert app.machine_state() == before
    app.assert_whole(False)


def test_directories_move_as_one_and_come_back(machines, app):
    m = app.machine
    print(app.set_up(f"{app.options} --archive /srv/{app.name}-archive"))
    app.assert_whole(True)
    assert "nothing needed a change" in app.set_up(app.options)
    m.sh(f"setpriv --reuid={USER} dqlitefs status {app.quoted}; dqlitefs verify {app.second}")

    m.sh(f"dqlitefs backup {app.second} /root/all.tar; dqlitefs export {app.quoted} /root/all")
    for listing in (m.sh("tar -tf /root/all.tar"), m.sh("find /root/all")):
        assert ("film" in listing, "app.db" in listing, "part" in listing) == (True, True, False)
    for command in (f"restore /root/all.tar {app.second} --force", f"import /root/film {app.second}"):
        m.sh(f"mkdir -p /root/film; mv {app.second}/film /root/film; dqlitefs {command}")
        app.assert_second(True)
    m.sh(f"dqlitefs app stop {app.second}")
    m.sh(f"dqlitefs restore /root/all.tar {app.second} --force --only directories/var-lib-{app.name}/app.db")
    m.sh(f"dqlitefs app start {app.second}")
    replay = f"rm -rf /root/past; dqlitefs restore /srv/{app.name}-archive /root/past; cat /root/past/*/*/song"
    wait("the archive has it", lambda: m.run(replay).out.endswith("song\n"))

    other = Spread(machines[1], app).joins(app)
    assert other.machine.run(f"rm -rf {app.second} {app.quoted}").code  # as a purge of the package does
    move_to(other)
    other.assert_whole(True, cache="")
    print(other.must("--undo"), m.sh(f"dqlitefs setup {app.second} --undo"))
    app.assert_whole(False)
    assert not app.records()


def test_binds_follow_the_daemon(app):
    m = app.machine
    app.set_up(app.options)
    for command in (f"systemctl kill -s KILL {app.node()}", f"systemctl restart {app.node()}"):
        before = app.pid()
        m.sh(command)
        wait("it runs again", lambda before=before: app.pid() not in (0, before))
        app.assert_whole(True)
    refused(m.run(f"cd {app.second}; dqlitefs umount {app.second}"), "working directory")
    app.assert_second(True)
    m.sh(f"dqlitefs app stop {app.second}; dqlitefs umount {app.second}")
    assert not m.run("findmnt -n -t fuse.dqlitefs").out
    refused(m.run(f"touch {app.quoted}/new"), "not permitted")
    m.sh(f"dqlitefs mount {app.second}")
    app.assert_second(True)

    m.unmount(app.directory)
    m.sh(f"mount -t tmpfs other {app.quoted}; touch {app.quoted}/stray")
    m.run(f"dqlitefs app start {app.second} --timeout 1")
    wait("the status tells", lambda: "has files of this machine" in json.dumps(app.status()))
    assert not app.pid()
    m.unmount(app.directory)
    wait("it runs again", app.pid)
    app.assert_whole(True)
    m.sh(f"dqlitefs umount {app.quoted}")


def test_directory_is_not_added_while_a_member_is_down(machines, app):
    app.set_up(f"--leave {app.second}/index.db")
    other = Spread(machines[1], app).joins(app)
    other.machine.sh(f"systemctl stop {app.unit()}")
    wait("it is missed", lambda: "does not answer, so it could" in app.setup(f"--directory {app.second} --dry-run").err)
    before = app.machine.sh(f"cat /etc/dqlitefs/setup/*{app.name}.json")
    refused(app.setup(f"--directory {app.second}"), "could start the application without the new directory")
    assert app.machine.sh(f"cat /etc/dqlitefs/setup/*{app.name}.json") == before


def test_directory_and_left_folder_are_added_later(machines, app):
    m = app.machine
    app.set_up(f"--leave {app.second}/index.db")  # until its directory is added
    other = Spread(machines[1], app).joins(app)
    other.machine.sh(f"mkdir {app.second}; touch {app.second}/stale")
    refused(other.setup(f"--directory {app.second}"), "on the leader")
    refused(app.setup(f"--directory {app.second} --leave {app.second}/index.db"), "is no folder")
    assert "needs-setup" not in app.file("run/{}.conf").read_text()
    print(app.must(f"--directory {app.options}"))
    assert "needs-setup" in app.file("run/{}.conf").read_text()
    refused(m.run("dqlitefs run /srv --needs-setup -- true"), "no record", code=2)
    app.assert_whole(True)
    other.machine.sh(f"systemctl restart {app.unit('dqlitefs-run')}")
    wait("the standby is unfit", lambda: "lacks the cluster's directory" in json.dumps(app.status()))
    refused(other.machine.run(f"dqlitefs app exec {app.quoted} -- true"), "lacks the cluster's directory")

    app.must(f"--leave {app.quoted}/uploads")
    listing = m.sh(f"dqlitefs backup {app.second} /root/later.tar; tar -tf /root/later.tar")
    assert ("film" in listing, "uploads/one" in listing) == (True, False)
    m.sh(f"dqlitefs restore /root/later.tar {app.quoted} --force; systemctl restart {app.unit()}")
    move_to(other.joins(app))
    other.assert_second(True, cache="")
    assert not other.machine.sh(f"ls {app.quoted}/uploads")
    other.must("--undo")
    assert "stale" in other.machine.sh(f"ls {app.second}")
    app.must("--undo")
    app.assert_whole(False)
    assert "dqlitefs" not in m.sh(f"ls -A {app.quoted}")


@pytest.mark.parametrize("is_added", [False, True], ids=["together", "added"])
def test_rebuilt_cluster_gets_all_directories(app, is_added):
    m = app.machine
    if is_added:
        app.set_up()
    app.set_up(app.options)
    m.sh(f"dqlitefs backup {app.quoted} /root/{app.name}.tar")
    app.must("--undo")
    app.clear()
    m.sh(f"""systemctl stop {app.name}; rm -r {app.quoted} {app.second}; install -d -o {USER} -m 750 {app.quoted}
        tar -xf /root/{app.name}.tar -C {app.quoted} --numeric-owner""")
    refused(app.setup(f"--service {app.name}"), "add its path")
    m.sh(f"mkdir -p {app.second}/tmp; touch {app.second}/tmp/newer")
    refused(app.setup(f"{app.options} --service {app.name}"), "files of its own")
    m.sh(f"rm -r {app.second}; cd {app.quoted}; find . -maxdepth 1 -uid 0 -type d -exec chmod o+w {{}} +")
    refused(app.setup(f"{app.options} --service {app.name}"), "only root can replace")
    m.sh(f"cd {app.quoted}; find . -maxdepth 1 -uid 0 -type d -exec chmod o-w {{}} +")
    app.set_up(app.options)
    app.assert_whole(True, cache="")
    assert not m.sh(f"find {app.quoted} -name film")


def test_sandbox_that_is_older_than_the_binds_sees_a_left_folder(app):
    m = app.machine
    m.sh(f"systemd-run --unit {app.name}-old -p Type=exec -p PrivateTmp=yes sleep 999")
    app.set_up(app.options)
    inside = f"nsenter --mount -t $(systemctl show -P MainPID {app.name}-old)"
    assert m.sh(f"{inside} ls {app.second}/tmp/cache") == "part"
    assert not m.sh(f"ls /var/lib/dqlitefs.mounts/{app.name}/directories/mnt*/tmp/cache")


@soak
def test_backup_of_one_directory_is_not_restored_out_of_sight(app):
    app.set_up()
    app.machine.sh(f"dqlitefs backup {app.quoted} /root/one.tar")
    app.must("--undo")
    app.set_up(app.options)
    refused(app.machine.run(f"dqlitefs restore /root/one.tar {app.quoted} --force"), "began with one directory")


@soak
def test_backup_of_several_directories_does_not_fit_one(app):
    app.set_up(app.options)
    app.machine.sh(f"dqlitefs backup {app.quoted} /root/several.tar")
    app.must("--undo")
    app.set_up()
    refused(app.machine.run(f"dqlitefs restore /root/several.tar {app.quoted} --force"), "several directories")


def test_unfinished_setup_imports_the_current_files(app):
    m, aside = app.machine, f"{app.quoted}.before-setup"
    sources = f"/var/lib/dqlitefs.mounts/{app.name}/directories"
    at_second_import = f"{killed_at('mkdirat,?mkdir', 2)} -P {sources}"
    assert was_killed(app.setup(f"{app.options} --service {app.name}", at_second_import))
    m.sh(f"mv {aside} /srv/away")
    refused(app.setup(), "move them back")
    m.sh(f"mv /srv/away {aside}; echo new >{aside}/later")
    app.must()
    assert m.sh(f"cat {app.quoted}/later").split() == ["new"]
    app.assert_whole(True)


@soak
def test_directories_of_a_dynamic_user(app):
    m, name = app.machine, f"{app.name}d"
    paths = f"/var/lib/{name} /var/cache/{name}"
    unit = f"""[Service]\nDynamicUser=yes\nStateDirectory={name}\nCacheDirectory={name}
ExecStartPre=sh -ec 'for d in {paths}; do echo start >>$$d/starts; done'\nExecStart=sleep infinity\n"""
    m.write(f"/etc/systemd/system/{name}.service", unit)
    m.sh(f"systemctl start {name}; dqlitefs setup {paths} --service {name}; mountpoint /var/cache/private/{name}")
    assert m.run(f"setpriv --reuid={USER} ls /var/lib/dqlitefs.mounts/{name}/directories").code
    m.sh(f"dqlitefs setup /var/cache/{name} --undo")
    assert m.sh(f"for d in {paths}; do test -L $d; wc -l <$d/starts; done").split() == ["3", "3"]


every_point = pytest.mark.parametrize("part", ["moves", 1, 2, 3, 4])


def killers(app, part):
    """Prefixes that kill a command after each move of the second directory's files, or at every fourth sync."""
    if part != "moves":
        return [killed_at("fsync", number) for number in range(part, 999, 4)]
    parents = f"-P /mnt -P {app.second}.local -P {app.quoted}/.bound-by-dqlitefs"
    parents += f" -P /var/lib/dqlitefs.mounts/{app.name}/directories"
    return [f"{killed_at('fsync', number)} {parents}" for number in range(1, 99)]


@soak
@every_point
@pytest.mark.parametrize("is_added", [False, True], ids=["new", "added"])
def test_killed_setup_can_be_finished_or_undone(app, part, is_added):
    for killer, finishes in itertools.product(killers(app, part), (False, True)):
        if is_added:
            app.set_up()
        if not was_killed(app.setup(f"{app.options} --service {app.name}", killer)):
            break
        if finishes or "have moved already" in app.setup("--undo").err:
            app.set_up(app.options)
            app.assert_whole(True)
        if app.records():
            app.must("--undo")
        app.assert_whole(False)
        app.clear()
    assert killer != killers(app, part)[0], "it was never killed"


@soak
@every_point
def test_killed_undo_can_be_finished(app, part):
    for killer in killers(app, part):
        app.set_up(app.options)
        app.clear()
        is_killed = was_killed(app.setup("--undo", killer))
        if app.records():
            app.must("--undo")
        app.assert_whole(False)
        if not is_killed:
            break
    assert killer != killers(app, part)[0], "it was never killed"
