"""A tour finds the faults of a standby that only a real start shows, and leaves the application running.

The application is a web server behind a start script, which reads a configuration, calls a program with a library
of its own, and needs a cache on its machine.
"""

import json
import os
import re
import shutil
import subprocess

import booted
import lan
import pytest
import systems
from small_app import wait

SOAK = os.environ.get("DQLITEFS_SOAK") == "1"
DIRECTORY, ADDRESS, SECRET = "/var/lib/site", "10.0.0.100", "hunter2"
DRILL = f"CURL_CA_BUNDLE=/srv/front/ca.pem dqlitefs drill {DIRECTORY}"

START = f"""echo "the password is {SECRET}"
. /srv/site/settings
/srv/site/tool || exit
busybox wget -qO /dev/null http://$CACHE:6379/settings || exit
[ -z "$DATABASE" ] || exec 3<>"$DATABASE"
exec busybox httpd -f -p $LISTEN -h {DIRECTORY}
"""
SETTINGS = "LISTEN=8080\n"
CACHE = "[Service]\nExecStart=/usr/bin/busybox httpd -f -p 6379 -h /srv/site\n"
UNIT = "[Service]\nEnvironment=CACHE=127.0.0.1\nExecStart=/bin/sh /srv/site/start\nTimeoutStopSec=5\n"
SERVICE = {
    "image": "localhost/site",
    "init": True,
    "stop_grace_period": "5s",
    "ports": ["8080:8080"],
    "environment": ["CACHE=host", "PATH=/usr/bin"],
    "extra_hosts": ["host:host-gateway"],
    "volumes": [f"{DIRECTORY}:{DIRECTORY}", "/srv/site:/srv/site:ro"],
}
FIREWALL = "iptables-nft -t raw {} PREROUTING -i host0 -p tcp --dport 8080 -j DROP"
RESTORE = f"printf '{SETTINGS}' >/srv/site/settings"

# The fault, its remedy, words of the reason, and words of the last lines.
FAULTS = {
    "firewall": (FIREWALL.format("-I"), FIREWALL.format("-D"), "check the firewall", SECRET),
    "loopback": ("echo LISTEN=127.0.0.1:8080 >/srv/site/settings", RESTORE, "port 8080 was not reached", SECRET),
    "syntax": ("echo 'LISTEN=(' >/srv/site/settings", RESTORE, "failed on", "yntax error"),
    "library": ("mv /srv/site/libpart.so /srv", "mv /srv/libpart.so /srv/site", "failed on", "libpart.so"),
    "dependency": ("systemctl stop cache", "systemctl start cache", "failed on", "Connection refused"),
}


def build_tool(directory):
    for source, options in (
        ("int part(void) { return 0; }", "-shared -o libpart.so"),
        ("int part(void); int main(void) { return part(); }", "-L. -lpart -Wl,-rpath,/srv/site -o tool"),
    ):
        subprocess.run(["cc", "-xc", "-", *options.split()], input=source, text=True, cwd=directory, check=True)


class Site:
    def __init__(self, directory, machines, form):
        self.machines, self.form = machines, form
        self.home, self.standby = machines[:2]
        build_tool(directory)
        for m in machines:
            m.sh(f"mkdir /srv/site {DIRECTORY}; {RESTORE}; cat >/srv/site/start", START)
            for name in "tool", "libpart.so":
                m.copy(directory / name, "/srv/site")
            m.sh("cat >/etc/systemd/system/cache.service; systemctl start cache", CACHE)
        self.home.sh(f"cd {DIRECTORY}; echo welcome >index.html; sqlite3 site.db 'CREATE TABLE t(x)'")
        options = self.start_unit() if form == "unit" else self.start_project()
        self.change(f"{options} --address {ADDRESS} --listen 10.0.0.1")

    def change(self, options):
        self.home.sh(f"dqlitefs setup {DIRECTORY} {options}")
        invitation = self.home.sh("cat /etc/dqlitefs/setup/*.invitation") + "\n"
        for m in self.machines[1:]:
            m.sh("dqlitefs setup --join -", invitation)
        wait("the site answers", self.answers)

    def start_unit(self):
        for m in self.machines:
            m.write("/etc/systemd/system/site.service", UNIT)
        self.home.sh("systemctl start site")
        return "--service site"

    def start_project(self):
        command = ["/usr/bin/busybox", "sh", "/srv/site/start"]
        self.home.import_image("docker", SERVICE["image"], ["/usr/bin/busybox", "/usr/bin/true"], command)
        self.home.sh(f"docker save -o /srv/site.tar {SERVICE['image']}")
        for m in self.machines:
            m.sh(f"systemctl enable --now docker; docker load -i {m.copy(self.home.root / 'srv/site.tar')}")
            m.sh("mkdir /srv/project; cat >/srv/project/compose.yaml", json.dumps({"services": {"web": SERVICE}}))
        self.home.sh("cd /srv/project; docker-compose up -d")
        health = "docker exec $(docker ps -q) busybox wget -qO /dev/null http://127.0.0.1:8080/"
        return f"--compose /srv/project/compose.yaml --health '{health}' --leave /srv/site"

    def answers(self):
        return self.home.segment.run(f"busybox timeout 2 busybox wget -qO- http://{ADDRESS}:8080/").out == "welcome\n"

    def tour(self, machine=None, options=""):
        result = (machine or self.home).run(f"{DRILL} --all --json {options}")
        answer = json.loads(result.out)
        assert result.code == (answer["result"] != "passed"), result
        assert answer["ended_on_machine"] == self.home.name and self.answers(), result
        assert all(line in result.err for visit in answer["visits"] for line in visit["last_lines"] if SECRET in line)
        return answer


@pytest.fixture(scope="module", params=["unit", pytest.param("compose", marks=pytest.mark.soak)])
def site(request, module_directory):
    directory = module_directory / f"{module_directory.name}-{request.param}"
    system = systems.Borrowed() if request.param == "unit" else systems.Stock("trixie")
    booted.install(directory / "program")
    system.layers.append(directory / "program")
    with lan.booted_machines(directory, system, 3 if SOAK else 2) as machines:
        yield Site(directory, machines, request.param)


def test_tour_says_where_a_stop_has_timed_out(site):
    site.standby.sh("echo \"trap '' TERM\" >>/srv/site/settings")
    try:
        result = site.home.run(f"{DRILL} --all --json")
    finally:
        site.standby.sh(RESTORE)
    visits = json.loads(result.out)["visits"]
    assert [visit["from_machine"] for visit in visits if visit["stop_timed_out"]] == ["m2"], result
    assert re.findall(r"the stop on \S+ \((\w+)\) timed out", result.err) == ["m2"] and result.code == 0, result


@pytest.mark.parametrize("name", FAULTS)
def test_fault_of_a_standby_fails_the_tour(site, name):
    fault, remedy, reason, line = FAULTS[name]
    site.standby.sh(fault)
    try:
        answer = site.tour(site.standby if name == "firewall" else site.home)
    finally:
        site.standby.sh(remedy)
    (visit,) = [visit for visit in answer["visits"] if visit["result"] != "passed"]
    assert (answer["result"], visit["result"], visit["to_machine"]) == ("failed", "failed", "m2"), answer
    assert reason in visit["reason"] and line in "\n".join(visit["last_lines"]), visit
    status = site.home.sh(f"dqlitefs status {DIRECTORY} --json")
    assert "tour-failed" in status and SECRET not in status + answer["reason"]


def test_repaired_standby_passes_through_the_floating_address(site):
    answer = site.tour()
    assert answer["result"] == "passed", answer
    assert [visit["reached"] for visit in answer["visits"]] == [True] * len(site.machines)
    result = site.standby.run(f"dqlitefs drill {DIRECTORY} --to m2")
    site.home.sh(f"dqlitefs drill {DIRECTORY} --to m1")
    assert result.code == 0 and f"another machine reaches it at port 8080 of {ADDRESS}" in result.out, result


@pytest.fixture
def eager_restarts(site):
    folder, lines = "/run/systemd/system/site.service.d", "[Service]\nRestart=always\nRestartSec=0"
    for m in site.machines:
        m.sh(f"mkdir {folder}; cat >{folder}/x.conf; systemctl daemon-reload", lines)
    yield
    for m in site.machines:
        m.sh(f"rm -r {folder}; systemctl daemon-reload")


@pytest.mark.usefixtures("eager_restarts")
def test_crash_kills_the_application_on_every_machine(site):
    in_background = START.replace("exec busybox", "busybox").strip() + " & wait"
    tidy = f"trap 'echo stopped >>{DIRECTORY}/ends; exit' TERM\n{in_background}"
    for m in site.machines:
        m.write("/srv/site/start", tidy)
    site.home.sh(f"dqlitefs drill {DIRECTORY} --to m2")
    assert "after it was killed" in site.home.sh(f"dqlitefs drill {DIRECTORY} --to m1 --crash")
    assert site.tour(options="--crash")["result"] == "passed"
    site.home.sh(f"test ! -e {DIRECTORY}/ends")
    assert not any(m.run("systemctl is-failed site").code == 0 for m in site.machines)
    site.home.sh(f"dqlitefs app stop {DIRECTORY}; test -e {DIRECTORY}/ends; dqlitefs app start {DIRECTORY}")


def serve_https(machine, days):
    """Starts a front that is no part of the application, with a certificate for so many days."""
    machine.sh(f"""cd /srv/front; systemctl stop front || true
        openssl x509 -req -in request -copy_extensions copy -CA ca.pem -CAkey ca.key -days {days} -out site.pem
        systemd-run --unit front --same-dir openssl s_server -accept 443 -www -cert site.pem -key site.key""")
    wait("the front answers", lambda: not machine.run("curl -sk --noproxy '*' https://127.0.0.1").code)


@pytest.fixture
def front(site):
    new = "openssl req -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    site.home.sh(f"""mkdir /srv/front; cd /srv/front
        {new} -x509 -keyout ca.key -out ca.pem -subj /CN=ca -addext basicConstraints=CA:TRUE
        {new} -keyout site.key -out request -subj /CN=site -addext subjectAltName=DNS:site.test""")
    for m in site.machines:
        if m is not site.home:
            shutil.copytree(site.home.root / "srv/front", m.root / "srv/front")
        serve_https(m, 30)
    yield
    for m in site.machines:
        m.sh("systemctl stop front; rm -r /srv/front")


@pytest.mark.parametrize("site", ["unit"], indirect=True)
@pytest.mark.usefixtures("front")
def test_expired_certificate_of_a_proxy_on_the_floating_address_fails_the_tour(site):
    serve_https(site.standby, -1)
    assert f"through {ADDRESS}: its certificate has expired" in site.tour()["visits"][0]["reason"]
    serve_https(site.standby, 30)
    said = site.home.sh(f"dqlitefs drill {DIRECTORY} --all")
    assert f"a proxy's port 443 of {ADDRESS}" in said and "not checked: that clients get an answer" in said


@pytest.mark.parametrize("site", ["unit"], indirect=True)
@pytest.mark.usefixtures("front")
def test_each_visit_must_answer_the_url_of_setup(site):
    for url, cause in ("https://other.test", "curl: (60)"), ("http://site.test:8080/absent", "404"):
        answer = site.tour(options=f"--url {url} --timeout 1")
        assert (answer["result"], answer["visits"]) == ("failed", []) and cause in answer["reason"], answer
    site.change(f"--url https://user:{SECRET}@site.test/")
    try:
        wrong = site.home.run(f"{DRILL} --all --timeout 1 --url 'https://user:{SECRET}@site.test:444/a?{SECRET}'")
        assert wrong.code and "the URL is https://site.test:444/a; to change it" in wrong.err, wrong
        assert site.tour(site.standby)["result"] == "passed"
        serve_https(site.standby, -1)
        result = site.home.run(f"{DRILL} --to m2")
        assert result.code == 1 and "did not answer the URL" in result.err and "expired" in result.err
        site.home.sh(f"{DRILL} --to m1")
        status = site.home.sh(f"dqlitefs status {DIRECTORY} --json")
        assert json.loads(status)["tour"]["last"]["reach"] == "url" and SECRET not in status + result.err
    finally:
        site.change("--url ''")


def test_standby_with_another_version_is_never_started(site):
    if site.form == "unit":
        control = "Package: site\nVersion: {}\nArchitecture: all\nMaintainer: none\nDescription: none\n"
        package = """mkdir -p /srv/p/DEBIAN; cat >/srv/p/DEBIAN/control
            cp --parents /etc/systemd/system/site.service /srv/p; dpkg-deb --build /srv/p; dpkg -i /srv/p.deb"""
        for m in site.machines:
            m.sh(package, control.format(2 if m is site.standby else 1))
    else:
        site.standby.import_image("docker", SERVICE["image"], ["/usr/bin/busybox"], ["/usr/bin/busybox", "true"])
        site.standby.sh("docker container prune -f")
    visit = site.tour()["visits"][0]
    site.home.sh(f"systemctl start dqlitefs-drill@$(systemd-escape --path {DIRECTORY}).service")  # it must not fail
    if site.form == "unit":
        site.standby.sh(package, control.format(1))
    else:
        site.standby.sh("docker load -i /root/site.tar")
    assert (visit["result"], visit["handover_ms"]) == ("skipped", None) and "another version" in visit["reason"], visit
    assert "tour-failed" not in site.home.sh(f"dqlitefs status {DIRECTORY} --json")


@pytest.mark.parametrize("site", ["unit"], indirect=True)
def test_database_outside_of_the_cluster_fails_the_tour(site):
    stray = "/var/lib/stray.db"
    site.standby.sh(f"sqlite3 {stray} 'CREATE TABLE t(x)'; echo DATABASE={stray} >>/srv/site/settings")
    answer = site.tour()
    site.standby.sh(f"{RESTORE}; rm {stray}")
    assert answer["result"] == "failed" and stray in answer["visits"][0]["left_behind"], answer
