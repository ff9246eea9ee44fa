"""What `dqlitefs setup` prints: little for people, and JSON for programs."""

import json

import pytest
from small_app import App, machines_for_setup, refused, stop_all, wait
from sshd import allow_ssh
from typist import typed


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def test_steps_are_in_the_journal_and_json_has_the_result(app):
    m, d = app.machine, app.directory
    refusal = app.setup("--undo --json")
    assert (refusal.code, json.loads(refusal.out)["reason"]) == (1, "not-set-up")
    planned = json.loads(app.set_up("--json --dry-run"))
    assert (planned["ok"], planned["dry_run"], planned["state"]) == (True, True, "plain")
    unhealthy = json.loads(app.setup(f"--service {app.name} --health false --json").out)
    assert (unhealthy["ok"], unhealthy["reason"], unhealthy["changed"]) == (False, "health", False)

    said = m.sh(f"cd {d}; dqlitefs setup . --service {app.name} 2>&1; true")
    step = f"move {d} aside to {d}.before-setup"
    assert "\n- " not in said and said.count("Warning: your shell") == 1
    assert f"'restic backup -x /', now skips {d}." in said
    assert step in planned["steps"] and step in m.sh("journalctl --sync; journalctl -t dqlitefs-setup")
    assert "\n- restart dqlitefs-run@" in app.must("--failover-after 5 --verbose")

    result = json.loads(app.must("--json"))
    assert "backup jobs" not in str(result["messages"])
    expected = {"ok": True, "reason": None, "changed": False, "state": "member", "failover_ready": False}
    assert result.items() >= (expected | {"directories": [d], "address": "10.0.0.1:7000", "steps": []}).items()
    assert json.loads(app.must("--undo --json"))["state"] == "plain"


def test_setup_on_the_wrong_machine_names_the_one_with_the_data(machines, app):
    allow_ssh(machines)
    wrong, options = App(machines[1], like=app), f"--service {app.name} --machine m1"
    refused(wrong.setup(options), "If the data is on another machine")
    wrong.machine.sh(f"install -d -o app {app.quoted}")
    before = app.machine_state(), wrong.machine_state()
    refused(wrong.setup(options), f"m1 has a database in {app.directory}, but this machine has none")
    assert (app.machine_state(), wrong.machine_state()) == before

    wrong.sql("CREATE TABLE starts(host)")
    assert "Warning: m1 has larger databases" in wrong.must(f"{options} --dry-run")
    assert "Warning: m2 has databases too" in app.set_up("--machine m2 --dry-run")
    app.sql("INSERT INTO t VALUES(randomblob(6000000))")
    assert "Warning: m2 has" not in app.set_up("--machine m2 --dry-run")


def test_setup_on_the_wrong_machine_asks_if_another_has_a_database_too(machines, app):
    """A few rows fit into the pages of an empty database, so both have one size."""
    allow_ssh(machines)
    wrong = App(machines[1], like=app).start_with_data()
    app.machine.sh(f"echo picture >{app.quoted}/uploads/two")
    options = f"--service {app.name} --machine m1"
    assert "Warning: m1 has databases too" in wrong.must(f"{options} --dry-run")
    before = app.machine_state(), wrong.machine_state()
    said = typed(wrong.machine, f"{app.quoted} {options}", ("[y/N]", "\n"))
    assert "m1 has databases too" in said and "nothing was changed" in said and said.endswith("exit 1"), said
    assert (app.machine_state(), wrong.machine_state()) == before

    said = typed(wrong.machine, f"{app.quoted} {options} --no-drill", ("[y/N]", "y\n"))
    assert said.endswith("exit 0") and "m1 has joined" in said, said
    said = wrong.must("--undo --machine m1")
    assert f"m1: This machine's own files from before setup are back in {app.directory}" in said, said
    app.machine.sh(f"test -s {app.quoted}/uploads/two")


def test_setup_on_the_wrong_machine_names_the_one_that_answers_the_url(machines, app):
    """Both have a database of one size, as after the installation of a package that starts its application."""
    allow_ssh(machines)
    wrong = App(machines[1], like=app).start_with_data()
    app.listen("8080")
    app.machine.sh(f"systemctl restart {app.name}")
    wait("the site answers", lambda: not app.machine.run("busybox wget -qO- 127.0.0.1:8080/uploads/one").code)
    options = f"--service {app.name} --url http://user:swordfish@app.test:8080/uploads/one"
    before = app.machine_state(), wrong.machine_state()
    result = wrong.setup(f"{options} --machine m1")
    refused(result, "m1 has a database and answers http://app.test:8080/uploads/one, but this machine does not")
    assert "swordfish" not in result.out + result.err
    assert (app.machine_state(), wrong.machine_state()) == before

    app.must(f"{options} --machine m2 --dry-run")
    app.machine.sh(f"systemctl stop {app.name}")
    app.must(f"{options} --machine m2 --dry-run")


def test_dry_run_repeats_its_warnings_after_the_steps(app):
    said = app.machine.sh(f"cd {app.quoted}; dqlitefs setup . --service {app.name} --dry-run 2>&1; true")
    assert said.rindex("\n- ") < said.rindex("Warning: your shell") < said.index("This was a dry run")


def test_json_has_what_the_setup_of_another_machine_reads(machines, app):
    app.set_up()
    second, stranger = App(machines[1], like=app), app.invitation()
    second.machine.sh(f"mkdir {app.quoted}; touch {app.quoted}/own")
    planned = json.loads(second.join(app, "--dry-run --json --advertise 10.0.0.2:7000").out)
    assert (planned["address"], planned["state"]) == ("10.0.0.2:7000", "plain")
    joined = json.loads(second.join(app, "--json").out)
    assert joined["changed"] and joined["unused_files"] == [f"{app.directory}.before-setup"]
    assert "\n- " not in second.join(app, "--dry-run").out

    record = second.file("setup/{}.json")
    record.write_text(json.dumps(json.loads(record.read_text()) | {"paused": "yes"}))
    assert "The unfinished change has ended" in second.must("--undo")
    second.must("--undo")
    app.must("--undo")
    app.set_up()
    refusal = app.machine.run("dqlitefs setup --join - --dry-run --json", stranger)
    assert (refusal.code, json.loads(refusal.out)["reason"]) == (1, "other-cluster")


def test_machine_with_a_program_that_is_too_old_is_refused(machines, app):
    allow_ssh(machines)
    other = App(machines[1], like=app).machine
    other.write("/srv/old", "#!/bin/sh\necho 'dqlitefs 0.9.0 (commit 2e331147)'\n")
    other.sh("chmod +x /srv/old; mount --bind /srv/old /usr/sbin/dqlitefs")
    try:
        refused(app.setup(f"--service {app.name} --machine m2 --dry-run"), "m2: its dqlitefs 0.9.0 is too old")
    finally:
        other.sh("umount /usr/sbin/dqlitefs")


@pytest.mark.soak
def test_command_of_the_guide_prints_at_most_25_lines(machines, app):
    allow_ssh(machines)
    for machine in machines[1:]:
        App(machine, like=app).listen(8080)
        machine.sh(f"mkdir {app.quoted}; touch {app.quoted}/own")
    options = "--health true --address 10.0.0.100 --archive /srv/archive --archive-keep 30 --drill 'Sun 04:00'"
    app.tours = True
    app.listen(8080)
    said = app.set_up(f"--machine m2 --machine m3 {options} 2>&1")
    print(said)
    assert len(said.splitlines()) <= 25 and "Any one machine may fail now" in said
    assert "\nhealth           true\n" in said
    assert f"m3 has joined as 10.0.0.3:7000. Its own files are in {app.directory}.before-setup" in said
    changed = json.loads(app.must("--archive-keep 20 --json"))
    assert [(m["name"], m["outcome"]) for m in changed["machines"]] == [("m2", "changed"), ("m3", "changed")]
    print(app.must("--undo --machine m2,m3"))
    app.assert_serves(False)
