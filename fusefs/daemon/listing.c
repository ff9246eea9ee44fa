#include "daemon/listing.h"

#include <stdlib.h>
#include <string.h>
#include "daemon/events.h"

#define SHARE 100  /* looks take at most one in so many parts of the time */
#define EVENTS 20u /* of one look; then how many more */

struct known {
	char *name;
	bool damaged;
};

struct fsd_listing {
	struct fsd *fs;
	struct known *all; /* by name */
	size_t count;
	bool has_looked;
	uint64_t next_ms;
};

struct fsd_listing *fsd_listing_new(struct fsd *fs)
{
	struct fsd_listing *l = calloc(1, sizeof(*l));

	if (l)
		l->fs = fs;
	return l;
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct known *)a)->name, ((const struct known *)b)->name);
}

static void let_go(struct known *all, size_t count)
{
	for (size_t i = 0; i < count; i++)
		free(all[i].name);
	free(all);
}

/* Those that there are now. NULL: out of memory, or there are none. */
static struct known *list(struct fsd *fs, size_t *count)
{
	struct wrep_files_status files;
	struct wrep_db_status *dbs;
	struct known *all;

	if (wrep_databases(fs->wrep, &dbs, count, &files))
		return NULL;
	all = calloc(*count + 1, sizeof(*all));
	for (size_t i = 0; all && i < *count; i++) {
		all[i] = (struct known){strdup(dbs[i].name), dbs[i].damaged};
		if (all[i].name)
			continue;
		let_go(all, i);
		all = NULL;
	}
	free(dbs);
	if (all)
		qsort(all, *count, sizeof(*all), by_name);
	return all;
}

static void tell(struct fsd_listing *l, unsigned *events, const char *kind, const char *name)
{
	const struct fsd_event event = {.kind = kind, .database = name};

	if (++*events > EVENTS)
		return;
	if (!strcmp(kind, "database-damaged"))
		fsd_events_add(
			l->fs->events, &event,
			"%s is damaged, and no other node has a copy: see the daemon log",
			name);
	else
		fsd_events_add(l->fs->events, &event, "%s %s", name,
			       !strcmp(kind, "database-made") ? "was created" : "was removed");
}

/* Both are sorted. */
static void compare(struct fsd_listing *l, const struct known *now, size_t count)
{
	unsigned events = 0;
	size_t i = 0, j = 0;

	while (i < l->count || j < count) {
		const int order = i == l->count ? 1
				  : j == count	? -1
						: strcmp(l->all[i].name, now[j].name);

		if (order < 0)
			tell(l, &events, "database-removed", l->all[i].name);
		else if (order > 0)
			tell(l, &events, "database-made", now[j].name);
		if (order >= 0 && now[j].damaged && (order > 0 || !l->all[i].damaged))
			tell(l, &events, "database-damaged", now[j].name);
		i += order <= 0;
		j += order >= 0;
	}
	if (events > EVENTS)
		fsd_events_add(l->fs->events, &(struct fsd_event){.kind = "databases-changed"},
			       "%u more databases were created, removed or found damaged",
			       events - EVENTS);
}

void fsd_listing_look(struct fsd_listing *l)
{
	const uint64_t begin_ms = rlog_clock_ms();
	struct known *now;
	size_t count = 0;

	if (begin_ms < l->next_ms)
		return;
	now = list(l->fs, &count);
	if (!now)
		return;
	if (l->has_looked)
		compare(l, now, count);
	let_go(l->all, l->count);
	l->all = now;
	l->count = count;
	l->has_looked = true;
	l->next_ms = rlog_clock_ms() + (rlog_clock_ms() - begin_ms) * SHARE;
}
