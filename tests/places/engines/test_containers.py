"""The main job in default containers that have only CAP_SYS_ADMIN and /dev/fuse added."""

import scenario
from containers import APPLICATION_USER, Containers
from scenario import NODES, mountpoint, succeeded

CAP_DAC_READ_SEARCH = 2


def status_of_process_1(result):
    return dict(line.split(":\t", 1) for line in succeeded(result).splitlines())


def test_cluster_in_default_containers_loses_nothing(directory):
    """Each kill takes a whole container, daemon and guard, while the application has a WAL database open."""
    with Containers(directory) as containers:
        scenario.run(containers)

        daemon = status_of_process_1(containers.as_node(1, "cat /proc/1/status"))
        assert (daemon["Name"], daemon["Seccomp"]) == ("dqlitefs", "2")
        assert not int(daemon["CapEff"], 16) >> CAP_DAC_READ_SEARCH & 1
        application = status_of_process_1(containers.as_app(1, "cat /proc/1/status"))
        assert (int(application["Uid"].split()[0]), int(application["CapBnd"], 16)) == (APPLICATION_USER, 0)

        for node in NODES:
            succeeded(containers.as_node(node, f"dqlitefs status --check {mountpoint(node)}"))
        for user in (APPLICATION_USER, 0):
            for query in ("status --check", "wait"):
                succeeded(containers.as_app(1, f"dqlitefs {query} {mountpoint(1)}", f"--user={user}"))
            result = containers.as_app(1, f"dqlitefs transfer {mountpoint(1)}", f"--user={user}")
            assert result.code == 1 and "dqlitefs: " in result.err and "removed" not in result.err, result
