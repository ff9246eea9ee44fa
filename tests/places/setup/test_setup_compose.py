"""After `dqlitefs setup --compose`, a project runs on two machines as it ran before, and never on other data.

DQLITEFS_COMPOSE may name a further Compose program, which then replaces that of Debian 13 in a third round.
"""

import json
import os

import booted
import lan
import pytest
import systems
from sshd import allow_ssh
from supervision import wait

pytestmark = pytest.mark.soak

ROUNDS = ["trixie", "bookworm", *(["named"] if os.environ.get("DQLITEFS_COMPOSE") else [])]
BOX = {"image": "localhost/box", "init": True}
SERVER = {**BOX, "restart": "unless-stopped"}
JOB = {**BOX, "command": ["/usr/bin/busybox", "true"]}
AFTER_MIGRATION = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}


@pytest.fixture(scope="module", params=ROUNDS)
def machines(request, module_directory):
    directory = module_directory / f"{module_directory.name}-{request.param}"
    system = systems.Stock("trixie" if request.param == "named" else request.param)
    booted.install(directory / "program")
    system.layers.append(directory / "program")
    with lan.booted_machines(directory, system, 2) as machines:
        for m in machines:
            m.import_image("docker", BOX["image"], ["/usr/bin/busybox"], ["/usr/bin/busybox", "sleep", "9999"])
            if request.param == "named":
                program = m.copy(os.environ["DQLITEFS_COMPOSE"])
                for place in ("/usr/bin", "/usr/libexec/docker/cli-plugins"):
                    m.sh(f"ln -sf {program} {place}/docker-compose")
        yield machines


class Project:
    """Its files are in `home` on both machines, and its data is in `data` on the first."""

    def __init__(self, machines):
        self.machines = self.first, self.second = machines
        self.name = f"p{os.urandom(3).hex()}"
        self.home, self.data, self.instance = f"/srv/{self.name}", f"/srv/{self.name}/data", f"srv-{self.name}-data"
        self.bind = {"volumes": ["./data:/data"]}
        self.first.sh(f"mkdir -p {self.data}; sqlite3 {self.data}/app.db 'CREATE TABLE t(x)'")

    def write(self, name, only=None, **services):
        for m in [only] if only else self.machines:
            path = f"{self.home}/{name}"
            m.sh(f"mkdir -p '{os.path.dirname(path)}'; cat >'{path}'", json.dumps({"services": services}))

    def everywhere(self, script):
        for m in self.machines:
            m.sh(f"cd {self.home}; {script}")

    def compose(self, arguments, machine=None):
        (machine or self.first).sh(f"cd {self.home}; docker-compose {arguments}")

    def set_up(self, file="docker-compose.yml", options=""):
        return self.first.sh(f"cd {self.home}; dqlitefs setup data --compose '{file}' {options}")

    def try_join(self):
        invitation = self.first.sh(f"cat /etc/dqlitefs/setup/{self.instance}.invitation")
        return self.second.run("dqlitefs setup --join -", invitation)

    def join(self):
        result = self.try_join()
        assert result.code == 0 and "Warning" not in result.out, result

    def report(self, m):
        status = json.loads(m.sh(f"dqlitefs status {self.data} --json"))
        return next((node for node in status["application"] if node["node"] == status["node"]), {})

    def wait_state(self, m, state):
        wait(f"the application is {state} on {m}", lambda: self.report(m).get("state") == state)

    def move_to(self, m):
        address = json.loads(m.sh(f"dqlitefs status {self.data} --json"))["address"]
        wait(f"{m} leads", lambda: m.sh(f"dqlitefs transfer {self.data} --to {address}") or True)
        self.wait_state(m, "running")

    def restart(self):
        self.first.sh(f"dqlitefs app stop {self.data}; dqlitefs app start {self.data}")
        self.wait_state(self.first, "running")

    def journal(self, m):
        return m.sh(f"journalctl -o cat -u dqlitefs-run@{self.instance}")


@pytest.fixture
def project(machines):
    project = Project(machines)
    yield project
    for m in machines:
        print(m, project.journal(m), sep="\n")
        m.sh(f"systemctl stop dqlitefs-run@{project.instance}")
    for m in machines:
        m.sh(f"systemctl stop dqlitefs@{project.instance}; docker ps -aq | xargs -r docker rm -f")
        m.sh("docker network prune -f")


def running(m):
    """The environment and the mounts of each running container. Compose 1 adds an affinity when it replaces one."""
    containers = json.loads(m.sh("docker ps -q | xargs -r docker inspect") or "[]")
    return {
        c["Name"][1:]: (
            {line for line in c["Config"]["Env"] if not line.startswith("affinity:container=")},
            {each["Destination"]: each["Source"] for each in c["Mounts"]},
        )
        for c in containers
    }


def runs_alike_everywhere(project, file="docker-compose.yml"):
    """Returns what setup has printed."""
    before = running(project.first)
    printed = project.set_up(file)
    assert before and running(project.first) == before
    assert "nothing needed a change" in project.set_up(file)
    project.join()
    project.move_to(project.second)
    assert running(project.second) == before
    project.wait_state(project.first, "standby")
    assert not running(project.first)
    return printed


def test_override_file_reaches_every_machine(project):
    project.write("docker-compose.yml", app={**SERVER, "volumes": ["/data"]})
    project.write("docker-compose.override.yml", app={"volumes": ["${PWD}/data:/data"]})
    project.compose("up -d")
    assert "Warning" not in runs_alike_everywhere(project)


def test_name_directory_and_files_reach_every_machine(project):
    values = {"A": "${A}", "B": "it's $$5: \"é\" #" + " long" * 40, "C": "a\n\nb: c\n", "D": "", "E": "1", "F": "\t"}
    project.write("my files/a.yml", app={**SERVER, "environment": values})
    project.write("more/b.yml", app={"volumes": ["${DATA:-./other}:/data/"]})
    project.everywhere("printf 'A=real\nDATA=./data\n' >more/real.env; echo A=test >.env")
    project.compose("-p shop --project-directory . -f 'my files/a.yml' -f more/b.yml --env-file more/real.env up -d")
    assert "Warning" not in runs_alike_everywhere(project, "my files/a.yml")


def test_file_that_is_a_link_belongs_to_the_directory_of_the_link(project):
    project.write("checkout/real.yml", app={**SERVER, **project.bind})
    project.write("docker-compose.override.yml", app={"environment": {"DEBUG": "1"}})
    project.everywhere("ln -s checkout/real.yml docker-compose.yml")
    project.compose("-f docker-compose.yml up -d")
    assert "Warning" not in runs_alike_everywhere(project)


def test_just_the_services_that_ran_run_everywhere(project):
    reset = {**BOX, **project.bind, "command": ["/usr/bin/busybox", "sh", "-c", "echo once >>/data/resets"]}
    project.write(
        "docker-compose.yml",
        app={**SERVER, **project.bind},
        unused=SERVER,
        worker={**SERVER, "profiles": ["debug", "prod"]},
        debugger={**SERVER, "profiles": ["debug"]},
        reset={**reset, "profiles": ["tools"]},
    )
    project.compose("up reset")
    project.compose("up -d --scale worker=2 app worker debugger")
    project.compose("stop debugger")
    printed = runs_alike_everywhere(project)
    assert "the service unused does not run" in printed and "project-profile  prod" in printed
    assert project.second.sh(f"cat {project.data}/resets") == "once"


def test_project_starts_after_a_prune_and_follows_a_changed_file(project):
    app = {**SERVER, **project.bind, **AFTER_MIGRATION}
    migrate = {**BOX, **project.bind, "command": ["/usr/bin/busybox", "sh", "-c", "echo >>/data/migrations"]}
    project.write("docker-compose.yml", app=app, migrate=migrate, old=SERVER)
    project.compose("up -d")
    project.set_up()
    m = project.first
    before = m.sh("docker container prune -f >&2; docker ps -q")
    project.restart()
    assert m.sh("docker ps -q") == before and m.sh(f"wc -l <{project.data}/migrations") == "3"
    project.write("docker-compose.yml", app=app, migrate=migrate, new=SERVER)
    project.restart()
    after = running(m)
    assert [name[len(project.name) + 1 : -2] for name in sorted(after)] == ["app", "new"]
    m.sh(f"dqlitefs app stop {project.data}; docker system prune -f")
    project.restart()
    assert running(m) == after and project.report(m)["failures"] == 0
    m.sh(f"docker container prune -f; dqlitefs setup {project.data} --undo")
    assert running(m) == after


def test_project_starts_with_its_volumes_after_a_prune_of_its_network(project):
    app = {**SERVER, **AFTER_MIGRATION, "volumes": ["./data:/data", "/cache"]}
    project.write("docker-compose.yml", app=app, migrate=JOB, worker=SERVER)
    project.compose("up -d --scale worker=2")
    m, before = project.first, running(project.first)
    project.set_up(options="--leave app:/cache")
    assert f"{project.name}_default" in m.sh(f"dqlitefs app stop {project.data}; docker network prune -f")
    project.restart()
    assert running(m) == before and project.report(m)["failures"] == 0


def test_second_project_of_the_same_file_is_left_alone(project):
    project.write("docker-compose.yml", app={**SERVER, "volumes": ["${DATA:-./data}:/data"], "environment": ["A=$A"]})
    m = project.first
    m.sh(f"cd {project.home}; A=1 docker-compose up -d; DATA=./trial docker-compose -p staging up -d")
    assert "has another A than" in m.sh(f"A=1 dqlitefs setup {project.data} --compose {project.home}")
    m.sh(f"dqlitefs app stop {project.data}")
    assert [name[:7] for name in running(m)] == ["staging"]


def test_machine_whose_files_lead_to_other_data_neither_joins_nor_starts(project):
    """Another service still binds the mount."""
    override, m = "docker-compose.override.yml", project.second
    project.write("docker-compose.yml", app=SERVER, backup={**SERVER, **project.bind})
    project.write(override, only=project.first, app=project.bind)
    project.compose("up -d")
    project.set_up()
    result = project.try_join()
    assert result.code == 1 and f"needs {project.home}/{override}" in result.err, result
    project.write(override, only=m, app={"volumes": ["./other:/data"]})
    result = project.try_join()
    assert result.code == 1 and f"app does not bind {project.data} at /data" in result.err, result
    project.write(override, app=project.bind)
    project.join()
    project.write(override, only=m, app={"volumes": ["./other:/data"]})
    project.first.sh(f"dqlitefs app stop {project.data}; systemctl stop dqlitefs-run@{project.instance}")
    project.first.sh(f"dqlitefs transfer {project.data}; dqlitefs app start {project.data} --timeout 0")
    wait("the start is refused", lambda: project.report(m).get("failures"))
    assert "would run on other data" in project.journal(m)
    assert m.sh("docker ps -a --format {{.State}}").split() == ["created", "created"]
    project.write(override, app=project.bind)
    m.sh(project.journal(m).split('and run "')[-1].split('"')[0])
    project.move_to(m)


def test_supervisor_without_traits_finds_the_bind_in_the_override_file(project):
    """As after the setup of 0.5.0, or one by hand."""
    project.write("docker-compose.yml", app={**SERVER, **AFTER_MIGRATION, "volumes": ["/data"]}, migrate=JOB)
    project.write("docker-compose.override.yml", app=project.bind)
    project.compose("up -d")
    m, before = project.first, running(project.first)
    project.set_up()
    m.sh(f"sed -i -E '/^(project-|bind)/d' /etc/dqlitefs/run/{project.instance}.conf")
    m.sh(f"dqlitefs app stop {project.data}; systemctl restart dqlitefs-run@{project.instance}")
    for _ in ("all containers", "the migration"):
        m.sh("docker container prune -f")
        project.restart()
        assert running(m) == before


def test_exit_is_no_stop_of_an_operator_and_such_a_stop_lasts(project):
    script = "until busybox rm /data/exit 2>/dev/null; do busybox sleep 0.2; done"
    app = {**BOX, **project.bind, **AFTER_MIGRATION, "command": ["/usr/bin/busybox", "sh", "-c", script]}
    project.write("docker-compose.yml", app=app, migrate=JOB, debugger={**SERVER, "profiles": ["debug"]})
    project.compose("up --no-start debugger")
    project.compose("up -d")
    project.set_up()
    m = project.first
    m.sh(f"touch {project.data}/exit")
    wait("it has ended", lambda: project.report(m).get("last_failure"))
    assert project.report(m)["last_failure"] == "it exited with code 0"
    project.wait_state(m, "running")
    project.compose("stop")
    project.wait_state(m, "failed")
    for forgetting in (f"for i in $(seq 260); do docker tag {BOX['image']} other; done", "docker-compose rm -f app"):
        m.sh(f"cd {project.home}; {forgetting}; sleep 8")  # the supervisor looks every five seconds
        assert not running(m) and project.report(m)["last_failure"] == "an operator has stopped it"
    project.compose("up -d")
    project.wait_state(m, "running")
    m.sh("systemctl restart docker")
    wait("it runs again", lambda: running(m))


def test_app_sync_copies_what_a_container_binds(project):
    file = f"/etc/{project.name}.conf"
    project.write("docker-compose.yml", app={**SERVER, "volumes": ["./data:/data", f"{file}:/app.conf:ro"]})
    project.everywhere(f"echo old >{file}")
    project.compose("up -d")
    project.set_up()
    project.join()
    allow_ssh(project.machines)
    project.first.sh(f"echo new >{file}; dqlitefs app sync {project.data}")
    assert project.second.sh(f"cat {file}") == "new"
