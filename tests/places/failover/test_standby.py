"""A standby that could not take over says so on every machine, and gets no move until its remedy has been applied."""

import json

import booted
import lan
import pytest
import systems
from conditions import provokes
from small_app import USER, App, wait

pytestmark = pytest.mark.soak

BOX = "localhost/box"
CONTROL = "Package: daemon\nVersion: {}\nArchitecture: all\nMaintainer: none\nDescription: none\n"


@pytest.fixture(scope="module")
def machines(module_directory):
    system = systems.Stock("bookworm")
    booted.install(module_directory / "program")
    system.layers.append(module_directory / "program")
    with lan.booted_machines(module_directory, system) as machines:
        machines[0].import_image("docker", BOX, ["/usr/bin/busybox"], ["/usr/bin/busybox", "sleep", "9999"])
        machines[0].sh(f"docker save -o /srv/box.tar {BOX}")
        for m in machines:
            m.copy(machines[0].root / "srv/box.tar")
            m.sh(f"useradd --uid {USER} app; systemctl enable --now docker; docker load -i /root/box.tar")
        yield machines


class Trio:
    """The application runs on `leader`, and the tests break `standby`."""

    def __init__(self, machines):
        self.leader = App(machines[0])
        self.standby, self.third = (App(m, like=self.leader) for m in machines[1:])
        self.all = self.leader, self.standby, self.third
        self.name, self.directory = self.leader.name, self.leader.directory

    def everywhere(self, script, text=""):
        for app in self.all:
            app.machine.sh(script, text)

    def set_up(self, options):
        self.leader.must(f"{options} --listen 10.0.0.1")
        for app in self.all[1:]:
            result = app.join(self.leader)
            assert result.code == 0 and "cannot take over" not in result.out, result
        wait("all is well", lambda: self.leader.status()["verdict"] == "ok")

    def transfer(self, app):
        """Also renews the proofs."""
        return self.leader.machine.run(f"dqlitefs transfer {self.directory} --to {app.status()['address']}")

    def expect(self, name=None, words=""):
        def agree():
            lists = [app.status()["conditions"] for app in self.all]
            assert all([c["name"] for c in found] == ([name] if name else []) for found in lists), lists
            assert all(words in c["message"] for found in lists for c in found), lists
            return True

        self.transfer(self.leader)
        wait(f"every machine reports {name}", agree)

    def suffers(self, fault, name, words, remedy):
        self.standby.machine.sh(fault)
        self.expect(name, words)
        if name == "standby-unfit":
            refused = self.transfer(self.standby)
            assert refused.code == 1 and words in refused.err, refused
        self.standby.machine.sh(remedy)
        self.expect()

    def wait_running(self, app):
        def runs():
            status = app.status()
            return [r["node"] for r in status["application"] if r["state"] == "running"] == [status["node"]]

        wait(f"the application runs on {app.machine}", runs)


@pytest.fixture
def trio(machines):
    trio = Trio(machines)
    yield trio
    trio.everywhere(f"systemctl stop {trio.leader.unit('dqlitefs-run')}")
    trio.everywhere(f"systemctl stop {trio.leader.unit()}")


@provokes("standby-unfit", "leader-unfit", "standby-differs", "unit-disabled")
def test_unit_needs_all_its_parts(trio):
    unit, run = f"/etc/systemd/system/{trio.name}.service", trio.leader.unit("dqlitefs-run")
    helper, reload = "/etc/systemd/system/helper.service", "systemctl daemon-reload"
    trio.everywhere(f"""cp /bin/true /srv/first; cp /bin/true /srv/health; touch /srv/env /srv/conf
        printf '[Service]\nExecStart=/bin/sleep 9999\n' >{helper}
        printf '[Unit]\nRequires=helper.service\nConditionPathExists=/srv/conf\n' >>{unit}
        printf '[Service]\nExecStartPre=/srv/first\nExecStartPre=-/optional\nEnvironmentFile=/srv/env\n' >>{unit}
        printf 'EnvironmentFile=-/optional\nEnvironment=NODE=%s\n' $(cat /etc/hostname) >>{unit}""")
    trio.leader.start_with_data()
    trio.set_up(f"--service {trio.name} --health '/srv/health now'")
    for path in ("/srv/first", "/srv/env", "/srv/conf", "/srv/health", f"/srv/{trio.name}.sh", helper, unit):
        trio.suffers(f"mv {path} /srv/away", "standby-unfit", path.split("/")[-1], f"mv /srv/away {path}; {reload}")
    trio.suffers("userdel app", "standby-unfit", "the user app", f"useradd --uid {USER} app")
    restart = f"mv {unit} /srv/away; {reload}; systemctl restart {run}"
    trio.suffers(restart, "standby-unfit", "has no unit", f"mv /srv/away {unit}; {reload}")
    trio.suffers(f"echo Nice=1 >>{unit}", "standby-differs", "settings", f"sed -i /Nice/d {unit}")
    trio.suffers(f"systemctl disable {run}", "unit-disabled", "dqlitefs-run", f"systemctl enable {run}")
    trio.leader.machine.sh(f"rm /srv/{trio.name}.sh")
    trio.expect("leader-unfit", "the script")
    assert trio.transfer(trio.standby).code == 0
    trio.wait_running(trio.standby)


def test_package_is_older_or_removed(trio):
    """Its unit and its script are conffiles, which a removal leaves."""
    files = f"/etc/systemd/system/{trio.name}.service /srv/{trio.name}.sh"
    trio.everywhere(f"mkdir -p /srv/p/DEBIAN; cp --parents {files} /srv/p; ls {files} >/srv/p/DEBIAN/conffiles")
    for n in (1, 2):
        trio.everywhere(f"cat >/srv/p/DEBIAN/control; dpkg-deb --build /srv/p /srv/{n}.deb", CONTROL.format(n))
    trio.everywhere("dpkg -i /srv/2.deb")
    plugin = CONTROL.format(1).replace("daemon", "daemon-backend") + "Depends: daemon (>= 1)\n"
    trio.everywhere("cd /srv; mkdir -p b/DEBIAN; cat >b/DEBIAN/control; dpkg-deb -b b; dpkg -i b.deb", plugin)
    trio.leader.start_with_data()
    trio.set_up(f"--service {trio.name}")
    trio.suffers("dpkg -i /srv/1.deb", "standby-differs", "daemon 1", "dpkg -i /srv/2.deb")
    trio.suffers("dpkg -r daemon-backend", "standby-differs", "+ daemon-backend", "dpkg -i /srv/b.deb")
    trio.suffers("dpkg --force-depends -r daemon", "standby-unfit", "daemon was removed", "dpkg -i /srv/2.deb")


@provokes("standby-failed")
def test_failed_start_is_remembered_until_the_application_has_run_there(trio):
    unit = f"/etc/systemd/system/{trio.name}.service"
    trio.everywhere(f"printf '[Service]\nExecStartPre=/bin/sh -c \"! test -e /srv/broken\"\n' >>{unit}")
    trio.leader.start_with_data()
    trio.set_up(f"--service {trio.name} --failover-after 1")
    trio.standby.machine.sh("touch /srv/broken")
    trio.transfer(trio.standby)
    wait("it is reported", lambda: [c["name"] for c in trio.third.status()["conditions"]] == ["standby-failed"])
    remedy = trio.third.status()["conditions"][0]["command"]
    trio.standby.machine.sh(f"rm /srv/broken; {remedy}")
    trio.expect()


def test_no_move_goes_to_a_pruned_standby(trio):
    create = f"docker create --name box --init --network inner -v {trio.directory}:/data {BOX}"
    both = f"docker network create inner; {create}"
    trio.everywhere(f"mkdir {trio.directory}; {both}")
    trio.leader.machine.sh(f"sqlite3 {trio.directory}/app.db 'CREATE TABLE t(x)'; docker start box")
    trio.set_up("--container box")
    trio.suffers("docker network prune -f", "standby-unfit", "network inner", "docker network create inner")
    signal = "systemctl kill --kill-who=main docker --signal"
    trio.suffers(f"{signal}=STOP", "standby-unfit", "hangs", f"{signal}=CONT")
    for app in (trio.standby, trio.third):
        app.machine.sh("docker system prune --force")
    for command in ("drill", "drain", "transfer"):
        refused = trio.leader.machine.run(f"dqlitefs {command} {trio.directory}")
        assert refused.code == 1 and "no container box" in refused.err, refused
    trio.third.machine.sh(both)
    trio.leader.machine.sh(f"dqlitefs drill {trio.directory}")
    trio.wait_running(trio.third)
    trio.leader.machine.sh(f"dqlitefs app stop {trio.directory}")
    assert trio.transfer(trio.standby).code == 0  # as an election might
    trio.leader.machine.sh(f"dqlitefs app start {trio.directory}")
    wait("it runs elsewhere", lambda: any(r["state"] == "running" for r in trio.leader.status()["application"]))


def test_project_needs_its_images_and_files(trio):
    service = {"image": "web", "init": True, "env_file": "web.env", "networks": ["outer"], "ports": ["8080:80"]}
    service["volumes"] = [f"{trio.directory}:/data", "./conf:/conf:ro"]
    project = {"services": {"web": service}, "networks": {"outer": {"external": True}}}
    tag, variables, network = f"docker tag {BOX} web", "echo A=1 >/srv/web/web.env", "docker network create outer"
    trio.everywhere("mkdir -p /srv/web/conf; cat >/srv/web/docker-compose.yml", json.dumps(project))
    trio.everywhere(f"mkdir {trio.directory}; {tag}; {variables}; {network}")
    trio.leader.machine.sh(f"sqlite3 {trio.directory}/app.db 'CREATE TABLE t(x)'; cd /srv/web; docker-compose up -d")
    trio.set_up("--compose /srv/web")
    trio.suffers("docker rmi web", "standby-unfit", "image web", tag)
    trio.suffers("tar -c /etc/hosts | docker import - web", "standby-differs", "web image", tag)
    trio.suffers("docker network prune -f", "standby-unfit", "network outer", network)
    edit = "sed -i s/{}:80/{}:80/ /srv/web/docker-compose.yml".format
    trio.suffers(edit("8080", "10.0.0.1:8080"), "standby-unfit", "published at 10.0.0.1", edit("10.0.0.1:8080", "8080"))
    trio.suffers("systemctl restart nftables", "standby-unfit", "firewall rules", "systemctl restart docker")
    rival = "systemd-run --unit rival busybox httpd -f -p 8080"
    trio.suffers(rival, "standby-port-taken", "TCP port 8080 by busybox", "systemctl stop rival")
    trio.suffers("rmdir /srv/web/conf", "standby-unfit", "/srv/web/conf", "mkdir /srv/web/conf")
    trio.suffers("rm /srv/web/web.env", "standby-unfit", "config' fails", variables)
    trio.suffers("echo A=2 >/srv/web/web.env", "standby-differs", "settings", variables)
    assert trio.transfer(trio.standby).code == 0
    trio.wait_running(trio.standby)
    trio.expect()
