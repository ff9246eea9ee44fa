/* Checked at every step:
 *
 *  - A term has at most one leader.
 *  - All nodes deliver the same entry at an index, in order and without gaps.
 *  - No node marks its log as contradicted by a leader. No simulated disk goes back to an old copy.
 *  - No node finds a database damaged unless its disk has flipped a bit or failed a call. Otherwise the repair from
 *    another node would hide every mistake in what a crash leaves behind. The exception is a file that a snapshot transfer
 *    has skipped, because such a disk had damaged the leader's copy.
 */
#include "repair/mender.h"
#include "world/witness.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <xxhash.h>
#include "db/db.h"
#include "db/state_files.h"
#include "inspect.h"
#include "log/log.h"
#include "repair/fetch.h"
#include "world/nemesis.h"
#include "world/node.h"
#include "world/plants.h"
#include "world/settings.h"

struct entry {
	uint64_t term, hash; /* term 0: none was delivered */
	uint64_t first_at;   /* by sim_now() */
};

static struct entry *entries; /* by index */
static uint64_t entry_room, last_index;
static uint64_t *leaders, leader_room; /* by term */
static bool *is_harmed;		       /* by file ID: a faulty disk has damaged a copy */
static uint64_t harmed_room;
static struct file {
	const char *created_as;
	uint64_t regular_at;
} * files; /* by ID */
static uint64_t file_room;
static bool has_left;

static struct {
	struct rlog_callbacks product;
	uint64_t delivered;
	uint64_t late_at;    /* it last delivered an entry an election timeout after another node */
	uint64_t lags_since; /* when the first of those entries in a row was first delivered */
	bool is_late;
	bool may_jump; /* to behind a snapshot */
} of_node[SIM_NODES_MAX];

/* Makes an array reach `index`, with zeros. */
static void *reach(void *array, uint64_t *room, uint64_t index, size_t size)
{
	const uint64_t former = *room;

	if (index < former)
		return array;
	*room = 2 * index + 64;
	array = sim_realloc(array, *room * size);
	memset((char *)array + former * size, 0, (*room - former) * size);
	return array;
}

void sim_witness_view(const struct sim_node *node, const struct rlog_view *view)
{
	/* A follower that has voted still names the leader of the term before. */
	if (view->role != RLOG_LEADER || has_left)
		return;
	leaders = reach(leaders, &leader_room, view->term, sizeof *leaders);
	if (!leaders[view->term]) {
		leaders[view->term] = view->leader_id;
		sim_count("raft: terms with a leader");
	}
	if (leaders[view->term] != view->leader_id)
		sim_finding("term %" PRIu64 " has two leaders: %08" PRIx64 " and %08" PRIx64,
			    view->term, leaders[view->term], view->leader_id);
}

void sim_witness_read(const struct rlog_kept *entry)
{
	const struct entry seen = {entry->term, XXH3_64bits(entry->bytes, entry->len), sim_now()};
	struct entry *known;

	entries = reach(entries, &entry_room, entry->index, sizeof *entries);
	known = &entries[entry->index];
	if (!known->term) {
		*known = seen;
		sim_count("raft: entries committed");
	}
	if (known->term != seen.term || known->hash != seen.hash)
		sim_finding("two different entries were committed at index %" PRIu64
			    ", of terms %" PRIu64 " and %" PRIu64,
			    entry->index, known->term, seen.term);
	if (entry->index > last_index)
		last_index = entry->index;
}

uint64_t sim_witness_last(void)
{
	return last_index;
}

uint64_t sim_witness_late_at(const struct sim_node *node, uint64_t lag_before)
{
	return of_node[node->index].lags_since < lag_before ? of_node[node->index].late_at : 0;
}

static void note_lag(unsigned node, uint64_t first_at)
{
	const bool is_late = sim_now() > first_at + sim_election_ns();

	if (is_late && !of_node[node].is_late)
		of_node[node].lags_since = first_at;
	if (is_late)
		of_node[node].late_at = sim_now();
	of_node[node].is_late = is_late;
}

void sim_witness_leave(void)
{
	has_left = true;
}

static void check_order(unsigned node, uint64_t index)
{
	const uint64_t before = of_node[node].delivered;

	if (of_node[node].may_jump)
		return;
	if (index <= before)
		sim_finding("entry %" PRIu64 " is delivered after entry %" PRIu64, index, before);
	for (uint64_t i = before + 1; i < index; i++)
		if (entries[i].term)
			sim_finding("entry %" PRIu64 " is delivered, and entry %" PRIu64 " was not",
				    index, i);
}

bool sim_has_regular_commit(uint64_t file_id, const char *name, uint64_t since)
{
	for (uint64_t id = 0; id < file_room; id++)
		if (files[id].regular_at > since &&
		    (file_id ? id == file_id
			     : files[id].created_as && !strcmp(files[id].created_as, name)))
			return true;
	return false;
}

static void note_file(uint64_t index, const struct wrep_description *d)
{
	files = reach(files, &file_room, index, sizeof *files);
	if (d->kind == WREP_DESCRIBES_CREATE)
		files[index].created_as = sim_strdup(d->name);
	if (d->kind == WREP_DESCRIBES_COMMIT && d->plain && d->page_count)
		files[d->db_id].regular_at = sim_now();
}

static void note_entry(uint64_t index, uint64_t term, const struct rlog_buf *buf)
{
	static const char *const kinds[] = {"CREATE", "UNLINK",	 "SETATTR", "PAGES",
					    "COMMIT", "DISCARD", "GROUP",   "MKDIR",
					    "RMDIR",  "RENAME",	 "XATTR"};
	struct wrep_description d;

	if (wrep_describe(buf, &d))
		return;
	if (index > last_index)
		note_file(index, &d);
	sim_trace("delivers %" PRIu64 " term=%" PRIu64 " %s id=%" PRIu64 " base=%" PRIu64
		  " pages=%u %s %s",
		  index, term, d.kind < sizeof kinds / sizeof *kinds ? kinds[d.kind] : "?", d.db_id,
		  d.base_version, d.pages, d.name, d.to);
	wrep_description_clear(&d);
}

static int on_deliver(void *ctx, uint64_t index, uint64_t term, struct rlog_buf *buf,
		      struct rlog_request *req)
{
	const unsigned node = sim_machine()->node->index;
	int rv;

	note_entry(index, term, buf);
	sim_witness_read(&(struct rlog_kept){index, term, buf->data, buf->len});
	check_order(node, index);
	sim_settings_committed(index, buf);
	rv = sim_plant_drops_entry(req) ? 0
					: of_node[node].product.deliver(ctx, index, term, buf, req);
	if (rv == -EAGAIN) {
		sim_trace("entry %" PRIu64 " is not taken yet", index);
		return rv;
	}
	note_lag(node, entries[index].first_at);
	of_node[node].delivered = index;
	of_node[node].may_jump = false;
	sim_settings_delivered(ctx, index);
	return rv;
}

SIM_WRAPS(rlog_open);
int __wrap_rlog_open(struct rlog **out, const struct rlog_config *config,
		     char errmsg[RLOG_ERRMSG_SIZE])
{
	const unsigned node = sim_machine()->node->index;
	struct rlog_config watched = *config;

	sim_daemons[node].installed_ns = 0;
	of_node[node].product = config->cb;
	of_node[node].may_jump = true;
	if (!has_left)
		watched.cb.deliver = on_deliver;
	watched.segment_bytes = sim_segment_bytes();
	return __real_rlog_open(out, &watched, errmsg);
}

/* A node never needs a fetch while the first segment, which is made with the log, is in use. */
SIM_WRAPS(rlog_log_create);
int __wrap_rlog_log_create(struct rlog_disk *d, const struct rlog_log_options *options,
			   const struct rlog_record *first, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log_options small = *options;

	small.segment_bytes = sim_segment_bytes();
	return __real_rlog_log_create(d, &small, first, errmsg);
}

SIM_WRAPS(rlog_log_set_contradicted);
int __wrap_rlog_log_set_contradicted(struct rlog_log *l, bool is_contradicted)
{
	if (is_contradicted)
		sim_finding("node %u finds that a leader contradicts its committed entries",
			    sim_machine()->node->index);
	return __real_rlog_log_set_contradicted(l, is_contradicted);
}

SIM_WRAPS(rlog_install);
int __wrap_rlog_install(struct rlog *log, struct rlog_buf *image, struct rlog_buf *payload)
{
	const unsigned node = sim_machine()->node->index;
	const uint64_t before_ns = sim_daemons[node].installed_ns;
	int rv;

	of_node[node].may_jump = true;
	sim_daemons[node].installed_ns = SIM_NEVER;
	rv = __real_rlog_install(log, image, payload);
	sim_daemons[node].installed_ns = rv ? before_ns : sim_now();
	if (!rv)
		sim_count("raft: snapshots installed");
	return rv;
}

SIM_WRAPS(rlog_snapshot);
int __wrap_rlog_snapshot(struct rlog *log, uint64_t index, struct rlog_buf *payload,
			 uint64_t keep_bytes)
{
	const int rv = __real_rlog_snapshot(log, index, payload, keep_bytes);

	sim_trace("snapshot at %" PRIu64 ": %s", index, rv ? strerror(-rv) : "taken");
	if (!rv)
		sim_count("raft: snapshots taken");
	return rv;
}

/* The node's writers fail during the snapshot transfer. residents.c checks that their handles stay. */
SIM_WRAPS(wrep_fetch_offered);
void __wrap_wrep_fetch_offered(struct wrep *w, uint64_t leader)
{
	const struct sim_node *node = sim_machine()->node;
	struct sim_daemon *d = &sim_daemons[node->index];

	if (d->whole_life == node->life)
		d->outrun_life = node->life;
	__real_wrep_fetch_offered(w, leader);
}

static bool has_sound_disk(const struct sim_node *node)
{
	return !node->flipped_since && !node->failed_since;
}

static bool *harmed(uint64_t id)
{
	is_harmed = reach(is_harmed, &harmed_room, id, sizeof *is_harmed);
	return &is_harmed[id];
}

/* On a sound disk, a file gets its first mark from a snapshot transfer that skips it. */
SIM_WRAPS(wrep_damage_mark_set);
int __wrap_wrep_damage_mark_set(struct wrep *w, uint64_t id)
{
	struct sim_node *node = sim_machine()->node;

	if (has_sound_disk(node) && !*harmed(id))
		sim_finding("file %" PRIu64 " is marked as damaged, and no disk has harmed it", id);
	if (has_sound_disk(node) && !node->skipped_life) {
		node->skipped_life = node->life;
		sim_count("disk: nodes whose transfer skipped a damaged file");
	}
	return __real_wrep_damage_mark_set(w, id);
}

static void judge_damage(const char *reason, const struct wrep_db *db)
{
	const struct sim_node *node = sim_machine()->node;

	if (!db)
		return;
	if (has_sound_disk(node) &&
	    !(node->skipped_life && db->local.is_suspect && *harmed(db->id)))
		sim_finding("%s is found damaged on a sound disk: %s", db->name,
			    reason ? reason : "again");
	*harmed(db->id) = true;
	sim_count("disk: damage found");
}

SIM_WRAPS(wrep_damage_found);
void __wrap_wrep_damage_found(struct wrep *w, const char *reason, struct wrep_db *db)
{
	judge_damage(reason, db);
	__real_wrep_damage_found(w, reason, db);
}

SIM_WRAPS(wrep_fetch_wanted);
void __wrap_wrep_fetch_wanted(struct wrep *w, const char *reason, struct wrep_db *db)
{
	judge_damage(reason, db);
	sim_nemesis_node_fetches(sim_machine()->node);
	__real_wrep_fetch_wanted(w, reason, db);
}
