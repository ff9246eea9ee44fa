"""A confined web server keeps its files through `setup`, a failover and the undo, while SELinux enforces."""

import shlex

import pytest
from enforcing import Enforcing
from harness import PROGRAM
from scenario import succeeded, wait

DIRECTORY = "/var/www/moodledata"  # the policy lets Apache write here
TYPE = "httpd_sys_rw_content_t"
ELECTION_SECONDS = 20
SETUP = f"dqlitefs setup {DIRECTORY} --service apache2 --listen 10.0.0.1 --election-timeout {ELECTION_SECONDS * 1000}"
PAGE = f"""<?php
$db = new SQLite3('{DIRECTORY}/app.db');
$db->enableExceptions(true);
$db->busyTimeout(60000);
$db->exec('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)');
$written = file_put_contents('{DIRECTORY}/upload', 'x') + file_put_contents('{DIRECTORY}/cache/page', 'x');
$domain = explode(':', file_get_contents('/proc/self/attr/current'))[2];
echo $db->querySingle('SELECT count(*) FROM t'), " $written $domain";
"""


def assert_commits(machine, row):
    wait("Apache answers", lambda: machine.sh("curl -s localhost").code == 0)
    answer = machine.sh("curl -s localhost/add.php").out
    assert answer == f"{row} 2 httpd_t", machine.sh("tail -n 5 /var/log/apache2/error.log; dmesg | grep avc").out


def assert_refusals_spare_the_application(machine):
    def refused(options, words):
        result = machine.sh(f"{SETUP} {options}")
        assert result.code == 1 and words in result.err and "--mount-option o=context=" in result.err, result

    pid = succeeded(machine.sh(f"chcon -t httpd_sys_content_t {DIRECTORY}/upload; systemctl show -P MainPID apache2"))
    refused("", f"{DIRECTORY}/upload has ")
    refused("--mount-option o=context=system_u:object_r:unknown_t:s0", "no such label")
    chosen = shlex.quote(f'o=context="system_u:object_r:{TYPE}:s0:c1,c2"')
    assert "hardening" not in succeeded(machine.sh(f"{SETUP} --mount-option {chosen} --dry-run"))
    succeeded(machine.sh(f"chcon -l s0:c1,c2 {DIRECTORY}"))
    refused("", "has categories")
    assert succeeded(machine.sh(f"restorecon -RF {DIRECTORY}; systemctl show -P MainPID apache2")) == pid


@pytest.mark.soak
def test_confined_web_server_moves_to_a_standby_and_survives_the_undo(directory):
    with Enforcing(directory, 1, PROGRAM) as first, Enforcing(directory, 2, PROGRAM) as second:
        for machine in first, second:
            succeeded(machine.sh(f"""set -e; systemctl start apache2; setsebool httpd_builtin_scripting on
                printf %s {shlex.quote(PAGE)} >/var/www/html/add.php"""))
            assert succeeded(machine.sh("getenforce")) == "Enforcing"
        assert "selinux      enforcing" in succeeded(first.sh("dqlitefs doctor"))
        succeeded(first.sh(f"install -d -o www-data {DIRECTORY} {DIRECTORY}/cache; restorecon -R {DIRECTORY}"))
        assert_commits(first, 1)
        assert_refusals_spare_the_application(first)

        assert f"o=context=system_u:object_r:{TYPE}:s0" in succeeded(first.sh(f"{SETUP} --leave {DIRECTORY}/cache"))
        assert_commits(first, 2)

        # The second machine has no such directory, and gets the label from the invitation.
        invitation = succeeded(first.sh("cat /etc/dqlitefs/setup/*.invitation"))
        succeeded(second.sh(f"echo '{invitation}' | dqlitefs setup --join -"))
        succeeded(second.sh(f"dqlitefs transfer {DIRECTORY} --to 10.0.0.2:7000"))
        assert_commits(second, 3)

        # A new leader removes no member for an election timeout, by its own clock.
        succeeded(second.sh(f"sleep {ELECTION_SECONDS}"))
        for machine in first, second:
            succeeded(machine.sh(f"dqlitefs setup {DIRECTORY} --undo"))
        assert second.sh(f"findmnt {DIRECTORY}").code == 1
        assert_commits(second, 4)
