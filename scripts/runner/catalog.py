"""Which suites there are, and how long each one runs in each tier."""

import argparse
import math
import os
import random
import re
from pathlib import Path
from typing import Iterator, NamedTuple, Sequence

from . import builds, quick
from .results import count_fuzzer, count_pytest, count_status, count_summary, count_tap
from .suite import OUT, TOP, Suite

PYTHON = ["/usr/bin/python3", "-B"]
PYTEST = [*PYTHON, "scripts/runner/pytest_main.py", "-v", "-rs", "-p", "no:cacheprovider", "--color=no"]

SEED = "SEED"  # in a command or a variable of the soak: stands for the suite's first seed
SOAK_LIMIT = 600  # seconds for a suite of the soak. Size one for half of that.
CORE = 3  # the -j places of one core. In the soak, a suite that never waits occupies as many.
MACHINES = 2  # the places of a set of machines in the soak. They mostly wait, so three sets share two cores.

# The minutes of each kind in a soak. Builds, and another budget, change all of them in proportion.
SOAK_SHARES = dict(alone=4, delays=4, sim=23, unit=4, fuzz=4, torture=4, tools=3, sweep=7, compat=5)
SOAK_SHARES |= dict(cluster=25, address=29, threads=5, places=33)
# How many times its usual guess a pytest suite takes in the soak. The ledger has the real time after its first run.
SOAK_SLOWER = dict(cluster=6, address=3, threads=4, places=6)

CLUSTER_FILES = sorted(TOP.glob("tests/cluster/**/test_*.py"))
SUBJECTS = sorted({source.parent.name for source in TOP.glob("tests/cluster/*/test_*.py")})

# The options of scripts/test that choose a path for every node, and the variables that tell the harness.
SWITCHES = {
    "fuse_uring": "DQLITEFS_FUSE_URING",
    "passthrough": "DQLITEFS_PASSTHROUGH",
    "io_uring": "DQLITEFS_IO_URING",
}

# Seconds that a file of cluster tests takes, more or less, where that is far from what its size says. A file that takes
# longer than SHARE is split into several suites. Each share makes the fixtures for itself.
SECONDS = {
    "test_any_name": 50,
    "test_applications": 20,
    "test_attach": 70,
    "test_bad_input": 25,
    "test_catch_up": 60,
    "test_copy_on_write": 25,
    "test_create_elsewhere": 20,
    "test_crowd": 15,
    "test_durable_points": 30,
    "test_engines": 35,
    "test_failover": 20,
    "test_flock_faults": 50,
    "test_footguns": 50,
    "test_former_data": 80,
    "test_former_landing": 25,
    "test_former_mount": 20,
    "test_forwarding": 40,
    "test_full_disk": 90,
    "test_large_transactions": 25,
    "test_locking_styles": 30,
    "test_many_databases": 50,
    "test_members": 90,
    "test_migration_after_kill": 40,
    "test_moves": 60,
    "test_names_across_transfer": 35,
    "test_no_majority_at_start": 60,
    "test_open_during_transfer": 70,
    "test_posix_model": 20,
    "test_power_loss": 20,
    "test_power_loss_follower": 20,
    "test_previous_release": 30,
    "test_quorum": 90,
    "test_races": 40,
    "test_reads_that_end": 30,
    "test_recover": 45,
    "test_replaced_databases": 10,
    "test_sick_nodes": 50,
    "test_stalls": 30,
    "test_streamed_transactions": 50,
    "test_strict_reads": 60,
    "test_strict_waits": 35,
    "test_tls": 70,
    "test_tls_expiry": 25,
    "test_torture": 25,
    "test_tour": 270,
    "test_unchanged": 45,
    "test_upgrade_under_load": 60,
    "test_verify": 35,
    "test_without_fsync": 70,
    "test_without_journal": 80,
}
SHARE = 90

# The files of cluster tests that run an earlier release without --soak.
NEED_FORMER = (
    "test_cluster_file_locks",
    "test_former_landing",
    "test_migration_after_kill",
    "test_open_during_transfer",
    "test_previous_release",
    "test_tiebreaker",
    "test_upgrade",
    "test_upgrade_under_load",
)

# The cluster tests that run under ThreadSanitizer. Many others measure memory, count threads or preload a library.
THREAD_TESTS = """
    archive attach catch_up cluster events failover files follow members ordinary_files refused_writes
    streamed_transactions without_journal
""".split()

# Files of cluster tests that hardly wait in the soak, with the cores that each occupies there.
CORES_IN_SOAK = {
    "test_copies_targets": 1,
    "test_durable_points": 2,
    "test_open_during_transfer": 2,
    "test_power_loss": 1,
}

# The subjects that the soak also runs without passthrough and io_uring: half of the files.
FALLBACK_SUBJECTS = ("sqlite", "files", "locks", "failures")

# Files of tests/places that need a long preparation, each with the module whose build() caches it.
PLACES_BUILD = {
    "test_kernels": "arm64",
    "test_mailman": "test_mailman",
    "test_old_glibc": "release_files",
    "test_release_files": "release_files",
    "test_setup_upgrade": "old_package",
    "test_setup_upgrade_cuts": "old_package",
    "test_upgrade_by_hand": "old_package",
}
PLACES_ON_TWO_CORES = ("test_kernels", "test_mailman", "test_selinux")

# Parts of the names of the cases in tests/compat/cases.py whose results depend on locks.
LOCK_CASES = ("busy", "checkpoint[PASSIVE", "checkpoint[TRUNCATE", "exclusive_locking", "snapshots", "wal_last_close")
COMPAT_PLACES: dict[str, list[str]] = {"compat": ["--cluster"], "compat-single": ["--single"]}
COMPAT_SEQUENCES = 10  # random ones, in each suite of the soak


class Simulator(NamedTuple):
    command: list[str]
    seeds: tuple[int, int, int]  # from 1 on: those of the quick tier, further ones, and those of the sanitized build
    high_seeds: int  # from FIRST_HIGH_SEED on, also in the quick tier
    soak_suites: int  # of the release build. The sanitized build has one.
    soak_seeds: tuple[int, int]  # for one suite of each build: about two minutes of processor time
    seed_seconds: float = 1  # for one seed of the release build


FIRST_HIGH_SEED = 10_000_000  # lower seeds draw no tiebreaker and no settings: see tests/sim/seeds.h
WORLD = "tests/sim/dqlitefs-world"
PLACEMENT = "tests/sim/dqlitefs-placement"
SIMULATORS = {
    "log": Simulator(["dqlitefs-sim"], (4, 8, 1), 6, 2, (350, 40)),
    "replica": Simulator([WORLD], (16, 64, 2), 8, 10, (170, 30)),
    "single": Simulator([WORLD, "--set", "single=1"], (4, 6, 1), 4, 4, (120, 20)),
    "placement": Simulator([PLACEMENT], (4000, 40_000, 300), 1000, 4, (250_000, 5000), 0.0005),
}

# Inputs without --soak: about a second for each fuzzer.
FUZZ_RUNS = {
    "archive": 2000,
    "backup": 2000,
    "backup_names": 2000,
    "capture": 5000,
    "config": 2500,
    "control": 1000,
    "feed": 2500,
    "handshake": 300,
    "http": 1000,
    "listing": 5000,
    "node_files": 5000,
    "page_server": 500,
    "pax": 2000,
    "replica_files": 1000,
    "transfer": 100,
}
FUZZ_RUNS_OTHERWISE = 10000
FUZZ_SOAK_SECONDS = 30
FUZZERS_THAT_MOUNT = ("control", "http", "page_server")

# The default quarantine of 256 MiB doubles the time of the tests that allocate much.
SANITIZERS = {"ASAN_OPTIONS": "quarantine_size_mb=32", "UBSAN_OPTIONS": "print_stacktrace=1"}

# Huge pages and longer free lists, for compilers, linters and simulators. Nodes run without, as they do for users.
FAST_MALLOC = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216:glibc.malloc.tcache_count=1000"}


def guess_of(sources: list[Path]) -> float:
    """The seconds that these files of cluster tests take beside other suites."""
    return sum(SECONDS.get(source.stem, min(SHARE, source.stat().st_size / 300)) for source in sources)


def shares(count: int) -> Iterator[tuple[int, str]]:
    return ((number, f"--share={number}/{count}") for number in range(1, count + 1))


class Catalog:
    """Has one method for each kind of suite."""

    def __init__(self, options: argparse.Namespace) -> None:
        """Raises quick.StaleEntry, as suites() does."""
        self.options = options
        self.soak: bool = options.soak
        self.limit = SOAK_LIMIT if self.soak else 900
        self.core = CORE if self.soak else 1
        self.listed = quick.read(SIMULATORS) if options.rest else quick.QuickList([], [], {})
        self.env = {"DQLITEFS_SOAK": "1"} if self.soak else {}
        self.steps: dict[str, Suite] = {}
        self.instrumented = builds.COVERAGE if options.coverage else builds.SANITIZED

    def suites(self, kinds: list[str]) -> list[Suite]:
        """With the steps that they need."""
        suites = []
        for kind in kinds:
            for suite in getattr(self, kind)():
                suite.kind = kind
                suite.guess *= SOAK_SLOWER.get(kind, 1) if self.soak else 1
                suites.append(suite)
        return [*self.steps.values(), *suites]

    def step(self, name: str, command: list[str], guess: int, **env: str) -> Suite:
        step = Suite(name, command, count_status, 1800, guess, env=env | FAST_MALLOC, slots=self.core)
        return self.steps.setdefault(name, step)

    def build(self, build: builds.Build) -> Suite:
        return self.step(f"build/{build.name}", ["scripts/instrument", build.name], 100)

    def former(self) -> Suite:
        return self.step("former", [*PYTHON, "tests/cluster/support/former.py"], 100)

    def preparation(self, call: str) -> Suite:
        """A step that evaluates MODULE.CALL, for a module of the tests that caches what it downloads or builds."""
        module, path = call.partition(".")[0], "tests/cluster/support"
        command = [*PYTHON, "-c", f"import {module}; {call}"]
        if not (TOP / path / f"{module}.py").exists():  # a module of tests/places could hide one that it imports
            path = f"tests/places:tests/places/software:{path}"
        return self.step("build/" + "-".join(re.findall(r"\w+", call)), command, 300, PYTHONPATH=path)

    def slots_of(self, source: Path) -> int:
        """The -j places that a file of tests/cluster or tests/places occupies."""
        if source.stem in PLACES_ON_TWO_CORES:
            return 2 * self.core
        if self.soak and source.stem in CORES_IN_SOAK:
            return CORE * CORES_IN_SOAK[source.stem]
        return MACHINES if self.soak and source.is_relative_to(TOP / "tests/places") else 1

    def mounting_needs(self) -> list[Suite]:
        """The applications of some tests use another SQLite. No test has the time to compile it."""
        programs = self.step("programs", [*PYTHON, "tests/compat/programs.py"], 200, PYTHONPATH="tests/cluster/support")
        return [programs, self.build(builds.COVERAGE)] if self.options.coverage else [programs]

    def pytest(self, name: str, sources: list[Path], *words: str) -> Suite:
        command = [*PYTEST, f"--junitxml={OUT / name}.xml", *(source.relative_to(TOP) for source in sources), *words]
        command += ["-k", self.options.k] if self.options.k else []
        command += [f"--without={test}" for source in sources for test in self.listed.tests.get(source, [])]
        env = self.env | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return Suite(name, command, count_pytest, self.limit, env=env)

    def script(self, name: str, script: str, words: Sequence[str], guess: int, needs: list[Suite]) -> Suite:
        """Runs scripts/SCRIPT, whose code is in tests/SCRIPT."""
        command, env = [f"scripts/{script}", *words], {"DQLITEFS_BUILT": "1"}
        return Suite(name, command, count_summary, self.limit, guess, needs, env, self.core)

    def pytest_folder(self, folder: str, guess: int) -> Iterator[Suite]:
        for source in sorted(TOP.glob(f"tests/{folder}/**/test_*.py")):
            suite = self.pytest(f"{folder}/{source.stem}", [source])
            suite.guess = guess
            yield suite

    def tests_of_checker(self, folder: str) -> Iterator[Suite]:
        """They have no long form, so the soak would only repeat them."""
        for suite in () if self.soak else self.pytest_folder(folder, 1):
            suite.env["PYTHONPATH"] = "tests/cluster/support"
            yield suite

    def unit_test(self, name: str, directory: Path, build: Suite) -> Suite:
        source = TOP / "tests" / "unit" / f"{Path(name).name}.c"
        program = directory / "tests" / "unit" / source.stem
        guess = source.stat().st_size / 1500  # they never wait, so they fill the end of a run
        env = self.env | SANITIZERS | {"CMOCKA_MESSAGE_OUTPUT": "TAP"}
        return Suite(name, [program], count_tap, self.limit, guess, [build], env, self.core)

    def quick_tests(self, unit_folder: str, cluster_folder: str) -> Iterator[Suite]:
        """Its unit tests link the libraries that scripts/setup has built, so they need no second compiler."""
        listed = quick.read(SIMULATORS)
        jobs = os.environ.get("JOBS", str(len(os.sched_getaffinity(0))))
        ninja = ["ninja", "-C", "build", "-j", jobs, "-k", "0", *(f"tests/unit/{name}" for name in listed.units)]
        for name in listed.units:
            yield self.unit_test(f"{unit_folder}/{name}", builds.RELEASE, self.step("build/unit", ninja, 100))
        for subject in SUBJECTS if self.options.can_mount else ():
            if sources := [source for source in listed.tests if source.parent.name == subject]:
                only = [f"--only={test}" for source in sources for test in listed.tests[source]]
                yield self.pytest(f"{cluster_folder}/{subject}", sources, *only)

    def quick(self) -> Iterator[Suite]:
        yield from self.quick_tests("unit", "quick")
        for name in (line.removeprefix("simulator/") for line in quick.read(SIMULATORS).simulators):
            yield from self.first_simulations(name, SIMULATORS[name])

    def alone(self) -> Iterator[Suite]:
        """Load hides the races in which a test loses against a thread that has a core of its own."""
        for suite in self.quick_tests("alone", "alone"):
            suite.env["DQLITEFS_SOAK"], suite.slots = "0", self.options.j
            yield suite

    def delays(self) -> Iterator[Suite]:
        """With tests/rig/delays.c. The harness of the cluster tests preloads it into the nodes."""
        seed = os.getenv("DQLITEFS_DELAYS") or (SEED if self.soak else str(random.randrange(10**9)))
        for suite in self.quick_tests("delays", "delays"):
            suite.env |= {"DQLITEFS_SOAK": "0", "DQLITEFS_DELAYS": seed}
            if suite.count is count_tap:
                suite.env["LD_PRELOAD"] = str(builds.RELEASE / "tests/delays.so")
            yield suite

    def unit(self) -> Iterator[Suite]:
        for source in sorted(TOP.glob("tests/unit/test_*.c")):
            yield self.unit_test(source.stem, self.instrumented.directory, self.build(self.instrumented))

    def source(self) -> Iterator[Suite]:
        yield Suite("layers", [*PYTHON, "tests/layers.py"], count_summary, guess=20)
        for suite in self.pytest_folder("scripts", 30):
            suite.env |= FAST_MALLOC
            yield suite

    def lint(self) -> Iterator[Suite]:
        yield Suite("lint", ["scripts/lint", "--quick"], count_summary, 1800, 300, env=FAST_MALLOC)
        changed = ["scripts/lint", "--changed", os.getenv("DQLITEFS_BASE", "")]
        yield Suite("lint-changed", changed, count_summary, 3600, 300, env=FAST_MALLOC)
        yield from self.pytest_folder("linters", 30)

    def simulation(self, name: str, simulator: Simulator, is_sanitized: bool, first: object, count: int) -> Suite:
        needs = [self.build(self.instrumented)] if is_sanitized or self.options.coverage else []
        program = (self.instrumented.directory if needs else builds.RELEASE) / simulator.command[0]
        command = [program, *simulator.command[1:], "--first", first, "--seeds", count]
        seconds = count * simulator.seed_seconds * (10 if needs else 1)
        limit, guess = (self.limit, 180) if self.soak else (2 * self.limit, 60 + seconds)
        suite = Suite(f"simulator/{name}", command, count_summary, limit, guess, needs, SANITIZERS | FAST_MALLOC)
        suite.slots, suite.seeds = self.core, count
        return suite

    def first_simulations(self, name: str, simulator: Simulator) -> Iterator[Suite]:
        """What a simulator's line in the quick list stands for."""
        yield self.simulation(name, simulator, False, 1, simulator.seeds[0])
        yield self.simulation(f"{name}-high", simulator, False, FIRST_HIGH_SEED, simulator.high_seeds)

    def sim(self) -> Iterator[Suite]:
        """The sanitized build runs other seeds than the release build. --coverage runs those of the latter."""
        for name, simulator in SIMULATORS.items():
            few, more, sanitized = simulator.seeds
            if self.soak:
                many, sanitized = simulator.soak_seeds
                for number in range(1, simulator.soak_suites + 1):
                    yield self.simulation(f"{name}-{number}", simulator, False, SEED, many)
            else:
                if f"simulator/{name}" not in self.listed.simulators:  # with --rest, the quick tier has run them
                    yield from self.first_simulations(name, simulator)
                yield self.simulation(f"{name}-more", simulator, False, 1 + few, more)
            if not self.options.coverage:
                first = SEED if self.soak else 1 + few + more
                yield self.simulation(f"{name}-sanitized", simulator, True, first, sanitized)
        if not self.options.coverage:
            plants = self.pytest("simulator/plants", [TOP / "tests/test_plants.py", TOP / "tests/test_placement.py"])
            plants.guess, plants.slots = 60, self.core
            plants.env |= FAST_MALLOC
            yield plants

    def fuzz(self) -> Iterator[Suite]:
        """A short run starts from the seeds, and repeats. --soak continues with the corpus in build/fuzz."""
        for source in sorted(TOP.glob("tests/fuzz/fuzz_*.c")):
            name = source.stem.removeprefix("fuzz_")
            if name in FUZZERS_THAT_MOUNT and not self.options.can_mount:
                continue
            corpus = (builds.RELEASE if self.soak else OUT) / "fuzz" / name
            corpus.mkdir(parents=True, exist_ok=True)
            short = ["-seed=1", "-reload=0", "-print_funcs=0", f"-runs={FUZZ_RUNS.get(name, FUZZ_RUNS_OTHERWISE)}"]
            command = [builds.SANITIZED.directory / "tests" / "fuzz" / source.stem, corpus]
            # Leaks are still reported at the end. Descriptor 2 gets a complaint for most inputs.
            words = ["-detect_leaks=0", "-close_fd_mask=2", "-timeout=120", f"-artifact_prefix={corpus}-"]
            words += [f"-max_total_time={FUZZ_SOAK_SECONDS}"] if self.soak else short
            needs = [self.build(builds.SANITIZED)]
            guess = FUZZ_SOAK_SECONDS if self.soak else 10
            suite = Suite(f"fuzz/{name}", [*command, *words], count_fuzzer, self.limit, guess, needs, SANITIZERS)
            suite.slots = self.core
            yield suite

    def groups(self, sources: list[Path]) -> Iterator[tuple[str, list[Path]]]:
        """The name and the files of each suite. Short files of one subject share a process, since pytest takes a
        quarter of a second to start. They do not with --soak, or if their subject is named."""
        short: dict[str, list[list[Path]]] = {}
        for source in sources:
            subject = source.parent.name
            if self.options.subjects and subject not in self.options.subjects:
                continue
            is_apart = self.soak or self.options.subjects or subject not in SUBJECTS or source.stem in NEED_FORMER
            if is_apart or guess_of([source]) > SHARE / 2:
                yield source.stem, [source]
                continue
            groups = short.setdefault(subject, [[]])
            if guess_of([*groups[-1], source]) > SHARE:
                groups.append([])
            groups[-1].append(source)
        for subject, groups in short.items():
            yield from ((f"{subject}-{number}", group) for number, group in enumerate(groups, 1))

    def cluster_suites(self, folder: str, sources: list[Path], env: dict[str, str]) -> Iterator[Suite]:
        for name, files in self.groups(sources):
            needs = self.mounting_needs()
            if name in NEED_FORMER and not self.options.k:  # with -k, the test builds it if it runs
                needs.append(self.former())
            guess = guess_of(files)
            count = 1 if self.options.k or self.soak else math.ceil(guess / SHARE)  # the soak divides a file by time
            for number, share in shares(count):
                if count == 1:
                    suite = self.pytest(f"{folder}/{name}", files)
                else:
                    suite = self.pytest(f"{folder}/{name}-{number}", files, share)
                suite.guess, suite.needs = guess / count, needs
                suite.env |= env
                suite.slots = self.slots_of(files[0]) if folder == "cluster" else 1
                yield suite

    def cluster(self) -> Iterator[Suite]:
        return self.cluster_suites("cluster", CLUSTER_FILES, {})

    def address(self) -> Iterator[Suite]:
        """Without the leak check: it needs ptrace, and a command leaves its memory to the exit."""
        env = {"DQLITEFS": str(builds.ADDRESS.directory / "dqlitefs"), "DQLITEFS_SOAK": "0", "DQLITEFS_SANITIZED": "1"}
        suites = list(self.cluster_suites("address", CLUSTER_FILES, env))
        if self.soak and not self.options.passthrough and not self.options.io_uring:
            sources = [source for source in CLUSTER_FILES if source.parent.name in FALLBACK_SUBJECTS]
            suites += self.cluster_suites("fallbacks", sources, env | dict.fromkeys(SWITCHES.values(), "off"))
        for suite in suites:
            suite.needs = [*suite.needs, self.build(builds.ADDRESS)]
            options = f"detect_leaks=0:log_path='{suite.log.with_suffix('.report')}'"
            suite.env |= {variable: f"{usual}:{options}" for variable, usual in SANITIZERS.items()}
            yield suite

    def threads(self) -> Iterator[Suite]:
        """Over /dev/fuse: ThreadSanitizer does not see how the kernel orders the requests in a ring."""
        env = {"DQLITEFS": str(builds.THREADS.directory / "dqlitefs"), "DQLITEFS_SOAK": "0"}
        env[SWITCHES["fuse_uring"]] = "off"
        sources = {source.stem: source for source in CLUSTER_FILES}
        for suite in self.cluster_suites("threads", [sources[f"test_{name}"] for name in THREAD_TESTS], env):
            suite.needs = [*suite.needs, self.build(builds.THREADS)]
            suite.env["TSAN_OPTIONS"] = f"log_path='{suite.log.with_suffix('.report')}'"
            yield suite

    def torture(self) -> Iterator[Suite]:
        """A short run leaves the other faults and workloads to the simulator and the cluster tests."""
        runs = {"torture": ["--seconds", "0", "--seed", "1"]}
        runs["torture"] += ["--nemesis", "kill,stop,partition,absence,transfer,clients"]
        runs["torture"] += ["--workload", "sql,server,files,shared,names,copies,tenants,counters,bystanders"]
        runs["torture-setup"] = ["--setup", "--seconds", "0", "--seed", "1", "--nemesis", "kill,partition,transfer"]
        runs["torture-setup"] += ["--workload", "sql,server,files,counters,bystanders"]
        if self.soak:
            long = ["--seconds", "120", "--seed", SEED]
            runs = {f"torture-{nodes}": [*long, "--nodes", nodes] for nodes in ("3", "5")}
            runs["torture-setup"] = [*long, "--setup"]
        for name, words in runs.items():
            suite = self.script(name, "torture", words, 210 if self.soak else 120, self.mounting_needs())
            suite.slots = 2 * CORE if self.soak else 1
            yield suite

    def sweep(self) -> Iterator[Suite]:
        yield from self.tests_of_checker("sweep")
        count, words = (48, []) if self.soak else (1, ["--sample"])
        needs = [self.build(builds.COVERAGE)] if self.options.coverage else []
        for number, share in shares(count):
            yield self.script(f"sweep-{number}", "sweep", [*words, share], 120, needs)

    def tools(self) -> Iterator[Suite]:
        """Each soak draws new samples from the product of tools, names and contents, which would take hours."""
        yield from self.tests_of_checker("tools")
        runs, guess = {"tools-sample": ["--sample", "14"]}, 40
        if self.soak:
            runs, guess = {f"tools-{number}": ["--sample", "120", "--seed", SEED] for number in range(1, 7)}, 180
        needs = [self.build(builds.COVERAGE)] if self.options.coverage else []
        for name, words in runs.items():
            yield self.script(name, "tools", words, guess, needs)

    def compat(self) -> Iterator[Suite]:
        """A short run repeats only the cases about locks in the mode single. --soak repeats all."""
        needs = self.mounting_needs()
        if not self.soak:
            short, locks = ["--quick", "--seed=1"], ["--single", *(f"-k{text}" for text in LOCK_CASES)]
            yield self.script("compat", "compat", short, 240, needs)
            yield self.script("compat-sqlite", "compat", [*short, "--mptest"], 30, needs)
            yield self.script("compat-single", "compat", [*short, *locks], 30, needs)
            return
        for name, place in COMPAT_PLACES.items():
            for number, share in shares(8):
                words = [*place, share, "--long"]
                sequences = ["--seed", SEED, "--count", str(COMPAT_SEQUENCES)]
                suite = self.script(f"{name}-{number}", "compat", [*words, *sequences], 180, needs)
                suite.seeds = COMPAT_SEQUENCES
                yield suite
                yield self.script(f"{name}-sqlite-{number}", "compat", [*words, "--mptest"], 180, needs)

    def places(self) -> Iterator[Suite]:
        for source in sorted(TOP.glob("tests/places/**/test_*.py")):
            name = source.stem
            suite = self.pytest(f"places/{name}", [source])
            suite.guess, suite.slots = 60, self.slots_of(source)
            if name in ("test_kernels", "test_old_glibc") and not self.soak:
                continue
            if self.soak:
                suite.env["DQLITEFS_LATE_START"] = os.getenv("DQLITEFS_LATE_START", SEED)
            if name in PLACES_BUILD and self.soak and not self.options.k:  # with -k, the test builds it if it runs
                suite.needs = [self.preparation(f"{PLACES_BUILD[name]}.build()")]
            yield suite
