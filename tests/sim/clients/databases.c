/* Applications that use SQLite databases, on every node.
 *
 * Each database has a keeper, which creates it. Some keepers also replace, rename or remove it while others have it open. Workers read
 * and write, with several threads and connections, in the journal modes that the database allows.
 */
#include <errno.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/databases.h"
#include "world/node.h"

#define DATABASES_MAX 3
#define MODE(mode) (1u << (mode))
#define JOURNALED (MODE(JOURNAL_DELETE) | MODE(JOURNAL_TRUNCATE) | MODE(JOURNAL_PERSIST))
#define UNJOURNALED (MODE(JOURNAL_MEMORY) | MODE(JOURNAL_OFF))

static struct database databases[DATABASES_MAX];
static unsigned database_count;
static unsigned attach_odds, exclusive_odds;
static bool has_renames;
static bool is_brisk; /* no transaction lingers, and programs follow each other closely */

static enum journal_mode mode_for(const struct database *d)
{
	enum journal_mode mode;

	do
		mode = (enum journal_mode)sim_below(JOURNAL_MODES);
	while (!(d->modes & MODE(mode)));
	return mode;
}

/* `--set lock-styles=1` leaves only POSIX locks, and 2 adds OFD locks. */
static enum lock_style lock_style(void)
{
	return sim_one_in(2) ? LOCKS_POSIX
			     : (enum lock_style)sim_below(sim_setting("lock-styles", 3));
}

/* ---- workers ---- */

static struct connection random_connection(struct database *d, bool only_reads)
{
	static const unsigned timeouts_ms[] = {0, 20, 200, 1500};
	static const uint64_t lingers_ns[] = {0, 0, 0, 5 * SIM_MS, 100 * SIM_MS, 2500 * SIM_MS};
	struct database *other = &databases[sim_below(database_count)];
	const enum journal_mode mode = mode_for(d);
	const bool may_attach =
		other != d && (other->modes != UNJOURNALED || mode >= JOURNAL_MEMORY);

	return (struct connection){
		.databases = {d, may_attach && sim_one_in(attach_odds) ? other : NULL},
		.mode = mode,
		.synchronous = (unsigned)sim_below(4),
		.is_exclusive = sim_one_in(exclusive_odds),
		.only_reads = only_reads,
		.busy_timeout_ms = ONE_OF(timeouts_ms),
		.linger_ns = is_brisk ? 0 : ONE_OF(lingers_ns),
	};
}

static bool uses_replaced(const struct connection *c)
{
	return c->databases[0]->is_replaced || (c->databases[1] && c->databases[1]->is_replaced);
}

static int write_something(struct connection *c, bool has_written)
{
	const bool is_unjournaled = c->mode >= JOURNAL_MEMORY;
	const bool hides_ends = c->is_exclusive || (!c->synchronous && !process_unlocks_are_told());

	if (is_unjournaled)
		process_begin_unjournaled(has_written && hides_ends);
	const int rc = sim_one_in(8) ? connection_maintain(c) : connection_write(c);

	if (is_unjournaled)
		process_end_unjournaled();
	return rc;
}

static void work(struct database *d, bool only_reads)
{
	static const uint64_t paces_ns[] = {0, 3 * SIM_MS, 40 * SIM_MS, 200 * SIM_MS};
	struct connection c = random_connection(d, only_reads);
	const uint64_t pace_ns = paces_ns[sim_below(is_brisk ? 3 : 4)];
	bool has_written = false;
	int rc;

	/* Two guards need a process that the daemon can see: against a writer that dies without a journal (docs/reference/sqlite.md), and
	 * against the journal of a replaced database (docs/reference/sqlite.md). */
	if (process_locks() == LOCKS_HIDDEN && (c.mode >= JOURNAL_MEMORY || uses_replaced(&c)))
		c.only_reads = only_reads = true;
	rc = connection_open(&c);
	for (uint64_t n = sim_between(1, c.is_exclusive ? 6 : 12); !rc && n; n--) {
		if (workloads_are_ending())
			break;
		const bool reads = only_reads || sim_one_in(5);

		rc = reads ? connection_read(&c, sim_one_in(8)) : write_something(&c, has_written);
		has_written |= !reads;
		/* Applications retry these two, and some also go on after other errors. An exclusive connection would
		 * then trust its cache of a transaction that it could not roll back. */
		if (rc == SQLITE_BUSY || rc == SQLITE_FULL || (!c.is_exclusive && sim_one_in(3)))
			rc = SQLITE_OK;
		/* Only a connection that reads its pages again meets a wrong one in the kernel's cache. */
		if (workloads_include(&housekeeping_workload) && sim_one_in(2))
			sqlite3_db_release_memory(c.db);
		process_sleep(sim_below(pace_ns + 1));
	}
	connection_close(&c);
}

static void writer_thread(void *arg)
{
	work(arg, false);
}

static void reader_thread(void *arg)
{
	work(arg, true);
}

static void writer_main(void *arg)
{
	while (sim_one_in(4))
		thread_start(sim_one_in(2) ? writer_thread : reader_thread, arg);
	writer_thread(arg);
}

/* A connection that stays open must notice what a new one has seen. */
static void watcher_main(void *arg)
{
	struct connection old = {.databases = {arg}, .only_reads = true, .busy_timeout_ms = 20};
	const bool stays = sim_one_in(2);
	const uint64_t pace_ns = sim_one_in(2) ? 3 * SIM_MS : 30 * SIM_MS;
	int rc = stays ? connection_open(&old) : SQLITE_OK;

	for (unsigned n = 30; (!rc || rc == SQLITE_BUSY) && n && !workloads_are_ending(); n--) {
		struct connection fresh = {.databases = {arg}, .only_reads = true};

		if (!connection_open(&fresh))
			connection_read(&fresh, false);
		connection_close(&fresh);
		if (stays)
			rc = connection_read(&old, false);
		process_sleep(sim_below(pace_ns));
	}
	connection_close(&old);
}

/* ---- keepers ---- */

const char *database_any_path(void)
{
	return databases[sim_below(database_count)].timeline.path;
}

bool database_is_lasting(const char *path)
{
	for (unsigned i = 0; i < database_count; i++)
		if (!strcmp(databases[i].timeline.path, path))
			return !databases[i].is_replaced;
	return false;
}

void database_create(struct database *d)
{
	struct connection c = {
		.databases = {d},
		.mode = mode_for(d),
		.synchronous = 2,
		.creates = true,
		.busy_timeout_ms = 500,
	};

	if (!connection_open(&c))
		connection_create(&c);
	connection_close(&c);
}

static struct copy_span *begin_filling(struct database *d, const struct generation *g)
{
	struct filling *f = sim_alloc(sizeof(*f));

	*f = (struct filling){.older = d->last_filling, .node = process_node(), .generation = g};
	d->last_filling = f;
	return &f->span;
}

/* As cp. An existing database stays if a write fails, or if the copy is cut short. A new file would keep the short copy. */
static void copy_over(struct database *d)
{
	struct generation *g = generation_begin(&d->timeline, false);
	struct bytes image = database_image(d, g, d->modes & MODE(JOURNAL_WAL));
	const bool is_cut = sim_one_in(8) && !timeline_may_be_void(&d->timeline);
	bool written;
	int rv;

	if (is_cut)
		image.len -= d->page_bytes;
	else
		g->outcome = OUTCOME_UNKNOWN;
	if (timeline_may_be_void(&d->timeline) && workloads_replicate_files())
		rv = copy_file_or_nothing(d->timeline.path, image, &written, begin_filling(d, g));
	else
		rv = copy_file(d->timeline.path, image, &written);
	generation_end(g, !rv		       ? OUTCOME_ACKNOWLEDGED
			  : written && !is_cut ? OUTCOME_UNKNOWN
					       : OUTCOME_REFUSED);
	free(image.data);
}

/* As rsync. */
static void rename_over(struct database *d)
{
	struct generation *g = generation_begin(&d->timeline, false);
	struct bytes image = database_image(d, g, d->modes & MODE(JOURNAL_WAL));
	char temporary[PATH_BYTES];

	snprintf(temporary, sizeof(temporary), "new-%d-%u%s", (int)(d - databases), g->serial,
		 sim_one_in(2) ? ".db" : "");
	if (!copy_file(temporary, image, NULL)) {
		g->outcome = OUTCOME_UNKNOWN;
		generation_end(g, outcome_of_errno(sys_rename(temporary, d->timeline.path, 0)));
	}
	if (g->outcome != OUTCOME_ACKNOWLEDGED)
		sys_unlink(temporary);
	free(image.data);
}

static void make_void(struct database *d)
{
	struct generation *g = generation_begin(&d->timeline, true);
	const char *path = d->timeline.path;

	g->outcome = OUTCOME_UNKNOWN;
	generation_end(g,
		       outcome_of_errno(sim_one_in(4) ? sys_truncate(path, 0) : sys_unlink(path)));
}

static bool includes(const struct version *v, const struct version *earlier)
{
	while (v && v != earlier)
		v = v->parent;
	return v == earlier;
}

/* The renaming node must find the file at once, with the commits up to `due`. */
static void check_renamed(struct database *d, const struct generation *removal,
			  const struct version *due)
{
	const struct version *v = NULL;
	const int rc = database_read_renamed(d, removal, &v);

	if (rc == SQLITE_EMPTY)
		sim_finding("%s is absent on the node that has renamed it", removal->renamed_to);
	if (!rc && due && v->generation == due->generation && !includes(v, due))
		sim_finding(
			"%s has lost a transaction in its rename: it has version %u, but %u is committed",
			removal->renamed_to, v->id, due->id);
}

/* As a program that puts a database aside and begins a new one. It may have a connection open itself, and use it afterwards. */
static void rename_away(struct database *d)
{
	struct connection old = {.databases = {d}, .mode = mode_for(d), .synchronous = 2};
	const bool is_open = sim_one_in(2) && !connection_open(&old) && !connection_write(&old);
	const struct version *due = d->timeline.known->tip;
	struct generation *g = generation_begin(&d->timeline, true);
	char aside[PATH_BYTES];

	snprintf(aside, sizeof(aside), "old-%d-%u%s", (int)(d - databases), g->serial,
		 sim_one_in(2) ? ".db" : "");
	g->renamed_to = sim_strdup(aside);
	g->outcome = OUTCOME_UNKNOWN;
	generation_end(g, outcome_of_errno(sys_rename(d->timeline.path, aside, 0)));
	if (is_open && g->outcome == OUTCOME_ACKNOWLEDGED)
		sim_count("renames of a database that SQLite had open");
	if (is_open)
		connection_write(&old);
	connection_close(&old);
	if (g->outcome == OUTCOME_ACKNOWLEDGED)
		check_renamed(d, g, due);
}

static void make_parent(const struct database *d)
{
	if (strchr(d->timeline.path, '/'))
		sys_mkdir("app", 0755);
}

static void keeper_main(void *arg)
{
	static void (*const replacements[])(struct database *) = {copy_over, rename_over,
								  rename_over, make_void};
	struct database *d = arg;

	if (!timeline_may_be_void(&d->timeline)) {
		process_sleep(sim_below(2 * SIM_S));
		if (d->is_replaced && !workloads_are_ending())
			(has_renames && sim_one_in(2) ? rename_away : ONE_OF(replacements))(d);
	}
	if (timeline_may_be_void(&d->timeline)) {
		make_parent(d);
		(d->is_replaced && sim_one_in(3) ? copy_over : database_create)(d);
	}
}

/* ---- the end ---- */

const char *database_is_current(void *database)
{
	struct database *d = database;
	const struct timeline *t = &d->timeline;
	struct connection c = {.databases = {d}, .only_reads = true, .busy_timeout_ms = 1000};
	int rc = connection_open(&c);

	if (!rc)
		rc = connection_read(&c, true);
	connection_close(&c);
	if (rc == SQLITE_EMPTY && timeline_may_be_void(t))
		return NULL;
	if (rc == SQLITE_EMPTY)
		return missing("%s is absent or empty, but generation %u is committed", t->path,
			       t->known->serial);
	if (rc)
		return missing("%s cannot be read: %s", t->path, sqlite3_errstr(rc));
	if (c.seen->generation != t->known)
		return missing("%s has generation %u, but %u is committed", t->path,
			       c.seen->generation->serial, t->known->serial);
	version_confirm(c.seen);
	if (c.seen != t->known->tip)
		return missing("%s has version %u, but %u is committed", t->path, c.seen->id,
			       t->known->tip->id);
	return NULL;
}

/* That includes the commits that a lagging node has made after the rename. */
static const char *has_renamed_commits(void *database)
{
	struct database *d = database;

	for (const struct generation *g = d->timeline.newest; g; g = g->previous) {
		const struct version *v = NULL;
		int rc;

		if (!g->renamed_to || (g->outcome != OUTCOME_ACKNOWLEDGED && !g->has_late_commit))
			continue;
		rc = database_read_renamed(d, g, &v);
		if (rc)
			return missing("%s cannot be read: %s", g->renamed_to, sqlite3_errstr(rc));
		if (!includes(v, v->generation->tip))
			return missing("%s has version %u, but %u is committed", g->renamed_to,
				       v->id, v->generation->tip->id);
	}
	return NULL;
}

struct last_write {
	struct connection connection;
	bool dies;
};

/* Without faults, even a commit that nobody waits for must last, also if its process is killed a second later. */
static void last_write_main(void *arg)
{
	struct last_write *w = arg;
	struct connection *c = &w->connection;

	if (timeline_may_be_void(&c->databases[0]->timeline)) {
		make_parent(c->databases[0]);
		database_create(c->databases[0]);
	}
	if (!connection_open(c) && !connection_write(c) && c->written) {
		const struct rlog_view *view = &sim_daemons[process_node()->index].view;
		const uint64_t term = view->term;

		process_sleep(SIM_S);
		/* An unsynced commit with kept or unseen locks waits for the program's end (docs/reference/sqlite.md). */
		if (c->written->is_early && (c->is_exclusive || process_locks_are_unseen()) &&
		    view->term != term)
			c->written = NULL;
		else
			version_confirm(c->written);
		if (w->dies)
			process_die();
	}
	connection_close(c);
}

static const char *takes_a_write(void *database)
{
	struct database *d = database;
	struct last_write *w = sim_alloc(sizeof(*w));
	const struct program program = {"last write", last_write_main, w, lock_style(), true};

	w->connection = (struct connection){
		.databases = {d},
		.mode = mode_for(d),
		.synchronous = (unsigned)sim_below(2),
		.busy_timeout_ms = 3000,
	};
	w->dies = sim_one_in(2);
	w->connection.is_exclusive = exclusive_odds && w->connection.mode >= JOURNAL_MEMORY;
	process_run(process_node(), &program);
	return w->connection.written ? NULL : missing("%s takes no write", d->timeline.path);
}

static bool may_be_part_of_copy(const struct database *d)
{
	for (const struct filling *f = d->last_filling; f; f = f->older)
		if (filling_is_abandoned(f) && f->generation->serial > d->timeline.known->serial)
			return true;
	return false;
}

/* As its owner would. */
static const char *replace_part_of_copy(void *database)
{
	struct database *d = database;

	if (may_be_part_of_copy(d))
		rename_over(d);
	return may_be_part_of_copy(d) ? missing("%s cannot be replaced", d->timeline.path) : NULL;
}

static void databases_finish(void)
{
	for (unsigned i = 0; i < database_count; i++)
		if (may_be_part_of_copy(&databases[i]))
			eventually_on_each_writer(replace_part_of_copy, &databases[i]);
	for (unsigned i = 0; i < database_count; i++)
		eventually_on_each_node(database_is_current, &databases[i]);
	for (unsigned i = 0; i < database_count; i++)
		eventually_on_each_writer(takes_a_write, &databases[i]);
	for (unsigned i = 0; i < database_count; i++)
		eventually_on_each_node(database_is_current, &databases[i]);
	for (unsigned i = 0; i < database_count && has_renames; i++)
		eventually_on_each_node(has_renamed_commits, &databases[i]);
}

/* ---- the beginning ---- */

void database_init(struct database *d, const char *path)
{
	static const unsigned page_bytes[] = {512, 1024, 4096, 4096, 4096, 16384};
	static const uint32_t row_bytes[] = {1500, 12000, 40000};

	timeline_init(&d->timeline, path);
	d->page_bytes = ONE_OF(page_bytes);
	d->auto_vacuum = sim_one_in(2) ? 0 : (unsigned)sim_between(1, 2);
	d->row_bytes_max = d->page_bytes < 4096 ? d->page_bytes * 6 : ONE_OF(row_bytes);
}

static void databases_begin(void)
{
	static const char *const paths[][2] = {{"a.db", "store"},
					       {"app/b.sqlite", "b.db"},
					       {"app/c", "app/c.db"}};
	/* With journal_mode=OFF, SQLite ignores the hot journal of another connection (docs/reference/sqlite.md). So it never meets one here. */
	static const unsigned modes[] = {
		MODE(JOURNAL_WAL),
		MODE(JOURNAL_WAL),
		JOURNALED,
		JOURNALED,
		UNJOURNALED,
		JOURNALED | MODE(JOURNAL_MEMORY),
		JOURNALED | MODE(JOURNAL_MEMORY) | MODE(JOURNAL_WAL),
	};
	const unsigned common_modes = sim_one_in(2) ? ONE_OF(modes) : 0;

	database_count = (unsigned)sim_setting("database-count", sim_between(1, DATABASES_MAX));
	attach_odds = (unsigned)sim_setting("attach-odds", sim_below(4));
	/* Without strict reads, an exclusive writer's second commit revokes the readers on other nodes (docs/reference/sqlite.md). */
	exclusive_odds = (unsigned)
		sim_setting("exclusive-odds",
			    sim_one_in(3) && (!sim_is_gentle() || sim_has_strict_reads()) ? 4 : 0);
	has_renames = sim_setting("renames", sim_is_everyday());
	is_brisk = sim_one_in(2) || sim_is_gentle();
	for (unsigned i = 0; i < database_count; i++) {
		const uint64_t pause_ns = (is_brisk ? 100 : 300) * SIM_MS;
		struct database *d = &databases[i];

		database_init(d, ONE_OF(paths[i]));
		d->modes =
			(unsigned)sim_setting("modes", common_modes ? common_modes : ONE_OF(modes));
		/* Leaving WAL mode revokes the handles on other nodes. */
		if (sim_is_gentle() && d->modes != MODE(JOURNAL_WAL))
			d->modes &= ~MODE(JOURNAL_WAL);
		d->is_replaced =
			sim_setting("replace", sim_one_in(has_renames ? 3 : 4) && !sim_is_gentle());
		sim_trace("%s: modes %#x, pages of %u bytes%s", d->timeline.path, d->modes,
			  d->page_bytes, d->is_replaced ? ", replaced" : "");
		role_start(&(struct program){"keeper", keeper_main, d, LOCKS_POSIX, false},
			   30 * SIM_MS, 85);
		for (uint64_t n = sim_between(1, 3); n; n--)
			role_start(&(struct program){"writer", writer_main, d, lock_style(), false},
				   pause_ns, 75);
		for (uint64_t n = sim_below(3); n; n--)
			role_start(&(struct program){"reader", reader_thread, d, lock_style(),
						     false},
				   pause_ns, 0);
	}
	if (sim_setting("watchers", sim_one_in(3)))
		role_start(&(struct program){.name = "watcher",
					     .run = watcher_main,
					     .arg = databases},
			   100 * SIM_MS, 0);
}

const struct workload databases_workload = {"databases", 85, false, databases_begin,
					    databases_finish};

/* ---- transactions that are streamed ---- */

static struct database huge;

static void huge_main(void *arg)
{
	static unsigned attempts;
	struct connection c = {
		.databases = {&huge},
		.mode = mode_for(&huge),
		.synchronous = 2,
		.busy_timeout_ms = 1000,
		.linger_ns = 500 * SIM_MS,
	};

	if (timeline_may_be_void(&huge.timeline)) {
		database_create(&huge);
		return;
	}
	if (attempts++ >= 2)
		return;
	if (!connection_open(&c) && !connection_write(&c) && c.written)
		sim_count("commits of more than 16 MiB");
	connection_close(&c);
}

static void huge_begin(void)
{
	timeline_init(&huge.timeline, "huge.db");
	huge.modes = MODE(JOURNAL_WAL) | MODE(JOURNAL_DELETE) | MODE(JOURNAL_MEMORY);
	huge.page_bytes = 65536;
	huge.row_bytes_max = HUGE_BYTES + HUGE_BYTES / 8;
	role_start(&(struct program){.name = "huge", .run = huge_main}, 3 * SIM_S, 100);
}

static void huge_finish(void)
{
	eventually_on_each_node(database_is_current, &huge);
}

const struct workload huge_workload = {"huge", 4, false, huge_begin, huge_finish};
