/* The client of scripts/bench: does the same work at several places by turns, and tells what it took.
 *
 *   client commit|update|select|scan|visit [OPTIONS] NAME=KIND:WHERE...
 *   client stat|missing|read|list --file PATH [OPTIONS] NAME=files:FOLDER...
 *
 *   KIND:WHERE           sqlite:FOLDER, or etcd, dqlite or dqlite-confirmed with :HOST:PORT. With N folders,
 *                        separated by "|", client i uses folder i modulo N
 *   --clients N          as many processes, each with a connection to each place (1)
 *   --databases N        client i uses database i modulo N (1)
 *   --file NAME          the databases are NAME0.db, NAME1.db, ... (bench)
 *   --journal MODE       and --synchronous MODE: as SQLite's PRAGMAs (wal, full)
 *   --rows N             rows in a transaction, or those that a peer gets for selects (1)
 *   --text               rows hold words instead of random bytes
 *   --begin MODE         of an update (immediate)
 *   --turn N             operations in a turn, of each client (10), or
 *   --slice MS           how long a turn is
 *   --pause MS           of everybody, before each turn (0)
 *   --count N            until each place did so many operations, or
 *   --seconds S          until each had so much time
 *   --rate R             operations that come in each second, at random moments, whether or not the former ones
 *                        have been answered; then a latency counts from the moment at which one came
 *
 * An update reads a counter and then writes the next value. The client fails if the counters miss an update at the end.
 *
 * What disturbs the machine for longer than a turn disturbs all places alike, so their ratios can be trusted where
 * the figures themselves cannot. The order of the places is another one in every round, and the first round only
 * warms up: its slices last 250 ms at most.
 *
 * Prints one line for each place: NAME, operations and the seconds in which they were done, then median, 99th, 99.9th
 * percentile and maximum of the latency in microseconds, then the number of refused operations, and the operations
 * of the client that did the fewest.
 */
#include <errno.h>
#include <getopt.h>
#include <math.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "access.h"

#define CLIENTS_MAX 256
#define PLACES_MAX 16
#define FOLDERS_MAX 8
#define WARM_UP_NS (250 * NS_PER_MS)
#define SAMPLES_MAX (1u << 18) /* of a client at a place; later ones are counted, no more */
#define NS_PER_S 1000000000ull
#define NS_PER_MS 1000000ull

struct place {
	const char *name;
	const struct access *access;
	const char *where[FOLDERS_MAX];
	int where_count;
};

/* What one client did at one place. */
struct tally {
	uint64_t operations; /* that ended before their turn did */
	uint64_t refused;
	uint64_t done; /* also in the round that warms up */
	uint64_t samples;
	uint64_t latency_ns[SAMPLES_MAX];
};

/* Seen by all clients. The first one writes `place` and `end_ns`, between two barriers. */
struct shared {
	pthread_barrier_t barrier;
	int place; /* whose turn it is; negative: it is over */
	bool counts;
	uint64_t begin_ns, end_ns;
	uint64_t time_ns[PLACES_MAX];
};

static struct work work = {.rows = 1,
			   .databases = 1,
			   .file = "bench",
			   .journal = "wal",
			   .synchronous = "full",
			   .begin = "immediate"};
static struct place places[PLACES_MAX];
static int place_count, client_count = 1;
static uint64_t turn_count = 10, slice_ns; /* a turn; where the second is 0 the first counts */
static uint64_t pause_ns, wanted_count, wanted_ns;
static double rate;

static struct shared *shared;
static struct tally *tallies; /* [client][place] */

static bool is_refused; /* the current operation of this client */

static const char *where_of(int client, int place)
{
	return places[place].where[client % places[place].where_count];
}

static struct tally *tally_of(int client, int place)
{
	return &tallies[client * place_count + place];
}

/* ---- small things ------------------------------------------------------------------------- */

static uint64_t seed;

uint64_t next_random(void)
{
	seed ^= seed << 13;
	seed ^= seed >> 7;
	seed ^= seed << 17;
	return seed;
}

void fill_random(unsigned char value[VALUE_BYTES])
{
	for (int i = 0; i < VALUE_BYTES; i++)
		value[i] = (unsigned char)(next_random() >> 24);
}

/* Words drawn from a small vocabulary, and now and then a number. */
void fill_text(unsigned char value[VALUE_BYTES])
{
	static const char *const words[] = {
		"the",	   "of",       "and",	   "to",       "in",	   "is",      "that",
		"for",	   "with",     "was",	   "on",       "from",	   "order",   "customer",
		"invoice", "shipped",  "payment",  "address",  "received", "pending", "account",
		"message", "delivery", "tomorrow", "changed",  "please",   "thanks",  "question",
		"product", "returned", "support",  "password", "meeting",  "report",  "quarter",
	};
	char text[VALUE_BYTES + 16];

	for (int at = 0; at < VALUE_BYTES;) {
		uint64_t choice = next_random() >> 16;

		if (choice % 8 == 0)
			at += sprintf(text + at, "%u ", (unsigned)(choice / 8 % 100000));
		else
			at += sprintf(text + at, "%s ",
				      words[choice / 8 % (sizeof words / sizeof *words)]);
	}
	memcpy(value, text, VALUE_BYTES);
}

void note_refusal(void)
{
	is_refused = true;
}

void back_off(unsigned conflicts)
{
	static const unsigned ms[] = {1, 2, 5, 10, 15, 20, 25, 25, 25, 50, 50, 100};
	const unsigned last = sizeof ms / sizeof *ms - 1;

	usleep(1000 * ms[conflicts < last ? conflicts : last]);
}

void fail(const char *what, const char *why)
{
	fprintf(stderr, "%s: %s\n", what, why);
	exit(1);
}

void *allocate(uint64_t bytes)
{
	void *memory = calloc(1, bytes);

	if (memory == NULL)
		fail("client", "out of memory");
	return memory;
}

static void *map_shared(uint64_t bytes)
{
	void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
			    MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	if (memory == MAP_FAILED)
		fail("client", strerror(errno));
	return memory;
}

static uint64_t now_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static void sleep_until(uint64_t ns)
{
	struct timespec t = {.tv_sec = (time_t)(ns / NS_PER_S), .tv_nsec = (long)(ns % NS_PER_S)};

	while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL) == EINTR)
		;
}

/* ---- a turn ------------------------------------------------------------------------------- */

static void note(struct tally *t, uint64_t begin)
{
	uint64_t end = now_ns();
	bool was_refused = is_refused;

	is_refused = false;
	t->done += !was_refused;
	if (!shared->counts)
		return;
	if (was_refused) {
		t->refused++;
		return;
	}
	if (end <= shared->end_ns || slice_ns == 0)
		t->operations++;
	if (t->samples < SAMPLES_MAX)
		t->latency_ns[t->samples++] = end - begin;
}

/* One after the other, as an application does that waits for each answer. */
static void work_in_a_row(const struct access *access, void *session, struct tally *t)
{
	uint64_t begin = now_ns();

	for (uint64_t i = 0; slice_ns > 0 ? begin < shared->end_ns : i < turn_count; i++) {
		access->run(session);
		note(t, begin);
		begin = now_ns();
	}
}

/* Work comes in when it comes. What is late is done late, and has waited since. */
static void work_as_it_comes(const struct access *access, void *session, struct tally *t)
{
	double mean_ns = (double)NS_PER_S * client_count / rate;
	double due = (double)shared->begin_ns;

	for (;;) {
		due -= log(1 - (double)(next_random() >> 11) / (double)(1ull << 53)) * mean_ns;
		if ((uint64_t)due >= shared->end_ns)
			return;
		if ((uint64_t)due > now_ns())
			sleep_until((uint64_t)due);
		access->run(session);
		note(t, (uint64_t)due);
	}
}

/* ---- whose turn it is: the first client says so -------------------------------------------- */

static void shuffle(int order[])
{
	for (int i = place_count - 1; i > 0; i--) {
		int j = (int)(next_random() % (uint64_t)(i + 1)), other = order[i];

		order[i] = order[j];
		order[j] = other;
	}
}

static bool has_enough(int place)
{
	uint64_t done = 0;

	for (int i = 0; i < client_count; i++)
		done += tally_of(i, place)->samples;
	return wanted_count > 0 ? done >= wanted_count : shared->time_ns[place] >= wanted_ns;
}

static bool all_have_enough(void)
{
	for (int i = 0; i < place_count; i++)
		if (!has_enough(i))
			return false;
	return true;
}

static void next_turn(void)
{
	static int order[PLACES_MAX], turn;

	if (turn == 0)
		for (int i = 0; i < place_count; i++)
			order[i] = i;
	if (turn % place_count == 0)
		shuffle(order);
	shared->counts = turn >= place_count;
	shared->place =
		turn % place_count == 0 && all_have_enough() ? -1 : order[turn % place_count];
	turn++;
	if (pause_ns > 0)
		sleep_until(now_ns() + pause_ns);
	shared->begin_ns = now_ns();
	shared->end_ns = shared->begin_ns +
			 (shared->counts || slice_ns < WARM_UP_NS ? slice_ns : WARM_UP_NS);
}

static void end_turn(void)
{
	if (shared->counts)
		shared->time_ns[shared->place] +=
			(slice_ns > 0 ? shared->end_ns : now_ns()) - shared->begin_ns;
}

/* ---- clients ------------------------------------------------------------------------------ */

static void be_client(int client)
{
	void *sessions[PLACES_MAX];

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_TIMERSLACK, 1);
	seed ^= (uint64_t)(client + 1) << 40;
	for (int i = 0; i < place_count; i++)
		sessions[i] =
			places[i].access->open(where_of(client, i), &work, client % work.databases);
	for (;;) {
		int place;

		pthread_barrier_wait(&shared->barrier);
		if (client == 0)
			next_turn();
		pthread_barrier_wait(&shared->barrier);
		place = shared->place;
		if (place < 0)
			break;
		(rate > 0 ? work_as_it_comes : work_in_a_row)(places[place].access, sessions[place],
							      tally_of(client, place));
		pthread_barrier_wait(&shared->barrier);
		if (client == 0)
			end_turn();
	}
	for (int i = 0; i < place_count; i++)
		places[i].access->close(sessions[i]);
	exit(0);
}

/* A process of its own: SQLite's connections do not survive a fork(). */
static void prepare_places(void)
{
	int status;

	if (fork() == 0) {
		for (int i = 0; i < place_count; i++)
			for (int database = 0; database < work.databases; database++)
				places[i].access->prepare(where_of(database, i), &work, database);
		exit(0);
	}
	wait(&status);
	if (status != 0)
		exit(1);
}

static void run_clients(void)
{
	pid_t clients[CLIENTS_MAX];

	for (int i = 0; i < client_count; i++) {
		clients[i] = fork();
		if (clients[i] == 0)
			be_client(i);
		if (clients[i] < 0)
			fail("fork", strerror(errno));
	}
	for (int ended = 0; ended < client_count; ended++) {
		int status;

		wait(&status);
		if (status == 0)
			continue;
		for (int i = 0; i < client_count;
		     i++) /* who would wait for that one at a barrier */
			kill(clients[i], SIGKILL);
		exit(1);
	}
}

/* ---- the result --------------------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return x < y ? -1 : x > y;
}

static void check_counters(int place)
{
	const struct access *access = places[place].access;
	int64_t missing = 0;

	for (int i = 0; i < client_count; i++)
		missing += (int64_t)tally_of(i, place)->done;
	for (int database = 0; database < work.databases; database++) {
		void *session = access->open(where_of(database, place), &work, database);

		missing -= access->counter(session);
		access->close(session);
	}
	if (missing != 0)
		fail(where_of(0, place), "the counter differs from the number of updates");
}

static void report(int place)
{
	uint64_t count = 0, operations = 0, refused = 0, fewest = UINT64_MAX, *all;
	static const double shares[] = {0.5, 0.99, 0.999, 1};

	for (int i = 0; i < client_count; i++)
		count += tally_of(i, place)->samples;
	all = allocate((count + 1) * sizeof *all);
	count = 0;
	for (int i = 0; i < client_count; i++) {
		const struct tally *t = tally_of(i, place);

		memcpy(all + count, t->latency_ns, t->samples * sizeof *all);
		count += t->samples;
		operations += t->operations;
		refused += t->refused;
		fewest = t->operations < fewest ? t->operations : fewest;
	}
	if (client_count == 1 && wanted_count > 0 && count > wanted_count)
		count = wanted_count; /* so that it is the worst of as many everywhere */
	if (count == 0)
		fail(places[place].name, "nothing was done in the time");
	qsort(all, count, sizeof *all, compare);
	printf("%s %llu %.6f", places[place].name, (unsigned long long)operations,
	       (double)shared->time_ns[place] / (double)NS_PER_S);
	for (size_t i = 0; i < sizeof shares / sizeof *shares; i++)
		printf(" %.2f", (double)all[(uint64_t)((double)(count - 1) * shares[i])] / 1e3);
	printf(" %llu %llu\n", (unsigned long long)refused, (unsigned long long)fewest);
	free(all);
}

/* ---- the command line --------------------------------------------------------------------- */

static void split_where(struct place *place, char *where)
{
	while (where != NULL) {
		if (place->where_count == FOLDERS_MAX)
			fail(place->name, "has too many folders");
		place->where[place->where_count++] = strsep(&where, "|");
	}
}

static void add_place(char *text)
{
	static const struct access *const all[] = {&access_sqlite, &access_files, &access_dqlite,
						   &access_dqlite_confirmed, &access_etcd};
	char *kind = strchr(text, '='), *where = kind != NULL ? strchr(kind, ':') : NULL;

	if (where == NULL || place_count == PLACES_MAX)
		fail(text, "is no NAME=KIND:WHERE, or one too many");
	*kind++ = '\0';
	*where++ = '\0';
	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		if (strcmp(all[i]->kind, kind) == 0) {
			places[place_count] = (struct place){.name = text, .access = all[i]};
			split_where(&places[place_count++], where);
			return;
		}
	fail(kind, "is no kind of place");
}

static void read_kind(const char *text)
{
	static const char *const kinds[] = {"commit", "select",	 "scan", "update", "visit",
					    "stat",   "missing", "read", "list"};

	for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++)
		if (strcmp(kinds[i], text) == 0) {
			work.kind = (enum work_kind)i;
			return;
		}
	fail(text, "is no kind of work: see the head of client.c");
}

static void read_options(int argc, char **argv)
{
	static const struct option options[] = {
		{"clients", 1, NULL, 'c'}, {"databases", 1, NULL, 'd'},	  {"file", 1, NULL, 'f'},
		{"journal", 1, NULL, 'j'}, {"synchronous", 1, NULL, 's'}, {"rows", 1, NULL, 'r'},
		{"slice", 1, NULL, 'l'},   {"turn", 1, NULL, 'T'},	  {"pause", 1, NULL, 'p'},
		{"count", 1, NULL, 'n'},   {"seconds", 1, NULL, 't'},	  {"rate", 1, NULL, 'R'},
		{"begin", 1, NULL, 'b'},   {"text", 0, NULL, 'x'},	  {NULL, 0, NULL, 0},
	};
	int c;

	while ((c = getopt_long(argc, argv, "", options, NULL)) != -1) {
		switch (c) {
		case 'c':
			client_count = atoi(optarg);
			break;
		case 'd':
			work.databases = atoi(optarg);
			break;
		case 'f':
			work.file = optarg;
			break;
		case 'j':
			work.journal = optarg;
			break;
		case 's':
			work.synchronous = optarg;
			break;
		case 'b':
			work.begin = optarg;
			break;
		case 'x':
			work.text = true;
			break;
		case 'r':
			work.rows = atoi(optarg);
			break;
		case 'l':
			slice_ns = (uint64_t)atoi(optarg) * NS_PER_MS;
			break;
		case 'T':
			turn_count = (uint64_t)atoll(optarg);
			break;
		case 'p':
			pause_ns = (uint64_t)atoi(optarg) * NS_PER_MS;
			break;
		case 'n':
			wanted_count = (uint64_t)atoll(optarg);
			break;
		case 't':
			wanted_ns = (uint64_t)(atof(optarg) * (double)NS_PER_S);
			break;
		case 'R':
			rate = atof(optarg);
			break;
		default:
			exit(2);
		}
	}
	while (optind < argc)
		add_place(argv[optind++]);
	if (place_count == 0 || client_count < 1 || client_count > CLIENTS_MAX ||
	    work.databases < 1 || work.rows < 1 || (wanted_count == 0) == (wanted_ns == 0))
		fail("client", "wants places, 1 to 256 --clients, and --count or --seconds");
}

int main(int argc, char **argv)
{
	pthread_barrierattr_t across_processes;

	if (argc < 3)
		fail("usage",
		     "client commit|update|select|scan ...: see the head of client.c");
	seed = 88172645463325252u ^ now_ns();
	read_kind(argv[1]);
	read_options(argc - 1, argv + 1);
	shared = map_shared(sizeof *shared);
	tallies = map_shared(sizeof *tallies * (uint64_t)(client_count * place_count));
	pthread_barrierattr_init(&across_processes);
	pthread_barrierattr_setpshared(&across_processes, PTHREAD_PROCESS_SHARED);
	pthread_barrier_init(&shared->barrier, &across_processes, (unsigned)client_count);
	prepare_places();
	run_clients();
	for (int i = 0; i < place_count; i++) {
		if (work.kind == WORK_UPDATE)
			check_counters(i);
		report(i);
	}
	return 0;
}
