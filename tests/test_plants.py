"""The simulator finds each fault that `--plant` puts into the product, and a seed repeats exactly."""

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parent / "cluster/support"))
pytest_plugins = ["soak_marker"]

SIMULATOR = Path(__file__).resolve().parents[1] / "build" / "tests" / "sim" / "dqlitefs-world"
LOG_SIMULATOR = SIMULATOR.parents[2] / "dqlitefs-sim"
FIRST_EVERYDAY_SEED = 2**32  # see sim/seeds.h
SEEDS = 1000  # at most: a run ends at its first finding
NAMED = ["ack-before-majority", "lost-journal", "apply-out-of-order", "reader-not-awaited", "veil-not-drawn"]
NAMED += ["tiebreaker-keeps-lead", "settings-not-in-snapshot", "refill-unnoticed", "touch-drops-pages"]
NAMED += ["dormant-reader-serves"]


def options(settings):
    return [f"--set={setting}" for setting in settings.split()]


BRIEF = options("nodes=3 gentle=0 seconds=5 others=0 databases=1")
SMALL = "nodes=3 gentle=0 sick=0 seconds=4 others=0"
OUTAGES = f"{SMALL} faults=0 pollers=1 outages=1"
ONE_DATABASE = f"{SMALL} single=0 databases=1 database-count=1 replace=0"
BYSTANDERS = f"{ONE_DATABASE} housekeeping=1 faults=0"
NO_CRASHES = "crashes=0 disk-crashes=0 blackouts=0 stops=0 freezes=0 full-disks=0 disk-errors=0"
# What provokes a plant, so that a few seeds find it whatever their histories are.
SETTINGS = {
    "ack-before-majority": options(f"{OUTAGES} single=1 strict=0"),
    "lost-journal": options(f"{ONE_DATABASE} {NO_CRASHES} modes=12 upset-odds=300"),  # TRUNCATE and PERSIST
    "refill-unnoticed": options(f"{BYSTANDERS} modes=1 drop-odds=10"),  # WAL
    "touch-drops-pages": options(f"{BYSTANDERS} modes=14 drop-odds=0 write-pause-ms=20"),  # rollback journals
    "reader-not-awaited": options(f"{ONE_DATABASE} modes=1 watchers=1 faults=0"),
    "dormant-reader-serves": options(f"{SMALL} single=0 faults=0 pollers=1 naps=1 feed-wal=1"),
    "writer-not-parked": options("nodes=3 gentle=1 sick=0 seconds=4 others=0 single=0 relay=1 faults=0"),
    "stale-node-serves": options(f"{OUTAGES} single=0"),
    "veil-not-drawn": options(f"{OUTAGES} single=1"),
    "watch-not-recalled": options("single=0 others=0 trees=1 faults=0"),
    "tiebreaker-keeps-lead": [*BRIEF, "--set=tiebreaker=1", "--set=gentle=1", "--set=transfers=1"],
    "tiebreaker-not-synced": [*BRIEF, "--set=tiebreaker=1"],
    "tiebreaker-drops-page": [*BRIEF, "--set=tiebreaker=1"],
    "settings-not-in-snapshot": [*BRIEF, "--set=settings=1"],
    "settings-replayed-aloud": [*BRIEF, "--set=settings=1"],
    "settings-not-announced": [*BRIEF, "--set=settings=1"],
}


def simulate(*words):
    result = subprocess.run([SIMULATOR, *map(str, words)], stdout=subprocess.PIPE, text=True, errors="replace")
    return result.returncode, result.stdout


PLANTS = [line.split()[0] for line in simulate("--plants")[1].splitlines()]


def pytest_generate_tests(metafunc):
    """Some other plants take hundreds of seeds. The marker is registered only after this file's import."""
    if "plant" in metafunc.fixturenames:
        others = [pytest.param(plant, marks=pytest.mark.soak) for plant in PLANTS if plant not in NAMED]
        metafunc.parametrize("plant", NAMED + others)


def test_plants_are_listed():
    assert len(PLANTS) >= 10 and set(NAMED) <= set(PLANTS)


def test_planted_fault_is_found_by_a_seed_that_passes_without_it(plant):
    settings = SETTINGS.get(plant, [])
    status, output = simulate("--plant", plant, "--seeds", SEEDS, *settings)
    assert status == 1, output
    print(output)
    status, output = simulate("--seed", re.search(r"^seed (\d+):", output, re.M)[1], *settings)
    assert status == 0, output


def assert_no_finding(seeds, cluster, work):
    status, output = simulate("--seeds", seeds, *options(f"{cluster} {work}"))
    assert status == 0, output


def test_veils_of_a_single_writer_with_strict_reads_harm_no_database():
    assert_no_finding(5, "single=1 nodes=3", "others=0 seconds=8 databases=1 pollers=1")


def test_handover_lets_the_commit_behind_a_barrier_pass():
    cluster = "barriers=1 nodes=3 single=0 faults=0 seconds=4"
    assert_no_finding(12, cluster, "others=0 databases=1 database-count=3 modes=48")  # no journal


def test_eviction_that_is_still_queued_explains_a_revocation():
    cluster = "nodes=1 single=0 gentle=0 sick=0 seconds=4 upset-odds=2000 eviction-ms=1000"
    no_restarts = "crashes=0 disk-crashes=0 disk-errors=0 blackouts=0 stops=0"
    assert_no_finding(12, f"{cluster} {no_restarts}", "others=0 databases=1 appends=1 residents=1")


def test_full_disk_of_the_leader_makes_no_other_node_stale():
    cluster = "nodes=3 seconds=5 sick=1 sickness=1 sick-leader=1"
    assert_no_finding(24, cluster, "others=0 turns=1")


def test_posix_calls_and_lock_files_outlast_changes_of_the_only_writer():
    assert_no_finding(12, "nodes=3 single=1 seconds=4", "others=0 posix=1 publish=1")


def test_commits_of_other_healthy_nodes_are_no_wait_for_a_sick_node():
    status, output = simulate("--seed", 861025644)
    assert status == 0, output


def test_first_rename_may_report_a_write_that_a_restart_has_lost():
    status, output = simulate("--seed", 1218886087)
    assert status == 0, output


def test_write_succeeds_if_a_removal_overtakes_its_commit():
    status, output = simulate("--seed", 1218883553)
    assert status == 0, output


def test_no_connection_reads_the_frames_of_a_commit_that_a_rename_has_overtaken():
    cluster = "nodes=3 single=0 tiebreaker=0 settings=0 gentle=0 sick=0 faults=0 seconds=5"
    work = "others=0 databases=1 database-count=3 modes=1 replace=1 reorders=1 lock-styles=1"
    status, output = simulate("--seed", 4294967337, *options(f"{cluster} {work}"))
    assert status == 0, output


def test_drop_after_an_ended_program_waits_for_no_write_that_waits_for_the_applier():
    status, output = simulate("--seed", 154)
    assert status == 0, output


def test_node_catches_up_while_it_cannot_veil_a_database():
    status, output = simulate("--seed", 4296100488)  # a pool's writer stands amid the wal-index header
    assert status == 0, output


def test_stale_node_may_refuse_a_writer():
    status, output = simulate("--seed", 30961693)  # its open runs beside a removal
    assert status == 0, output
    status, output = simulate("--seed", 1249324235, "--set", "single=0")  # it has read outdated data
    assert status == 0, output


@pytest.mark.parametrize("seed", [4294968262, 4294968622, 4294969287], ids=["crash", "handover", "readable"])
def test_fault_may_leave_the_beginning_of_a_copy_into_a_new_file(seed):
    status, output = simulate("--seed", seed)
    assert status == 0, output


def test_no_connection_rolls_back_a_commit_that_a_rename_has_overtaken():
    status, output = simulate("--seed", 4294971884)
    assert status == 0, output


def test_power_may_fail_while_a_removed_backing_file_is_written_again():
    status, output = simulate("--seed", 4294967436)
    assert status == 0, output


def test_restart_does_not_set_a_time_that_a_later_commit_has_replaced():
    status, output = simulate("--seed", 4294973778)
    assert status == 0, output


def test_setting_with_an_unknown_outcome_may_commit_after_the_faults():
    status, output = simulate("--seed", 4294967330)
    assert status == 0, output


def test_read_beside_a_waiting_truncation_may_go_on_with_zeros():
    status, output = simulate("--seed", 4294968400)
    assert status == 0, output


def test_refused_close_discards_other_content_that_was_to_replace_a_database():
    status, output = simulate("--seed", 9000000579)
    assert status == 0, output


def test_node_that_catches_up_counts_as_a_second_sick_one():
    status, output = simulate("--seed", 4294967953)
    assert status == 0, output


@pytest.mark.parametrize("seed", [32000667, 33000472])
def test_power_may_fail_while_a_log_stores_its_format_level(seed):
    result = subprocess.run([LOG_SIMULATOR, "--seed", str(seed)], capture_output=True, text=True)
    assert result.returncode == 0, result


@pytest.mark.parametrize("seed, nodes", [(6000000029, 3), (6000000568, 5)])
def test_checks_of_a_leader_get_the_writes_and_the_steady_disks_that_they_assume(seed, nodes):
    result = subprocess.run([LOG_SIMULATOR, "--seed", str(seed), "--nodes", str(nodes)], capture_output=True, text=True)
    assert result.returncode == 0, result


def test_cluster_is_not_healthy_before_each_node_has_heard_its_leader():
    result = subprocess.run([LOG_SIMULATOR, "--seed", "6847876417"], capture_output=True, text=True)
    assert result.returncode == 0, result


def test_new_address_is_listed_although_the_leader_has_found_it_among_its_peers():
    """A repair dials the listed address."""
    status, output = simulate("--seed", 8378408420, "--set", "single=0")
    assert status == 0, output


def test_simulated_rename_locks_the_ancestor_first_although_its_directory_has_just_moved():
    status, output = simulate("--seed", 5127693115)
    assert status == 0, output


def test_repair_leaves_alone_the_database_that_a_lost_one_has_replaced():
    status, output = simulate("--seed", 5127693420, "--set", "single=0")
    assert status == 0, output


def test_reader_leaves_its_journal_to_a_database_that_is_being_copied():
    status, output = simulate("--seed", 5300000322)
    assert status == 0, output


@pytest.mark.parametrize("seed", [4294976829, 4332432830, 7254465491, 8800000255])
def test_seed_that_once_had_a_finding_passes(seed):
    status, output = simulate("--seed", seed)
    assert status == 0, output


def test_exclusive_open_that_an_eviction_overtakes_may_fail_and_create_its_file():
    cluster = "nodes=1 single=0 gentle=0 sick=0 seconds=4 upset-odds=2000 create-pause-ms=200"
    no_restarts = "crashes=0 disk-crashes=0 disk-errors=0 blackouts=0 stops=0"
    settings = [f"--set={each}" for each in f"{cluster} {no_restarts} others=0 posix=1 files=1 databases=1".split()]
    status, output = simulate("--first", 1 << 32, "--seeds", 24, "--counts", *settings)
    assert status == 0 and "an eviction overtook an exclusive open" in output, output


def test_commit_succeeds_although_the_order_of_its_writes_varies_between_frames():
    status, output = simulate("--seed", 5400000423, "--counts")
    assert status == 0 and "writes to a -wal that were reordered" in output, output


def test_higher_seeds_have_a_tiebreaker_and_settings():
    status, output = simulate("--first", 10_000_000, "--seeds", 20, "--counts", *BRIEF)
    assert status == 0, output
    assert "tiebreaker: runs" in output and "settings: changes acknowledged" in output
    # Whether a drawn tiebreaker wins an election depends on the order of all threads, so transfers make it lead.
    status, output = simulate("--first", 10_000_000, "--seeds", 5, "--counts", *SETTINGS["tiebreaker-keeps-lead"])
    assert status == 0 and "tiebreaker: terms led" in output, output


def test_no_commit_passes_a_reader_in_a_transfer():
    pools = ["--set=single=0", "--set=strict=1", "--set=pools=1", "--set=gentle=1", "--set=transfers=1"]
    brief = ["--set=nodes=3", "--set=seconds=5", "--set=others=0", "--set=databases=1", "--set=faults=0"]
    status, output = simulate("--first", 7_000_000_070, "--seeds", 10, "--counts", *pools, *brief)
    assert status == 0 and "under a shared lock" not in output, output


def test_highest_seeds_have_bystanders_that_meet_writes():
    status, output = simulate("--first", 20_000_000, "--seeds", 12, "--counts", "--set=seconds=5")
    assert status == 0, output
    assert "attributes that a bystander has changed" in output and "a reader may have refilled" in output


def counts_of(*words):
    status, output = simulate("--first", FIRST_EVERYDAY_SEED, "--counts", *words)
    assert status == 0, output
    return Counter({what: int(count) for count, what in re.findall(r"^ *(\d+)  (.*)", output, re.M)})


def test_everyday_seeds_have_the_modes_that_users_run():
    counts = counts_of("--seeds", 40, "--set=seconds=1", "--set=others=0")
    assert counts["modes: the defaults"] >= 24 and counts["modes: --mode=single"] >= 8


def test_everyday_seeds_have_no_finding():
    status, output = simulate("--first", FIRST_EVERYDAY_SEED, "--seeds", 40)
    assert status == 0, output


def test_everyday_seeds_remove_backing_files_and_rename_open_databases():
    """Only a cluster that is whole can spare a file, so most faults stay away."""
    faults = "crashes disk-crashes disk-errors blackouts stops full-disks splits wipes sick".split()
    counts = counts_of("--seeds", 80, "--set=replace=1", *BRIEF, *(f"--set={fault}=0" for fault in faults))
    assert counts["disk: backing files removed"] and counts["renamed databases checked"]
    assert counts["renames of a database that SQLite had open"]


def test_everyday_seeds_flip_bits_beside_commits_and_in_side_files():
    counts = counts_of("--seeds", 20, "--set=busy-flips=1", "--set=faults=0", *BRIEF)
    assert counts["disk: bits flipped beside commits"] and counts["disk: bits flipped in side files"]


def test_seed_repeats_its_trace():
    first, again, other = (simulate("--seed", seed, "--trace") for seed in (1, 1, 2))
    assert first[0] == 0 and first == again and first != other
