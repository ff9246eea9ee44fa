"""The application's user gains nothing from the paths that root uses in `setup` and in the binds."""

import pytest
from small_app import USER, App, joined, machines_for_setup, refused, stop_all

FOLDER = ".bound-by-dqlitefs"


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def as_user(app, script):
    """Runs a script as the application's user, in its directory."""
    return app.machine.run(f"cd {app.quoted}; setpriv --reuid={USER} --regid={USER} --clear-groups sh -e", script)


def roots_directory(app):
    """A new directory of root with the file `hook`, and the name of its source."""
    app.machine.sh(f"mkdir /etc/{app.name}; echo root >/etc/{app.name}/hook")
    return f"/etc/{app.name}", f"etc-{app.name}"


def test_user_cannot_replace_an_added_directory(machines, app):
    m, (path, source) = app.machine, roots_directory(app)
    app.set_up()
    plant = f"mkdir -p {FOLDER}/{source}; echo user >{FOLDER}/{source}/hook"
    assert not as_user(app, plant).code
    refused(app.setup(f"--directory {path}"), "only root can change")
    m.sh(f"rm -r {app.quoted}/{FOLDER}")
    app.must(f"--directory {path}")
    refused(as_user(app, f"mv {FOLDER} old"), "not permitted")

    # The daemon of an earlier release has allowed that rename.
    m.sh(f"cd {app.quoted}; mkdir -m 700 old; mv {FOLDER}/* old; rmdir {FOLDER}")
    refused(as_user(app, f"mv old {FOLDER}"), "not permitted")
    assert not as_user(app, plant).code
    for command in ("--bind", "--undo"):
        refused(app.setup(command), "a user other than root controls")
    assert m.sh(f"cat {path}/hook") == "root"
    m.sh(f"rm -r {app.quoted}/{FOLDER}")
    assert not as_user(app, f"mkdir {FOLDER}").code
    m.sh(f"cd {app.quoted}; mv old/* {FOLDER}")
    refused(app.setup("--bind"), "a user other than root controls")

    m.sh(f"chown -R {USER} {app.quoted}")  # as many entry points of images do
    other, _ = joined(machines[1], app)
    assert other.machine.sh(f"cat {path}/hook") == "root"
    app.must("--bind")  # takes the folder back
    m.sh(f"chown -R {USER} {app.quoted}; chmod -R g+w {app.quoted}")
    assert m.sh(f"stat -c %u:%a {app.quoted}/{FOLDER}") == "0:700"


def test_link_beside_the_directory_is_not_followed(machines):
    m = machines[0]
    app = App(m, "/srv/home/data").start_with_data()
    path, _ = roots_directory(app)
    m.sh(f"chown {USER} /srv/home")
    assert not as_user(app, f"ln -s {path} ../data.local").code
    before = app.machine_state()
    refused(app.setup(f"--service {app.name} --leave /srv/home/data/uploads"), "only root can change")
    assert (m.sh(f"ls {path}"), app.machine_state()) == ("hook", before)
    stop_all(machines)


def test_way_to_a_left_folder_gives_the_user_nothing(app):
    m, (path, _) = app.machine, roots_directory(app)
    assert not as_user(app, "mkdir -p tmp/cache; touch tmp/cache/own").code
    app.set_up(f"--leave {app.quoted}/tmp/cache")
    m.sh(f"cd {app.quoted}; mkdir -m 700 tmp/private; touch tmp/private/key")
    assert not as_user(app, "mv tmp/private tmp/.setup-draft").code
    lock = f"/run/dqlitefs-bindings/{app.instance}"  # without it, a proof of `run` can bind the folder again
    m.sh(f"cd {app.quoted}; test -e {lock}; flock {lock} sh -ec 'umount tmp/cache; rmdir tmp/cache'")
    refused(app.setup("--bind"), "has files")
    assert m.sh(f"stat -c %u {app.quoted}/tmp/.setup-draft") == "0"

    assert not as_user(app, f"mv tmp old; ln -s {path} tmp").code
    assert "stay in" in app.must("--undo")
    assert m.sh(f"ls {path}") == "hook"
    assert m.sh(f"ls {app.quoted}.local/tmp-cache") == "own"


def test_health_command_that_the_user_can_replace_gets_a_warning(app):
    app.machine.sh(f"cp /usr/bin/true {app.quoted}/check")
    assert f"can change {app.directory}," in app.set_up(f"--health {app.quoted}/check --dry-run")
    assert "can change" not in app.set_up("--health /usr/bin/true --dry-run")
