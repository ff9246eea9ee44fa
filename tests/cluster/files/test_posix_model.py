"""The model of POSIX in tests/posix describes a local disk, can fail, and allows only what the manual states.

scripts/torture and scripts/simulate run it against dqlitefs.
"""

import re
import tempfile

import pytest

from harness import TOP, Cluster, run, until
from posix_checker import CHECK, check_cluster
from preloads import preloaded


@pytest.mark.soak
@pytest.mark.parametrize("parent", ["/dev/shm", "/var/tmp"])
def test_local_directory_needs_no_difference(parent):
    rounds = 200
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        result = run([CHECK, "--rounds", rounds, directory], 200)
    assert result.code == 0 and result.out.endswith(f"\n{rounds} passed, 0 failed\n"), result.out
    assert "rounds used" not in result.out


def test_two_winners_of_a_name_are_found(tmp_path, tmp_path_factory):
    lenient = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'lenient_names')}"]
    without = "copy,store,flock,stat,list,cat,chmod,link,linkat"
    result = run([*lenient, CHECK, "--seed", "1", "--rounds", "10", "--without", without, tmp_path], 200)
    assert result.code == 1 and re.search(r"^!.* unlink .* = ok$", result.out, re.M), result


@pytest.mark.soak
def test_cluster_without_faults_is_explained(cluster):
    """The calls are the same in every run, as the simulator's seeds are. Their timing is not."""
    check_cluster(cluster, 10, "--seed", "1")
    check_cluster(cluster, 6, "--seed", "101")


@pytest.mark.soak
@pytest.mark.limit(700)
def test_cluster_without_faults_is_explained_for_new_seeds(cluster):
    check_cluster(cluster, 500)


@pytest.mark.soak
@pytest.mark.limit(700)
@pytest.mark.parametrize("rounds, options", [(10, ["--seed", "61"]), (500, [])])
def test_cluster_whose_kernels_keep_busy_directories_is_explained(workspace, rounds, options):
    """By default a node keeps only a directory that has rested for longer than a round lasts."""
    check_cluster(Cluster(workspace, options=["--name-cache=0"]).start(), rounds, *options)


@pytest.mark.soak
@pytest.mark.limit(400)
@pytest.mark.parametrize(
    "kept, without, finding",
    [
        ("names", "list,cat,read,chmod", r"stat \S+ = ENOENT"),
        ("pages", "list,stat,unlink,rmdir,rename", r"(cat|read) "),
    ],
    ids=["name", "content"],
)
def test_cache_that_the_kernel_keeps_too_long_is_found(workspace, deaf_kernel, kept, without, finding):
    prefix = ["env", f"LD_PRELOAD={deaf_kernel}", f"DEAF_TO={kept}"]
    reads = "fresh" if kept == "pages" else "strict"  # strict reads bypass the page cache
    cluster = Cluster(workspace, options=["--name-cache=0", f"--reads={reads}"], prefixes=[prefix] * 3).start()
    command = [CHECK, "--dqlitefs", "--rounds", "10", "--without", f"copy,store,{without}"]
    command += [node.mnt for node in cluster.nodes]
    until("a round is not explained", lambda: re.search(rf"^!.* p\d+ +{finding}", run(command, 200).out, re.M), 380)


@pytest.mark.soak
@pytest.mark.limit(300)
def test_mounts_with_eventual_reads_are_found(workspace):
    cluster = Cluster(workspace, options=["--reads=eventual"]).start()
    command = [CHECK, "--dqlitefs", "--rounds", "10", *(node.mnt for node in cluster.nodes)]
    until("a round is not explained", lambda: "no order of the calls explains" in run(command, 200).out, 280)


def test_manual_lists_exactly_the_differences_of_the_model():
    allowed = re.findall(r'^\tX\(\w+, "(.*)"\)', (TOP / "tests/posix/differences.h").read_text(), re.M)
    assert allowed and allowed == re.findall(r"^### (.*)", (TOP / "docs/reference/differences.md").read_text(), re.M)
