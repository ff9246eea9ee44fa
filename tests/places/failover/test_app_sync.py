"""`dqlitefs app sync` between booted machines, through OpenSSH."""

import itertools
import json
import re
import time

import pytest
from proofs import renew_proofs
from small_app import App, killed_at, machines_for_setup, refused, stop_all, wait, was_killed
from sshd import allow_ssh
from terminal import Terminal
from typist import typed

AS_APP = "setpriv --reuid=app --regid=app --clear-groups"


class Site:
    """An application with a folder in /etc, in which each machine has generated its own key."""

    def __init__(self, machines):
        self.machines = machines
        self.first, self.second = machines[:2]
        self.app = App(self.first).start_with_data()
        self.folder = f"/etc/{self.app.name}"
        self.options = f"--service {self.app.name} --machine {','.join(map(str, machines[1:]))}"
        for machine in machines[1:]:
            App(machine, like=self.app)
        for machine in machines:
            machine.sh(f"mkdir {self.folder}; head -c 32 /dev/urandom >{self.folder}/key")

    def edit(self, script, *machines):
        for machine in machines or self.machines:
            machine.sh(f"cd {self.folder}\n{script}")

    def sync(self, options="", prefix=""):
        return self.first.run(f"{prefix} dqlitefs app sync {self.app.directory} {options}")

    def listed(self, options="", code=0):
        """Runs the command, and returns its word for each file."""
        result = self.sync(options)
        assert result.code == code and "swordfish" not in result.out + result.err, result
        return {name: word for word, name in re.findall(rf"^  (\w+) +{self.folder}/(\S+)", result.out, re.M)}

    def answer(self, question, line, code):
        """Runs the command at a terminal, and waits for its exit with `code`."""
        terminal = Terminal(self.first, f"dqlitefs app sync {self.app.directory}")
        terminal.answer(question, line)
        wait("it has ended", lambda: terminal.shows("exit "))
        terminal.hang_up()
        assert f"exit {code}" in terminal.shown, terminal.shown

    def tree(self, machine):
        return machine.sh(f"find {self.folder} -printf '%p %u %g %m %l\n' -type f -exec md5sum {{}} ';' | sort")

    def is_equal(self):
        return len({self.tree(machine) for machine in self.machines}) == 1

    def alarms(self):
        return [c for c in self.app.status()["conditions"] if c["name"] == "configuration-differs"]


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        for number, machine in enumerate(machines, 2000):
            machine.sh(f"echo web:x:{number}:{number}::/:/bin/sh >>/etc/passwd; echo web:x:{number}: >>/etc/group")
        yield machines


@pytest.mark.parametrize("answer", ["y", pytest.param("", marks=pytest.mark.soak)])
def test_first_setup_offers_to_copy(machines, answer):
    site = Site(machines)
    before = site.tree(site.first)
    said = typed(site.first, f"{site.app.directory} --no-drill {site.options}", ("Copy them?", f"{answer}\n"))
    assert f"replace {site.folder}/key" in said and said.endswith("exit 0"), said
    assert site.is_equal() == bool(answer) and site.tree(site.first) == before
    stop_all(machines)


def test_first_setup_asks_nothing_into_a_log(machines):
    site = Site(machines)
    said = typed(site.first, f"{site.app.directory} --no-drill {site.options} 2>&1 | cat", ("Copy them?", "\n"))
    stop_all(machines)
    assert "Copy them?" not in said and "is set up" in said and not site.is_equal(), said


@pytest.mark.soak
def test_first_setup_promises_nothing_while_keys_differ(machines):
    site = Site(machines)
    said = site.first.sh(f"dqlitefs setup {site.app.directory} {site.options} 2>&1")
    assert "No failover yet" in said and f"{site.folder}/key" in said and "may fail now" not in said
    stop_all(machines)


def test_failed_visit_names_the_difference_and_quotes_only_new_lines(machines):
    site = Site(machines)
    name = site.app.name
    site.edit(f"sed -i '1i cat {site.folder}/error && exit 1' /srv/{name}.sh")
    site.first.sh(f"systemctl restart {name}")
    site.edit("echo stale line >error", site.second)
    printed = int(site.second.sh(f"systemctl start --wait {name} || true; journalctl --sync; date +%s"))
    site.edit("echo fresh line >error", site.second)
    site.app.must(site.options)
    wait("the alarm", site.alarms)
    wait("the rounding to seconds cannot include the stale line", lambda: time.time() > printed + 3)
    said = site.first.run(f"dqlitefs drill {site.app.directory} --all").err
    stop_all(machines)
    assert re.search(f"a possible cause: .*{site.folder}/key.*dqlitefs app sync", said), said
    assert "fresh line" in said and "stale line" not in said, said


@pytest.mark.soak
def test_visit_waits_less_for_a_port_where_the_configuration_differs(machines):
    """As a web server that lacks the site, the application runs on the second machine without its port."""
    site = Site(machines)
    listen = f"grep -q yes {site.folder}/key && busybox httpd -p 8080 -h {site.app.directory}"
    site.edit(f"echo yes >key; sed -i '1i {listen}' /srv/{site.app.name}.sh")
    site.edit("echo no >key", site.second)
    site.first.sh(f"systemctl restart {site.app.name}")
    site.app.must(f"{site.options} --url http://app.test:8080/uploads/one")
    wait("the alarm", site.alarms)
    result = site.first.run(f"dqlitefs drill {site.app.directory} --all")
    stop_all(machines)
    assert result.code == 1 and "it gets only 30 s to answer" in result.out, result
    assert "(its configuration differs, so it gets only 30 s" in result.err, result
    (seconds,) = re.findall(r"clients may have got no answer for ([\d.]+) s", result.out)
    assert 30 <= float(seconds) < 120, result


@pytest.fixture(scope="module")
def running(machines):
    site = Site(machines)
    site.app.must(f"{site.options} --leave {site.folder}/own")
    assert site.listed() == {"key": "replace"}, "keys from before the setup need no question"
    return site


@pytest.fixture
def site(running):
    running.edit("find . -mindepth 1 -delete; chown root:root .; rm -rf /var/backups/dqlitefs")
    return running


def test_edits_arrive_and_end_the_alarm(site):
    site.edit("mkdir sites-available sites-enabled; echo old | tee main gone same >sites-available/default")
    site.edit("ln -s ../sites-available/default sites-enabled")
    site.edit(
        """echo swordfish >main; rm gone sites-enabled/default; chmod 600 same; touch 'émp\\ty'
        echo new >sites-available/new; ln -s ../sites-available/new sites-enabled
        mkdir -m 750 keys; head -c 100001 /dev/urandom >keys/key; chmod 440 keys/key; chown -R web:web keys""",
        site.first,
    )
    alarms = wait("the alarm", lambda: renew_proofs(site.first, site.app.directory) or site.alarms())
    assert f"dqlitefs app sync {site.app.directory}" in alarms[0]["remedy"]
    expected = {"main": "replace", "gone": "remove", "sites-enabled/default": "remove", "same": "adjust"}
    expected |= dict.fromkeys(["émp\\\\ty", "sites-available/new", "sites-enabled/new", "keys/key"], "add")
    before = site.tree(site.second)
    assert site.listed("--dry-run") == expected and site.tree(site.second) == before
    assert site.listed("--from m1 --force") == expected and site.is_equal()
    kept = site.second.sh(f"cd /var/backups/dqlitefs/*; stat -c %a .; cd .{site.folder}; cat main gone")
    assert kept.split() == ["700", "old", "old"]
    wait("the alarm has ended", lambda: not site.alarms())
    site.edit("touch .certbot.lock", site.first)
    assert not site.listed()


def test_folder_that_gets_other_rights_is_listed(site):
    site.edit("mkdir -m 700 keys")
    site.edit("chmod 750 keys; chgrp web keys; touch keys/one keys/two", site.first)
    line = f"adjust  {site.folder}/keys (a folder: from root:root:700 to root:web:750)"
    said = site.sync("--dry-run").out
    assert said.count(line) == said.count("adjust") == len(site.machines) - 1, said
    assert line in site.sync().out and site.is_equal()


def test_another_machine_is_the_source(site):
    site.edit("echo right >main", site.second)
    refused(site.second.run(f"dqlitefs app sync {site.app.directory}", "y\n"), "does not lead")
    assert [machine for machine in site.machines if "main" in site.tree(machine)] == [site.second]
    result = site.sync("--from m2")
    assert result.code == 0 and "restart the application" in result.out, result
    assert site.is_equal() and "main" in site.tree(site.first)


def test_newer_edit_is_replaced_only_on_request(site):
    site.edit("echo old >main", site.first)
    assert site.listed() == {"main": "add"}
    site.edit("echo later >main", site.first)
    assert site.listed() == {"main": "replace"}
    site.edit("echo edited >main", site.second)
    site.edit("touch other", site.first)
    before = site.tree(site.second)
    refused(site.sync(), f"(m2) has a newer {site.folder}/main")
    assert site.tree(site.second) == before
    assert site.listed("--from m1") == {"main": "replace", "other": "add"} and site.is_equal()


def test_leader_that_has_missed_a_sync_reverts_nothing_unasked(site):
    before = site.first.sh("date +%s.%N")
    site.edit("echo new >key", site.first)
    assert site.listed() == {"key": "add"}
    for changed in ("2020-01-01", f"@{before}"):  # before and after it has joined
        site.edit(f"echo old >key; touch -d {changed} key", site.first)
        refused(site.sync(), f"(m2) has a newer {site.folder}/key")
        assert site.second.sh(f"cat {site.folder}/key") == "new"
    site.answer("Discard those newer files?", "y", 0)
    assert site.is_equal() and site.second.sh(f"cat {site.folder}/key") == "old"


def test_later_member_does_not_count_its_generated_key_as_newer(site):
    site.edit("echo used >key; touch -d 2020-01-01 key", site.first)
    site.edit("echo generated >key; touch -d 2021-01-01 key", *site.machines[1:])
    refused(site.sync("--from m2 --dry-run"), f"(m1) has a newer {site.folder}/key", 0)
    assert site.listed() == {"key": "replace"}


def test_file_of_another_site_is_removed_only_on_request(site):
    site.edit("echo shop >shop; touch -d 2020-01-01 shop", site.second)
    site.edit("touch main", site.first)
    for options in ("", "--from m1", "--force"):
        refused(site.sync(options), f"(m2) keeps its {site.folder}/shop")
    site.answer("Remove the files", "", 1)
    assert site.second.sh(f"ls {site.folder}").split() == ["main", "shop"]
    site.answer("Remove the files", "y", 0)
    assert site.is_equal()


def test_link_that_leads_nowhere_on_a_standby_is_no_success(site):
    module, others = f"/srv/{site.app.name}.module", site.machines[1:]
    site.edit(f"touch {module} /var/log/made; ln -s {module} module; ln -s module via", site.first)
    site.edit("ln -s /var/log/made log; ln -s nothing dead; mkdir z; touch z/file; ln -s z folder", site.first)
    skipped = dict.fromkeys(["module", "via"], "skip")
    assert site.listed(code=1) == skipped | dict.fromkeys(["log", "dead", "z/file", "folder"], "add")
    assert "module" not in site.tree(site.second)
    site.edit(f"ln -s {module} module; ln -s module via", *others)
    assert site.listed(code=1) == skipped and f"first install or create {module}" in site.sync().out

    def names_the_links():
        renew_proofs(site.first, site.app.directory)
        return any(f"({site.folder}/module, {site.folder}/via)" in alarm["message"] for alarm in site.alarms())

    wait("the alarm", names_the_links)
    site.edit(f"touch {module}", *others)
    assert not site.listed()
    wait("the alarm has ended", lambda: renew_proofs(site.first, site.app.directory) or not site.alarms())


def test_standby_gets_a_file_without_which_it_cannot_start(site):
    drop_in = f"/etc/systemd/system/{site.app.name}.service.d/test.conf"
    site.first.sh("echo A=1 >/etc/variables")
    site.edit(f"printf '[Service]\nEnvironmentFile=/etc/variables\n' >{drop_in}; systemctl daemon-reload")
    refused(site.sync("--from m2"), "nothing was copied: the environment file /etc/variables is missing")
    assert site.sync().code == 0 and site.second.sh("cat /etc/variables") == "A=1"


def test_files_of_one_machine_stay(site):
    site.edit("cat /etc/hostname >node; echo m1 m2 m3 >peers; echo any >listen")
    site.edit("echo 10.0.0.1 >listen; echo more >>peers; touch own", site.first)
    assert site.listed(code=1) == {"node": "leave", "listen": "skip", "peers": "replace"}
    assert site.listed("--force") == {"node": "leave", "listen": "replace"}
    assert site.second.sh(f"cat {site.folder}/node") == "m2" and "own" not in site.tree(site.second)


def test_own_key_and_originals_of_a_machine_are_not_removed(site):
    site.edit("mkdir data.before-setup; touch m2.key data.before-setup/file", site.second)
    before = site.tree(site.second)
    assert site.listed(code=1) == {"m2.key": "skip"} and site.tree(site.second) == before
    assert site.listed("--force --from m1") == {"m2.key": "remove"}


def test_links_of_the_applications_user_are_not_followed(site):
    site.edit("chown app .; mkdir -p /etc/private; cat /proc/sys/kernel/random/uuid >/etc/private/file")
    site.edit(f"{AS_APP} sh -c 'ln -s /etc/private/file read; mkdir sub; touch sub/file write plain'", site.first)
    site.edit("ln -s ../private/file movable", site.first)
    links = "ln -s /etc/private sub; ln -s /etc/private/file write; ln -s /etc/private/file .dqlitefs-sync~"
    site.edit(f"{AS_APP} sh -c '{links}'", *site.machines[1:])
    private = "stat -c '%U %a' /etc/private /etc/private/*; cat /etc/private/*"
    before = site.second.sh(private)
    skipped = dict.fromkeys(["read", "write", "sub", "sub/file"], "skip")
    assert site.listed("--force", code=1) == skipped | {"plain": "add", "movable": "add"}
    assert site.second.sh(private) == before
    refused(site.sync("--dry-run"), f"{site.folder}/movable, so its target is not copied")


def test_renamed_folder_of_root_is_not_given_away(site):
    site.edit("chown app .; mkdir -m 700 private; touch private/key~")
    site.edit(f"{AS_APP} sh -c 'mv private away; mkdir private; touch private/file'", site.first)
    refused(site.sync(), "its folder private has the owner and mode root:root:700")
    assert site.second.sh(f"stat -c '%U %a' {site.folder}/private") == "root 700"


def test_repeat_finishes_after_a_failure(site):
    site.edit("echo late:x:3000: >>/etc/group; touch main; chgrp late main", site.first)
    site.second.sh("systemctl stop test-sshd")
    result = site.sync()
    site.second.sh("systemctl start test-sshd")
    refused(result, "(m2): cannot log in")
    refused(site.sync(), "the group late: create it")
    site.edit("echo late:x:3001: >>/etc/group", *site.machines[1:])
    assert site.listed() == {"main": "add"} and site.is_equal()


@pytest.mark.parametrize("call", ["pwrite64", *(pytest.param(c, marks=pytest.mark.soak) for c in ("fchown", "fsync"))])
def test_kill_leaves_the_file_whole(site, call):
    path, command = f"{site.folder}/main", f"dqlitefs app sync {site.app.directory} --stdio"
    site.edit("echo new >main; chown web main", site.first)
    request = json.dumps({"write": json.loads(site.first.sh(command, json.dumps({"read": [path]})))})
    for number in itertools.count(1):
        site.edit("rm -rf main /var/backups/dqlitefs; echo old >main", site.second)
        result = site.second.run(f"{killed_at(call, number)} {command}", request)
        state = site.second.sh(f"cat {path}; stat -c %U {path}; cat /var/backups/dqlitefs/*{path} || true").split()
        assert state[:2] == ["old", "root"] or state == ["new", "web", "old"]
        if not was_killed(result):
            break
    assert number > 2 and site.tree(site.second) == site.tree(site.first)


def test_bad_input_is_refused(site):
    refused(site.sync("--from 10.0.0.9"), "no member 10.0.0.9")
    refused(site.sync("--timeout 1"), "usage", 2)
    refused(site.sync(prefix=AS_APP), "needs root")
    refused(site.first.run("dqlitefs app sync /srv"), "no application on /srv")
    refused(site.first.run(f"dqlitefs app start {site.app.directory} --dry-run"), "usage", 2)
    command = f"dqlitefs app sync {site.app.directory} --stdio"
    refused(site.first.run(command, '{"write": {'), "no whole request")
    for path in ("/srv/file", "/etc/../srv/file", "/etc//ssh/file", "/etc/gshadow", f"{site.folder}/own"):
        refused(site.first.run(command, json.dumps({"write": {path: None}})), "exempts it")
