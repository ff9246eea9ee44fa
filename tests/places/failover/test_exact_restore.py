"""`restore --exact` in a cluster whose directories and left folders are newer than its backup."""

import pytest
from small_app import App, machines_for_setup, stop_all, wait


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def test_left_folders_and_later_directories_stay(app):
    m, first, second, third = app.machine, app.quoted, f"/srv/{app.name}-second", f"/srv/{app.name}-third"
    m.sh(f"mkdir {second} {third}; touch {second}/old {third}/upload")
    app.set_up()
    app.must(f"--directory {second}")
    m.sh(f"dqlitefs backup {first} /root/backup.tar")
    m.sh(f"for d in {first} {second}; do mkdir -p $d/tmp/cache; touch $d/tmp/cache/own $d/tmp/newer; done")
    app.must(f"--directory {third} --leave {first}/tmp/cache --leave {second}/tmp/cache")

    assert "removed 2 files" in m.sh(f"dqlitefs restore /root/backup.tar {first} --exact")
    for directory in first, second:
        m.sh(f"mountpoint {directory}/tmp/cache")
        assert m.sh(f"cd {directory}; find tmp").split() == ["tmp", "tmp/cache", "tmp/cache/own"]
    m.sh(f"test -e {second}/old && test -e {third}/upload")
    wait("`run` has started the application again", app.pid)
    app.assert_serves(True)
