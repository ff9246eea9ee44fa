/* A regular file that is replaced by a rename, again and again.
 *
 * The new content is written to a temporary file, which has a new name, a fixed one as git's index.lock, or a local one. Readers
 * on every node must find a whole generation, never an older one, and never no file at all.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define PUBLISHED "published"

static struct timeline published;
/* A rename of the replicated lock file has an unknown outcome. It may yet publish what the next program writes there. */
static bool lock_is_in_doubt;

static struct bytes content_of(unsigned serial)
{
	return bytes_pattern(serial, 8 + serial * 2654435761u % (serial % 4 ? 500 : 15000));
}

static int publish(void)
{
	struct generation *g = generation_begin(&published, false);
	struct bytes content = content_of(g->serial);
	const bool is_fixed = sim_one_in(3), is_local = is_fixed && g->serial % 2;
	const bool locks = is_fixed && !is_local && !lock_is_in_doubt;
	char temporary[PATH_BYTES];
	int rv;

	if (is_local)
		snprintf(temporary, sizeof(temporary), "etilqs_" PUBLISHED);
	else if (locks)
		snprintf(temporary, sizeof(temporary), PUBLISHED ".lock");
	else
		snprintf(temporary, sizeof(temporary), PUBLISHED ".%u", g->serial);
	rv = copy_file(temporary, content, NULL);
	if (!rv) {
		g->outcome = OUTCOME_UNKNOWN;
		lock_is_in_doubt |= locks;
		/* A program retries a rename that was refused, with the same temporary file. */
		for (unsigned tries = 3;
		     (rv = sys_rename(temporary, published.path, 0)) == -EROFS && --tries;)
			process_sleep(sim_below(300 * SIM_MS));
		generation_end(g, outcome_of_errno(rv));
		if (locks && g->outcome != OUTCOME_UNKNOWN)
			lock_is_in_doubt = false;
	}
	if (rv)
		sys_unlink(temporary);
	free(content.data);
	return rv;
}

static void publisher_main(void *arg)
{
	const uint64_t pace_ns = sim_one_in(2) ? 1 : 50 * SIM_MS;

	for (uint64_t n = sim_between(1, 8); n && !workloads_are_ending() && !publish(); n--)
		process_sleep(sim_below(pace_ns));
}

/* `*out` is NULL if there is no file. */
static int look(struct generation **out)
{
	const uint64_t opened_at = history_now();
	struct bytes found, wanted;
	uint64_t first = 0;
	const int rv = read_file(published.path, &found);

	*out = NULL;
	if (rv == -ENOENT)
		void_seen(&published, opened_at);
	if (rv)
		return rv == -ENOENT ? 0 : rv;
	memcpy(&first, found.data, found.len < sizeof(first) ? found.len : sizeof(first));
	*out = timeline_find(&published, (unsigned)~first);
	wanted = content_of((unsigned)~first);
	if (!*out || !bytes_are_equal(found, wanted))
		sim_finding("%s has %zu bytes on node %u, which are no whole generation",
			    published.path, found.len, process_node()->index);
	generation_seen(*out, opened_at);
	sim_count("reads of a replaced file checked");
	free(found.data);
	free(wanted.data);
	return 0;
}

static void subscriber_main(void *arg)
{
	const uint64_t pace_ns = sim_one_in(2) ? SIM_MS : 20 * SIM_MS;
	struct generation *g;

	for (uint64_t n = sim_between(5, 40); n && !workloads_are_ending() && !look(&g); n--)
		process_sleep(sim_below(pace_ns));
}

static const char *is_current(void *arg)
{
	struct generation *g;
	const int rv = look(&g);

	if (rv)
		return missing("%s cannot be read: %s", published.path, strerror(-rv));
	if (g ? g == published.known : timeline_may_be_void(&published))
		return NULL;
	return missing("%s has generation %u, but %u is committed", published.path,
		       g ? g->serial : 0, published.known->serial);
}

static const char *takes_a_generation(void *arg)
{
	const int rv = publish();

	return rv ? missing("%s cannot be replaced: %s", published.path, strerror(-rv)) : NULL;
}

static void publish_finish(void)
{
	eventually_on_each_node(is_current, NULL);
	eventually_on_each_writer(takes_a_generation, NULL);
	eventually_on_each_node(is_current, NULL);
}

static void publish_begin(void)
{
	timeline_init(&published, PUBLISHED);
	published.is_regular = true;
	role_start(&(struct program){.name = "publisher", .run = publisher_main}, 400 * SIM_MS, 85);
	for (unsigned i = 0; i < 2; i++)
		role_start(&(struct program){.name = "subscriber", .run = subscriber_main},
			   150 * SIM_MS, 0);
}

const struct workload publish_workload = {"publish", 30, true, publish_begin, publish_finish};
