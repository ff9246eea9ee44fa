"""What the Helm chart renders, and what it refuses. test_chart.py runs it."""

import re

import kube
import pytest
from debian import TOP, output
from harness import PROGRAM, run

CHART = TOP / "packaging/chart"
NEEDED = ["app.image=localhost/app:1", "app.path=/data", "app.user=1000", "app.command={app}"]
ARCHIVE = "archive.enabled=true,archive.image=rclone"


def helm(*words, values=()):
    return run([kube.helm(), *words, CHART, *(f"--set={value}" for value in [*NEEDED, *values])], kube.PATIENCE)


def objects(text):
    import yaml  # only the soak tests need it

    return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(text) if found}


def render(*values):
    result = helm("template", "app", values=values)
    assert result.code == 0, result
    return objects(result.out)


def test_chart_has_this_version_and_uses_options_that_exist():
    version = output(PROGRAM, "--version").split()[1]
    assert re.findall(r"^(?:appV|v)ersion: (.*)", (CHART / "Chart.yaml").read_text(), re.M) == [version, version]
    used = set(re.findall(r"--[a-z-]+", (CHART / "templates/statefulset.yaml").read_text())) - {"--library-path"}
    known = re.findall(r"--[a-z-]+", output(PROGRAM, "help", "mount") + output(PROGRAM, "help", "run"))
    assert {"--secret", "--on-leader"} <= used <= set(known)


@pytest.mark.soak
def test_plain_manifest_has_the_nodes_of_the_chart():
    def essence(found):
        stateful = found["StatefulSet", "app"]["spec"]
        pod = stateful["template"]["spec"]
        (node,) = [container for container in pod["initContainers"] if container["name"] == "dqlitefs"]
        words = node["command"] + node.get("args", [])
        service = found["Service", "app-nodes"]["spec"]
        return {
            **{key: stateful[key] for key in stateful.keys() - {"selector", "template"}},
            **{key: pod[key] for key in pod if key.startswith(("share", "automount", "termination"))},
            **{key: node[key] for key in node.keys() - {"command", "args", "env", "volumeMounts", "imagePullPolicy"}},
            "options": [word for word in words if word.startswith("--") and word != "--mode=all"],
            "env": [variable for variable in node["env"] if variable["name"] != "APP_PATH"],
            "mounts": [mount for mount in node["volumeMounts"] if mount["name"] != "scripts"],
            "secret": [volume for volume in pod["volumes"] if "secret" in volume],
            "application": pod["containers"][0]["securityContext"],
            "service": {key: service[key] for key in service.keys() - {"selector"}},
            "budget": found["PodDisruptionBudget", "app"]["spec"]["maxUnavailable"],
        }

    assert essence(objects((TOP / "packaging/kubernetes.yaml").read_text())) == essence(render("mode=all"))


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["all", "single"])
def test_nodes_keep_their_mode_without_the_application(mode):
    """A restore disables the application, and the cluster refuses a node that asks for another mode."""
    pod = render(f"mode={mode}", "app.enabled=false")["StatefulSet", "app"]["spec"]["template"]["spec"]
    (node,) = [container for container in pod["initContainers"] if container["name"] == "dqlitefs"]
    assert [word for word in node["args"] if word.startswith(("--mode", "--follow"))] == [f"--mode={mode}"]


@pytest.mark.soak
def test_default_values_pass_lint():
    assert (result := run([kube.helm(), "lint", "--strict", CHART], kube.PATIENCE)).code == 0, result


@pytest.mark.soak
def test_exec_probe_drops_the_privileges_of_init():
    probes = ["app.livenessProbe.exec.command={check}", "app.startupProbe.tcpSocket.port=80", "app.args={a}"]
    found = render("mode=all", "app.init=true", "app.user=7", "app.group=8", *probes)
    app = found["StatefulSet", "app"]["spec"]["template"]["spec"]["containers"][0]
    assert app["livenessProbe"] == {"exec": {"command": ["/dqlitefs/dqlitefs-init", "7", "8", "check"]}}
    assert app["startupProbe"] == {"tcpSocket": {"port": 80}}


@pytest.mark.soak
def test_health_values_reach_run():
    def command(*values):
        return set(render(*values)["StatefulSet", "app"]["spec"]["template"]["spec"]["containers"][0]["command"])

    plain, check = command(), "app.health.command={check,a b}"
    assert not re.search("health|failover", str(plain)) and command("app.health=null") == plain
    assert command("app.failoverAfter=2") - plain == {"--failover-after=2"}
    assert command(check) - command(check, "app.failoverAfter=0") == {"--failover-after=3"}
    assert {'--health=["check","a b"]', "--health-start-period=0"} < command(check, "app.health.startPeriodSeconds=0")


@pytest.mark.soak
def test_optional_values_reach_their_objects():
    values = ["app.port=8080", "service.port=80", "app.user=1000680000", "app.group=0", "app.path=/data/"]
    values += ["podMonitor.enabled=true", "podMonitor.labels.release=monitor", "dqlitefs.existingSecret=mine"]
    values += ["antiAffinity=required", "nodeSelector.disk=ssd", "dqlitefs.options={--local=*.log}"]
    assert (result := helm("lint", "--strict", values=values)).code == 0, result
    found = render(*values)
    template = found["StatefulSet", "app"]["spec"]["template"]
    pod, monitor = template["spec"], found["PodMonitor", "app-dqlitefs"]
    node, application = pod["initContainers"][-1], pod["containers"][0]
    assert {"name": "DQLITEFS_OWNER", "value": "1000680000:0"} in node["env"] and node["args"][-1] == "--local=*.log"
    assert [application["securityContext"][key] for key in ("runAsUser", "runAsGroup")] == [1000680000, 0]
    assert application["volumeMounts"][0]["mountPath"] == "/data"
    assert found["Service", "app"]["spec"]["ports"] == [{"name": "app", "port": 80, "targetPort": 8080}]
    assert ("Secret", "app-dqlitefs") not in found and "'secretName': 'mine'" in str(pod["volumes"])
    assert pod["nodeSelector"] == {"disk": "ssd"}
    assert list(pod["affinity"]["podAntiAffinity"]) == ["requiredDuringSchedulingIgnoredDuringExecution"]
    assert monitor["metadata"]["labels"]["release"] == "monitor"
    assert monitor["spec"]["selector"]["matchLabels"] == template["metadata"]["labels"]
    assert monitor["spec"]["podMetricsEndpoints"][0]["port"] in [port["name"] for port in node["ports"]]


@pytest.mark.soak
@pytest.mark.parametrize(
    "value, message",
    [
        ("app.image=", "app.image is missing"),
        ("app.path=data", "an absolute path"),
        ("app.path=/", "an absolute path"),
        ("app.path=/dqlitefs/data", "choose another directory"),
        ("app.path=/data/app.db", "set it to the directory, /data"),
        ("app.user=null", "app.user is missing"),
        ("app.user=www-data", "/app/user"),
        ("app.user=0,mode=all", "choose another user"),
        ("app.command=null", "ENTRYPOINT and CMD"),
        ("app.port=7000", "which the node uses"),
        ("app.livenessProbe.tcpSocket.port=80", "pods that stand by"),
        ("app.health.path=/", "app.health.path needs it"),
        ("app.health.path=healthz", "/app/health/path"),
        ("app.health.path=/,app.health.command={check}", "remove one"),
        ("app.health.command={check},mode=all", "use app.livenessProbe"),
        ("app.init=true,app.command=null,mode=all", "app.init needs it"),
        ("app.init=true,app.securityContext.runAsNonRoot=true", "starts the container as root"),
        ("dqlitefs.options={--mode=all}", "which the chart decides"),
        ("app.imgae=x", "imgae"),
        ("service.type=NodePort", "app.port is missing"),
        ("mode=one", "'single', 'all'"),
        ("replicas=2", "/replicas"),
        ("storage.size=10GB", "/storage/size"),
        ("dqlitefs.options={--follow-writer=on}", "which the chart decides"),
        ("archive.keepDays=0", "/archive/keepDays"),
        ("archive.enabled=true", "archive.image is missing"),
        (f"{ARCHIVE},archive.destination=/backup", "would be lost"),
        ("archive.destination=store:bucket", "nothing would be archived"),
    ],
)
def test_bad_value_is_refused_with_its_cause(value, message):
    result = helm("template", "app", values=[value])
    assert result.code == 1 and message in result.err
