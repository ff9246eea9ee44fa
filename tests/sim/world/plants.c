#include "world/plants.h"

#include <raft.h>
#include <string.h>
#include "base/work.h"
#include "log/segment.h"
#include "lossy/disk.h"

const struct sim_plant sim_world_plants[] = {
	{"ack-before-majority", "a leader commits what only its own disk has"},
	{"vote-for-stale-log", "a node votes for a candidate that lacks entries"},
	{"log-not-synced", "writes to the Raft log stay in the disk's cache"},
	{"files-not-synced", "a snapshot does not sync the databases"},
	{"hashes-not-synced", "a snapshot does not sync the page hashes"},
	{"names-not-synced", "syncing a directory does nothing"},
	{"apply-out-of-order", "the applier takes two entries in the wrong order"},
	{"entry-not-applied", "a follower passes over an entry"},
	{"page-not-written", "the applier drops a write to a database"},
	{"reads-not-checked", "an application gets a damaged page"},
	{"buffer-leaked", "an entry's memory is never freed"},
	{NULL, NULL},
};

/* ---- Raft ---- */

SIM_WRAPS(raft_step);
int __wrap_raft_step(struct raft *r, struct raft_event *event, struct raft_update *update)
{
	int rv;

	if (sim_planted("vote-for-stale-log") && event->type == RAFT_RECEIVE &&
	    event->receive.message->type == RAFT_REQUEST_VOTE)
		event->receive.message->request_vote.last_log_term = r->current_term + 1;
	rv = __real_raft_step(r, event, update);
	if (sim_planted("ack-before-majority") && r->state == RAFT_LEADER &&
	    !r->configuration_uncommitted_index && r->last_stored > r->commit_index)
		r->commit_index = r->last_stored;
	return rv;
}

SIM_WRAPS(rlog_buf_unref);
void __wrap_rlog_buf_unref(struct rlog_buf *buf)
{
	if (!sim_planted("buffer-leaked") || !sim_one_in(500))
		__real_rlog_buf_unref(buf);
}

/* ---- the disk ---- */

static const char *name_of(const struct sim_file *f)
{
	return f->volume == &f->machine->data ? disk_name(f->volume->disk, f->ino) : "";
}

static bool is_database(const struct sim_file *f)
{
	const char *dot = strrchr(name_of(f), '.');

	return dot && !strcmp(dot, ".db");
}

bool sim_plant_drops_sync(const struct sim_file *f)
{
	uint64_t seq;

	return (sim_planted("log-not-synced") && rlog_segment_name_parse(name_of(f), &seq)) ||
	       (sim_planted("files-not-synced") && is_database(f)) ||
	       (sim_planted("names-not-synced") && f->flags & O_DIRECTORY) ||
	       (sim_planted("hashes-not-synced") && !strncmp(name_of(f), "sums-", 5));
}

bool sim_plant_drops_write(const struct sim_file *f)
{
	return sim_planted("page-not-written") && !strcmp(sim_self()->name, "applier") &&
	       is_database(f) && sim_one_in(200);
}

/* ---- applying ---- */

bool sim_plant_drops_entry(const struct rlog_request *req)
{
	return sim_planted("entry-not-applied") && !req && sim_one_in(300);
}

/* Now and then the work for an entry is kept back until the next work has been queued. */
SIM_WRAPS(wrep_queue_push);
void __wrap_wrep_queue_push(struct wrep_queue *q, struct wrep_work *work)
{
	static struct kept {
		struct wrep_work *work;
		unsigned life;
	} kept_of[SIM_NODES_MAX];
	const struct sim_node *node = sim_machine()->node;
	struct kept *kept = &kept_of[node->index];
	struct wrep_work *earlier = kept->life == node->life ? kept->work : NULL;

	clients_work_queued(node, work);
	*kept = (struct kept){.life = node->life};
	if (sim_planted("apply-out-of-order") && !earlier && work->index && !work->is_awaited &&
	    sim_leader() != node && sim_in_trouble() && sim_one_in(20)) {
		kept->work = work;
		return;
	}
	__real_wrep_queue_push(q, work);
	if (earlier)
		__real_wrep_queue_push(q, earlier);
}
