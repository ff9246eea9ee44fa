"""Debian's unchanged MediaWiki behind Apache, with the commands of the manual's sections on PHP applications."""

import json
import re

import lan
import pytest
import systems
from failovers import wait
from harness import TOP
from packaged import Packages, Preinstalled, slowly
from sshd import allow_ssh

pytestmark = pytest.mark.soak


def scripts_of(page, heading):
    """The shell blocks of a section of the manual."""
    section = (TOP / "docs" / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.S)


DIRECTORY = "/var/lib/mediawiki"
RECIPE, SETUP = scripts_of("recipes/frameworks.md", "A PHP application")
(SETUP_OF_THE_SERVER,) = scripts_of("reference/setup.md", "Shared units and PHP")
INSTALL = f"""install -d -o www-data {DIRECTORY}/data; cd {DIRECTORY}
php maintenance/run.php install --dbtype sqlite --dbpath {DIRECTORY}/data --confpath /etc/mediawiki \
    --server http://localhost --scriptpath /mediawiki --skins Vector --pass 'a long password' Wiki admin
chown -R www-data: data
"""
# MediaWiki keeps its own sessions in its database, so this page stands for the applications that use those of PHP.
COUNTER = '<?php session_id("visitor"); session_start(); echo $_SESSION["n"] = ($_SESSION["n"] ?? 0) + 1;'
CURL = "curl -fsSL --max-time 50 http://localhost"


@pytest.fixture
def machines(directory):
    """Each has the wiki and a shop. Only the first has the wiki's data."""
    packages = Packages(systems.Stock("trixie"), "apache2", "php-fpm", "php-sqlite3", "mediawiki")
    with lan.booted_machines(directory, Preinstalled(packages)) as machines:
        slowly(machines[0], INSTALL)
        machines[0].write(f"{DIRECTORY}/counter.php", COUNTER)
        for machine in machines:
            machine.install()
            machine.write("/etc/mediawiki/LocalSettings.php", machines[0].sh("cat /etc/mediawiki/LocalSettings.php"))
            machine.write("/var/www/html/shop.php", '<?php session_start(); echo "shop";')
            machine.sh("a2enmod proxy_fcgi; a2enconf php8.4-fpm; systemctl restart php8.4-fpm apache2")
        allow_ssh(machines)
        yield machines


def use_wiki(machine, pages, title):
    """Checks that the wiki has the `pages` and the visitor's session, and adds a page."""
    api = f"{CURL}/mediawiki/api.php -d format=json"
    listed = json.loads(wait("the wiki answers", lambda: machine.sh(f"{api} -d action=query -d list=allpages")))
    assert {page["title"] for page in listed["query"]["allpages"]} == {"Main Page", *pages}
    assert "Success" in machine.sh(f"{api} -d action=edit -d title={title} -d text=text -d token=%2B%5C")
    pages.append(title)
    assert int(machine.sh(f"{CURL}/mediawiki/counter.php")) == len(pages)
    assert "Main Page" in machine.sh(f"{CURL}/mediawiki/")


def shops(machines):
    return [machine.run(f"{CURL}/shop.php").out == "shop" for machine in machines]


def drill(machines, to):
    wait("all is well", lambda: machines[0].sh(f"dqlitefs status {DIRECTORY} --check=strict"))
    machines[0].sh(f"dqlitefs drill {DIRECTORY} --to {to.address}:7000")


def test_wiki_fails_over_while_the_other_site_runs_everywhere(machines):
    m1, m2, _ = machines
    for machine in machines:
        machine.sh(RECIPE)
    make_folder, setup = SETUP.splitlines()
    m1.sh(make_folder)
    pages = []
    use_wiki(m1, pages, "Before")
    assert "Warning" not in slowly(m1, setup)
    use_wiki(m1, pages, "Setup")
    assert all(shops(machines))
    assert "503" in m2.run(f"{CURL}/mediawiki/api.php").err
    drill(machines, m2)
    use_wiki(m2, pages, "Drill")
    assert all(shops(machines))
    slowly(m2, f"dqlitefs setup {DIRECTORY} --undo --machine m1,m3")
    use_wiki(m2, pages, "Undo")
    assert all(shops(machines))


def test_shared_server_gets_warnings_and_its_sessions_can_follow(machines):
    m1, m2, _ = machines
    m1.sh("systemctl enable mediawiki-jobrunner")
    planned = m1.sh(f"dqlitefs setup {DIRECTORY} --service php8.4-fpm --service apache2 --machine m2,m3 --dry-run")
    assert "apache2.service will run only on the leader" in planned and "A PHP application" in planned
    assert "--directory /var/lib/php/sessions" in planned and "  mediawiki-jobrunner.service" in planned
    assert "cron" not in planned and "phpsessionclean" not in planned
    m1.sh("systemctl disable mediawiki-jobrunner")

    pages = []
    use_wiki(m1, pages, "Before")
    print(slowly(m1, SETUP_OF_THE_SERVER))
    assert shops(machines) == [True, False, False]
    drill(machines, m2)
    use_wiki(m2, pages, "Drill")
    # An undo elsewhere would keep Apache stopped on the first machine, whose own files are an old state of the wiki.
    slowly(m1, f"dqlitefs setup {DIRECTORY} --undo --machine m2,m3")
    use_wiki(m1, pages, "Undo")
    assert all(shops(machines))
