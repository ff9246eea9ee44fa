/* dqlitefs-posix runs rounds on real directories, with one process for each actor, and checks each round. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>
#include "posix/checker.h"
#include "posix/differences.h"
#include "posix/linux.h"

#define SECOND_NS UINT64_C(1000000000)
#define PATIENCE_S (options.has_faults ? 300U : 60U) /* detects a hang, and measures nothing */
#define RETRY_NS (SECOND_NS / 10)
/* The differences that the mode `all` with strict reads does not have. */
#define OF_OTHER_MODES (DIFFERENCE(DATABASE_FLOCK) | DIFFERENCE(STALE_NODE))

static const char usage[] =
	"Usage: dqlitefs-posix [OPTION...] DIRECTORY...\n"
	"\n"
	"Makes random concurrent calls, and checks their results against a model of POSIX.\n"
	"Each DIRECTORY is the same directory on another node.\n"
	"\n"
	"  --dqlitefs          They are mount points in the mode all, with strict reads. The differences\n"
	"                      that docs/reference/differences.md lists for those are allowed.\n"
	"  --in NAME           Work in this existing subdirectory of each.\n"
	"  --faults            Also allow the differences that only a fault can cause.\n"
	"  --bystanders        Other programs, such as a backup, may open the files.\n"
	"  --timer             The programs handle a signal every 0.5 ms, with SA_RESTART.\n"
	"  --seed N            That of the first round. It repeats the calls, not their timing.\n"
	"  --repeat            Give every round the same seed.\n"
	"  --rounds N          Stop after N rounds (100).\n"
	"  --seconds N         Stop after N seconds instead.\n"
	"  --without CALL,...  Leave out these calls, named as in a printed history.\n"
	"\n"
	"The exit code is 1 if a round fails, and 2 if the options are wrong.\n";

static struct {
	const char *in;
	const char *points[POSIX_NODES_MAX];
	unsigned node_count;
	bool are_mounts, has_faults, has_bystanders, has_timer, repeats;
	uint64_t seed, rounds, seconds;
	uint32_t without;
} options = {.in = ".", .rounds = 100};

static struct {
	unsigned passed, failed, calls, most_states;
	unsigned differences[DIFFERENCE_COUNT];
} totals;

/* Shared with the children. */
static struct shared {
	struct posix_round round;
	unsigned ready; /* actors */
} * shared;
static char round_name[64];

/* ---- the processes of a round ---- */

static pid_t fork_child(void)
{
	pid_t pid;

	fflush(stdout);
	if ((pid = fork()) < 0) {
		perror("dqlitefs-posix: fork");
		exit(2);
	}
	if (!pid)
		prctl(PR_SET_PDEATHSIG, SIGKILL);
	return pid;
}

static void on_alarm(int number)
{
}

/* Returns whether the child has succeeded. */
static bool await(pid_t pid)
{
	int status = 0;

	alarm(PATIENCE_S);
	if (waitpid(pid, &status, 0) < 0 || WIFSIGNALED(status)) {
		printf("round %" PRIu64 ": a program %s\n", shared->round.seed,
		       status ? "was killed" : "hangs");
		for (unsigned i = 0; i < shared->round.history.count; i++) {
			fputs("  ", stdout);
			posix_call_print(&shared->round.history, i,
					 shared->round.history.calls[0].began, stdout);
		}
		printf("%u passed, %u failed\n", totals.passed, totals.failed + 1);
		exit(1);
	}
	alarm(0);
	return !status;
}

enum job { MAKE, FIND, FURNISH, WARM, ACT, READ_BACK, CLEAR };

/* Begins together with the other actors, unless a fault holds one up. */
static void act(unsigned actor)
{
	const uint64_t until = posix_linux.now() + SECOND_NS / 10;

	while (__atomic_load_n(&shared->ready, __ATOMIC_SEQ_CST) < shared->round.actor_count &&
	       posix_linux.now() < until)
		posix_linux.pause(20000);
	/* The same tick of the clock wakes all. */
	posix_linux.pause(500000 - posix_linux.now() % 500000);
	posix_round_act(&shared->round, &posix_linux, actor);
}

/* The working directory keeps a process on its mount, even if that is unmounted. */
static bool do_job(enum job job, unsigned node, unsigned actor)
{
	bool is_inside = !chdir(options.points[node]) && !chdir(options.in);

	if (job == MAKE)
		return is_inside && (!mkdir(round_name, 0755) || errno == EEXIST);
	is_inside = is_inside && !chdir(round_name);
	__atomic_fetch_add(&shared->ready, job == ACT, __ATOMIC_SEQ_CST);
	if (job == FIND)
		return is_inside || errno != ENOENT;
	if (!is_inside)
		return false;
	if (job == FURNISH)
		posix_round_furnish(&shared->round, &posix_linux);
	else if (job == WARM)
		posix_round_warm(&shared->round, &posix_linux);
	else if (job == ACT)
		act(actor);
	else if (job == READ_BACK)
		return posix_round_stat_paths(&shared->round, &posix_linux, node) &&
		       posix_round_read_back(&shared->round, &posix_linux, node);
	else
		return !posix_round_clear(&posix_linux) && !chdir("..") && !rmdir(round_name);
	return true;
}

static void start_timer(void)
{
	const struct timeval period = {.tv_usec = 500};

	sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm, .sa_flags = SA_RESTART},
		  NULL);
	setitimer(ITIMER_REAL, &(struct itimerval){period, period}, NULL);
}

static pid_t start(enum job job, unsigned node, unsigned actor)
{
	const pid_t pid = fork_child();

	if (!pid && options.has_timer)
		start_timer();
	if (!pid)
		_exit(!do_job(job, node, actor));
	return pid;
}

/* Returns false if a process could not do its job. */
static bool race(struct posix_round *r)
{
	pid_t pids[POSIX_ACTORS_MAX + 1] = {0};
	const unsigned count = r->actor_count;
	bool is_whole = await(start(FURNISH, r->node_of[0], 0));

	for (unsigned node = 0; node < options.node_count && r->seed % 2; node++)
		is_whole &= await(start(WARM, node, 0));
	shared->ready = 0;
	for (unsigned actor = 1; actor <= count; actor++)
		pids[actor] = start(ACT, r->node_of[actor], actor);
	for (unsigned actor = 1; actor <= count; actor++)
		is_whole &= await(pids[actor]);
	return is_whole;
}

static bool read_back(void)
{
	bool is_whole = true;

	for (unsigned node = 0; node < options.node_count && is_whole; node++)
		is_whole = await(start(READ_BACK, node, 0));
	return is_whole;
}

/* ---- a round ---- */

static void fail(const char *why)
{
	printf("round %" PRIu64 ": %s\n", shared->round.seed, why);
	posix_report(&shared->round.history, stdout);
	totals.failed++;
}

static void judge(struct posix_history *h, bool is_whole, uint64_t began)
{
	struct posix_result result;

	h->has_bystanders = options.has_bystanders;
	h->differences = options.are_mounts ? DIFFERENCES_WITHOUT_FAULTS & ~OF_OTHER_MODES : 0;
	result = posix_check(h, POSIX_STATES_MAX);
	if (options.has_faults && (result.verdict != VERDICT_EXPLAINED || !is_whole)) {
		h->differences = DIFFERENCES_ALL & ~OF_OTHER_MODES;
		result = posix_check(h, POSIX_STATES_MAX);
		if (result.verdict == VERDICT_EXPLAINED) {
			printf("round %" PRIu64 ": met a fault between %.3f and %.3f\n",
			       shared->round.seed, (double)began / 1e9,
			       (double)posix_linux.now() / 1e9);
			h->differences = DIFFERENCES_WITHOUT_FAULTS & ~OF_OTHER_MODES;
			posix_report(h, stdout);
		}
	}
	totals.calls += h->count;
	if (result.states > totals.most_states)
		totals.most_states = result.states;
	for (unsigned i = 0; i < DIFFERENCE_COUNT; i++)
		totals.differences[i] += result.differences >> i & 1;
	if (result.verdict == VERDICT_UNEXPLAINED)
		fail("no order of the calls explains their results");
	else if (result.verdict == VERDICT_GAVE_UP)
		fail("the search gave up");
	else if (!is_whole && !options.has_faults)
		fail("a program could not enter or read the round's directory");
	else
		totals.passed++;
}

/* Waits a little, and returns true, unless a fault has lasted too long. */
static bool may_retry(uint64_t began)
{
	posix_linux.pause(RETRY_NS);
	return posix_linux.now() < began + PATIENCE_S * SECOND_NS;
}

/* On a database, fcntl locks are SQLite's. */
static void plan(struct posix_round *r, uint64_t seed)
{
	static const int lock_kinds[] = {0, POSIX_OFD_LOCK, POSIX_PROCESS_LOCK};

	posix_round_plan(r, seed, options.node_count, options.without);
	if (!r->has_databases)
		r->lock_kind = lock_kinds[seed % 3];
	if (seed % 5 == 0)
		r->mode_count = 2; /* a chmod often changes nothing */
}

static bool all_find_directory(void)
{
	for (unsigned node = 0; node < options.node_count; node++)
		if (!await(start(FIND, node, 0)))
			return false;
	return true;
}

static void run_round(uint64_t seed)
{
	struct posix_round *r = &shared->round;
	const uint64_t began = posix_linux.now();
	unsigned raced;
	bool is_whole;

	plan(r, seed);
	snprintf(round_name, sizeof(round_name), "round-%d-%u", getpid(),
		 totals.passed + totals.failed);
	while (!await(start(MAKE, r->node_of[0], 0)))
		if (!options.has_faults || !may_retry(began)) {
			fail("its directory cannot be created");
			return;
		}
	is_whole = all_find_directory();
	is_whole &= race(r);
	raced = r->history.count;
	while (!read_back()) {
		is_whole = false;
		if (!options.has_faults)
			break;
		if (!may_retry(began)) {
			fail("the nodes do not become readable again");
			return;
		}
		r->history.count = raced;
	}
	judge(&r->history, is_whole, began);
	/* A fault can leave an empty file on any one node. */
	for (unsigned i = 0; i < options.node_count; i++)
		if (await(start(CLEAR, i, 0)) && is_whole)
			break;
}

/* ---- the command ---- */

_Noreturn static void refuse(const char *what, const char *word)
{
	fprintf(stderr, "dqlitefs-posix: %s: %s; see --help\n", what, word);
	exit(2);
}

static uint64_t parse_number(const char *text)
{
	char *end;
	const uint64_t number = strtoull(text, &end, 10);

	if (*end || text[0] < '0' || text[0] > '9')
		refuse("not a number", text);
	return number;
}

static void parse_without(char *list)
{
	for (const char *word; (word = strsep(&list, ","));) {
		unsigned verb = 0;

		while (verb < CALL_VERBS && strcmp(word, posix_verb_names[verb]))
			verb++;
		if (verb == CALL_VERBS || verb == CALL_OPEN || verb == CALL_CLOSE)
			refuse("no call that can be left out", word);
		options.without |= 1U << verb;
	}
}

static void parse(int argc, char **argv)
{
	static const struct option known[] =
		{{"dqlitefs", 0, NULL, 'd'},   {"in", 1, NULL, 'i'},	 {"faults", 0, NULL, 'f'},
		 {"bystanders", 0, NULL, 'b'}, {"timer", 0, NULL, 'a'},	 {"seed", 1, NULL, 's'},
		 {"repeat", 0, NULL, 'p'},     {"rounds", 1, NULL, 'r'}, {"seconds", 1, NULL, 't'},
		 {"without", 1, NULL, 'w'},    {"help", 0, NULL, 'h'},	 {0}};

	options.seed = posix_linux.now() % 1000000 * 10000;
	for (int option; (option = getopt_long(argc, argv, "h", known, NULL)) != -1;) {
		if (option == 'h' || option == '?') {
			fputs(usage, option == 'h' ? stdout : stderr);
			exit(option == 'h' ? 0 : 2);
		}
		options.are_mounts |= option == 'd';
		options.in = option == 'i' ? optarg : options.in;
		options.has_faults |= option == 'f';
		options.has_bystanders |= option == 'b';
		options.has_timer |= option == 'a';
		options.repeats |= option == 'p';
		if (option == 's')
			options.seed = parse_number(optarg);
		if (option == 'r' || option == 't')
			*(option == 'r' ? &options.rounds : &options.seconds) =
				parse_number(optarg);
		if (option == 'w')
			parse_without(optarg);
	}
	options.node_count = argc - optind;
	if (!options.node_count || options.node_count > POSIX_NODES_MAX)
		refuse("wrong number of directories", "give 1 to 7");
	memcpy(options.points, argv + optind, options.node_count * sizeof(*argv));
	if (!options.rounds)
		refuse("--rounds", "0 would prove nothing");
}

static void print_totals(void)
{
#define X(name, title) title,
	static const char *const titles[] = {POSIX_DIFFERENCES(X)};
#undef X

	printf("seeds from %" PRIu64 "; %u calls; at most %u states\n", options.seed, totals.calls,
	       totals.most_states);
	for (unsigned i = 0; i < DIFFERENCE_COUNT; i++)
		if (totals.differences[i])
			printf("%6u rounds used: %s\n", totals.differences[i], titles[i]);
	printf("%u passed, %u failed\n", totals.passed, totals.failed);
}

int main(int argc, char **argv)
{
	uint64_t until;

	parse(argc, argv);
	umask(0);
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL);
	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1,
		      0);
	if (shared == MAP_FAILED)
		refuse("mmap", strerror(errno));
	until = posix_linux.now() + options.seconds * SECOND_NS;
	for (uint64_t i = 0; options.seconds ? posix_linux.now() < until : i < options.rounds; i++)
		run_round(options.seed + (options.repeats ? 0 : i));
	print_totals();
	return totals.failed > 0;
}
