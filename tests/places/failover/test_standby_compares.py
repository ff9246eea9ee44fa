"""Between drills, a standby compares itself with the ports, paths and configuration of the leader's instance."""

import json

import pytest
from conditions import provokes
from proofs import ask, renew_proofs, uses
from small_app import App, joined, machines_for_setup, stop_all, wait
from small_packages import provide_packages

LISTENER = """import socket, sys, time
held = []
for word in sys.argv[1:]:
    protocol, address, port = word.split(",")
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    held.append(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind))
    held[-1].bind((address, int(port)))
    if protocol == "tcp":
        held[-1].listen()
time.sleep(9999)
"""
LISTEN = "/usr/bin/python3 /srv/listener.py"


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        for machine in machines:
            machine.write("/srv/listener.py", LISTENER)
        yield machines


class Cluster:
    def __init__(self, machines):
        self.machines = machines
        self.leader = App(machines[0])
        self.name, self.directory = self.leader.name, self.leader.directory
        self.first, self.second = machines[:2]

    def everywhere(self, script):
        for machine in self.machines:
            machine.sh(script)

    def set_up(self, settings="", options=""):
        for machine in self.machines:
            folder = f"/etc/systemd/system/{self.name}.service.d"
            machine.sh(f"mkdir {folder}; cat >{folder}/test.conf", f"[Service]\n{settings}\n")
        self.leader.start_with_data().set_up(f"--listen 10.0.0.1 {options}")
        self.standbys = [joined(machine, self.leader)[0] for machine in self.machines[1:]]

    def renew(self):
        renew_proofs(self.first, self.directory)

    def uses(self, app):
        status = app.status()
        return uses(status, status["node"])

    def expect(self, name=None, words="", of_all=False):
        """Waits until the comparison finds just that condition: of the second machine, or of all standbys."""
        machines = self.machines[1:] if of_all else [self.second]

        def agrees():
            self.renew()
            assert all("configuration" in self.uses(app) for app in (self.leader, *self.standbys))
            for app in (self.leader, *self.standbys):
                found = [c for c in app.status()["conditions"] if c["name"].startswith(("standby", "config"))]
                seen = sorted((c["name"], c["address"].split(":")[0]) for c in found)
                assert seen == [(name, machine.address) for machine in machines if name], found
                assert all(words in c["message"] for c in found), found
            return True

        wait(f"the only condition is {name}", agrees)

    def suffers(self, fault, name, words, remedy):
        self.second.sh(fault)
        self.expect(name, words)
        self.second.sh(remedy)
        self.expect()


@pytest.fixture
def cluster(machines):
    yield Cluster(machines)
    stop_all(machines)


@provokes("standby-port-taken")
def test_port_of_the_application_is_taken(cluster):
    socket = f"/etc/systemd/system/{cluster.name}.socket"
    ports = "tcp,0.0.0.0,80 udp,::,53 tcp,127.0.0.1,81 tcp,0.0.0.0,0 udp,0.0.0.0,0"
    cluster.everywhere(f"""printf '[Socket]\nListenStream=82\n[Install]\nWantedBy=sockets.target\n' >{socket}
        systemctl enable {cluster.name}.socket""")
    cluster.first.sh(f"systemctl start {cluster.name}.socket")
    cluster.set_up(f"AmbientCapabilities=CAP_NET_BIND_SERVICE\nExecStartPost=/bin/sh -c '{LISTEN} {ports} &'")
    expected = [["tcp", "0.0.0.0", 80], ["tcp", "127.0.0.1", 81], ["tcp", "::", 82], ["udp", "::", 53]]
    wait("only the fixed ports are listed", lambda: sorted(cluster.uses(cluster.leader).get("ports", [])) == expected)

    def take(words):
        return f"systemd-run --unit rival {LISTEN} {words}"

    for words, named in (("tcp,10.0.0.2,80", "TCP port 80"), ("udp,0.0.0.0,53", "UDP port 53"), ("tcp,::,82", "82")):
        cluster.suffers(take(words), "standby-port-taken", f"{named} by python3", "systemctl stop rival")
    cluster.second.sh(take("udp,0.0.0.0,80 tcp,10.0.0.2,81 tcp,0.0.0.0,83"))
    wait("it listens", lambda: cluster.second.sh("ss -Hltn sport = :83"))
    cluster.expect()
    cluster.second.sh("systemctl stop rival")


@provokes("standby-lacks-path")
def test_path_of_the_unit_is_missing(cluster):
    cluster.everywhere("mkdir -p /srv/writable /srv/logs")
    cluster.set_up("""ReadWritePaths=/srv/writable -/srv/optional /var/log/made
LogsDirectory=made
StandardOutput=append:/srv/logs/out
[Unit]
AssertFileNotEmpty=/srv/listener.py""")
    cluster.expect()
    for path in ("/srv/writable", "/srv/logs", "/srv/listener.py"):
        cluster.suffers(f"mv {path} /srv/away", "standby-lacks-path", f"({path})", f"mv /srv/away {path}")


@provokes("configuration-differs")
def test_configuration_differs(cluster):
    folder = f"/etc/{cluster.name}"
    cluster.everywhere(f"""mkdir {folder}; echo password=swordfish | tee /etc/given.conf /etc/variables >{folder}/main
        echo "name $(cat /etc/hostname) at $(ip -4 -o address show host0 | grep -o '10[^/]*')" >{folder}/node
        head -c 9 /dev/urandom | tee {folder}/main~ >{folder}/own""")
    command = f"/bin/sh /srv/{cluster.name}.sh --config=/etc/given.conf"
    cluster.set_up(f"EnvironmentFile=-/etc/variables\nExecStart=\nExecStart={command}", f"--leave {folder}/own")
    cluster.expect()
    for path in (f"{folder}/main", "/etc/given.conf", "/etc/variables"):
        cluster.first.sh(f"cp {path} /srv/kept; echo password=marlin >{path}")
        cluster.expect("configuration-differs", f"({path})", of_all=True)
        assert "marlin" not in json.dumps(cluster.leader.status())
        cluster.first.sh(f"cp /srv/kept {path}")
        cluster.expect()
    cluster.suffers(f"touch {folder}/new", "configuration-differs", f"({folder}/new)", f"rm {folder}/new")
    cluster.suffers(f"mv {folder}/main /srv", "configuration-differs", f"({folder}/main)", f"mv /srv/main {folder}")
    cluster.everywhere(f"cd {folder}; for n in $(seq 1000 1400); do echo $n >z$n; done")
    cluster.expect()
    cluster.suffers(f"echo >>{folder}/z1399", "configuration-differs", "further files", f"echo 1399 >{folder}/z1399")
    cluster.first.sh("echo NODE=1 >/etc/variables")
    cluster.expect("configuration-differs", "further files", of_all=True)
    cluster.leader.must("--leave /etc/variables")
    for standby in cluster.standbys:
        joined = standby.join(cluster.leader)
        assert joined.code == 0
    assert "differs from the leader's" not in joined.out + joined.err
    cluster.expect()
    assert len({facts["options"]["digest"] for facts in cluster.leader.status()["facts"].values()}) == 1


def test_many_equal_files_may_name_the_members(cluster):
    folder = f"/etc/{cluster.name}"
    cluster.everywhere(f"""mkdir {folder}; cd {folder}; for n in $(seq 1000 1300); do echo $n >n$n; done
        echo 10.0.0.1 >first; echo 10.0.0.1 10.0.0.2 10.0.0.3 >peers""")
    cluster.set_up()
    cluster.suffers(f"touch {folder}/z", "configuration-differs", "further files", f"rm {folder}/z")
    cluster.everywhere(f"cd {folder}; for name in peers n10*; do cat /etc/hostname >$name; done")
    cluster.suffers(f"touch {folder}/z", "configuration-differs", "further files", f"rm {folder}/z")


def test_standby_loads_a_copied_unit(cluster):
    cluster.set_up()
    cluster.everywhere(f"echo Environment=PORT=9090 >>/etc/systemd/system/{cluster.name}.service.d/test.conf")

    def loaded(machine):
        return machine.sh(f"systemctl show -P Environment {cluster.name}")

    wait("the standby has loaded it", lambda: cluster.renew() or loaded(cluster.second) == "PORT=9090")
    assert not loaded(cluster.first), "the leader's reload is the operator's"
    cluster.expect()


def test_package_whose_script_has_failed_on_a_standby_gets_a_remedy_that_works(cluster):
    name, install = cluster.name, f"dpkg -i /srv/{cluster.name}_1.deb"
    provide_packages(cluster.leader, cluster.machines)
    cluster.set_up()
    script = f"#!/bin/sh\ndate >{cluster.directory}/configured\n"
    cluster.second.sh(f"cd /srv; install /dev/stdin {name}/DEBIAN/postinst", script)
    cluster.second.sh(f"cd /srv; sed -i 's/Version: 2/Version: 1/' {name}/DEBIAN/control")
    cluster.second.sh(f"cd /srv; dpkg-deb --build {name} {name}_1.deb; ! {install}")
    cluster.expect("standby-differs", f"the package {name} is half-configured")
    (remedy,) = [c["remedy"] for c in cluster.leader.status()["conditions"] if c["name"] == "standby-differs"]
    cluster.second.sh(remedy.split("'")[1])
    assert cluster.second.sh(f"dpkg-query -W -f '${{db:Status-Status}}' {name}") == "installed"
    cluster.expect()
    cluster.first.sh(f"dqlitefs transfer {cluster.directory} --to 10.0.0.1")
    cluster.second.run(install.replace("_1", "_2"))
    cluster.expect("standby-differs", "another version")
    assert f"dqlitefs app exec {cluster.directory} --" in cluster.first.run(f"dqlitefs status {cluster.directory}").out


@pytest.mark.parametrize("missing", ["unit", "program"])
def test_what_a_standby_lacks_is_installed_through_app_exec(cluster, missing):
    unit, program = f"/etc/systemd/system/{cluster.name}.service", f"/srv/{cluster.name}-check"
    cluster.everywhere(f"install /usr/bin/true {program}")
    cluster.set_up(f"ExecStartPre={program}")
    path = unit if missing == "unit" else program
    cluster.second.sh(f"mv {path} /srv/away; systemctl daemon-reload")
    advice = "install it through 'dqlitefs app exec'"
    wait("status gives the remedy", lambda: cluster.renew() or advice in str(cluster.leader.status()["conditions"]))
    cluster.second.sh(f"dqlitefs app exec {cluster.directory} -- sh -c 'mv /srv/away {path}; systemctl daemon-reload'")
    wait("it runs there", cluster.standbys[0].pid)


def test_key_that_a_package_has_generated_differs(cluster):
    name = cluster.name
    control = f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n"
    cluster.set_up()
    cluster.everywhere(f"""mkdir -p /srv/package/DEBIAN /srv/package/etc/{name}; cd /srv/package
        echo '{control}' >DEBIAN/control; cp --parents /etc/systemd/system/{name}.service .
        dpkg-deb -Znone --build . ../package.deb; dpkg --force-bad-path --install ../package.deb
        head -c 32 /dev/urandom | base64 >/etc/{name}/signing.key""")
    cluster.expect("configuration-differs", f"(/etc/{name}/signing.key)", of_all=True)


def test_added_unit_replaces_the_earlier_observation(cluster):
    proxy = App(cluster.first)
    for machine in cluster.machines:
        App(machine, like=proxy)
    cluster.everywhere(f"echo sleep 9999 >/srv/{proxy.name}.sh; mkdir /etc/{proxy.name}; touch /etc/{proxy.name}/main")
    cluster.set_up()
    cluster.expect()
    before = set(cluster.leader.status()["facts"][node := cluster.leader.status()["node"]])
    cluster.leader.must(f"--service {proxy.name}")

    def topics_with_a_new_one():
        topics = {topic for topic in cluster.leader.status()["facts"][node] if topic.startswith("uses-")}
        return topics - before and topics

    assert len(wait("both units are observed", topics_with_a_new_one)) == 1
    for standby in cluster.standbys:
        assert standby.join(cluster.leader).code == 0
    cluster.expect()


def test_reverted_unit_is_held_again(cluster):
    cluster.set_up()
    supervisor = cluster.standbys[0].unit("dqlitefs-run")
    cluster.second.sh(f"systemctl kill --signal=STOP {supervisor}")  # or a proof may hold the unit before it has run
    cluster.second.sh(f"rm /etc/systemd/system/{cluster.name}.service.d/zz-*; systemctl daemon-reload")
    cluster.second.sh(f"echo 'sleep 9999' >/srv/{cluster.name}.sh; systemctl restart {cluster.name}")
    assert cluster.standbys[0].pid()
    cluster.second.sh(f"systemctl kill --signal=CONT {supervisor}")
    cluster.renew()
    wait("the second instance has ended", lambda: not cluster.standbys[0].pid())
    cluster.second.sh(f"systemctl restart {cluster.name}")
    assert not cluster.standbys[0].pid()


def test_covered_directory_is_reported_and_gets_no_application(cluster):
    cluster.set_up()
    address = cluster.standbys[0].status()["address"]
    cluster.second.sh(f"mount -t tmpfs other {cluster.directory}")
    refused = cluster.first.run(f"dqlitefs transfer {cluster.directory} --to {address}")
    assert refused.code == 1 and f"mounted over {cluster.directory}" in refused.err, refused
    assert "standby-unfit" in [c["name"] for c in cluster.leader.status()["conditions"]]
    cluster.second.unmount(cluster.directory)
    cluster.expect()


@pytest.mark.soak
def test_elected_standby_with_a_newly_covered_directory_hands_over(cluster):
    cluster.set_up()
    covered, other = cluster.standbys
    address = covered.status()["address"]
    cluster.expect()
    starts = len(other.starts())
    cluster.second.sh(f"mount -t tmpfs other {cluster.directory}")
    ask(cluster.first, cluster.directory, command="transfer", to=address, proved=True)  # no proof precedes an election
    wait("it runs elsewhere", lambda: len(other.starts()) > starts and (other.pid() or cluster.leader.pid()))
    assert not covered.pid()
    cluster.second.unmount(cluster.directory)
