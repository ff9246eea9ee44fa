/* What this node has to say: log lines, what is damaged, why it cannot go on. */
#include "base/report.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "advice.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/wrep.h"

#define DAMAGE_LINES 30 /* a minute */

struct wrep_report {
	/* For wrep_health(): */
	pthread_mutex_t lock; /* a leaf */
	unsigned damages GUARDED_BY(lock);
	char last_damage[WREP_DAMAGE_SIZE] GUARDED_BY(lock);
	int64_t last_damage_at GUARDED_BY(lock);
	struct rlog_allowance damage_lines GUARDED_BY(lock);
	_Atomic bool has_xattrs;

	_Atomic uint64_t no_space_ms;	    /* when a write last found the disk full; 0: never */
	_Atomic uint64_t no_space_since_ms; /* when the first of these writes did */
	struct rlog_allowance no_space_lines, leader_space_lines;
	_Atomic bool is_nearly_full, is_exhausted;
	_Atomic uint64_t written_bytes; /* since the free space was checked */
};

int wrep_report_new(struct wrep *w)
{
	w->report = calloc(1, sizeof *w->report);
	if (!w->report)
		return -ENOMEM;
	pthread_mutex_init(&w->report->lock, NULL);
	return 0;
}

void wrep_report_free(struct wrep *w)
{
	if (w->report)
		pthread_mutex_destroy(&w->report->lock);
	free(w->report);
}

void wrep_report_xattrs(struct wrep *w)
{
	w->report->has_xattrs = true;
}

void wrep_logf(struct wrep *w, char level, const char *format, ...)
{
	char line[3 * WREP_PATH_MAX]; /* two names, and what is said of them */
	va_list ap;

	va_start(ap, format);
	vsnprintf(line, sizeof line, format, ap);
	va_end(ap);
	w->config.host.log(w->config.host_ctx, level, line);
}

void wrep_damagef(struct wrep *w, bool is_new, const char *format, ...)
{
	char line[sizeof w->report->last_damage];
	bool may_log; /* who reads a damaged page, and cannot get another one, does it again and again */
	va_list ap;

	va_start(ap, format);
	vsnprintf(line, sizeof line, format, ap);
	va_end(ap);
	pthread_mutex_lock(&w->report->lock);
	w->report->damages += is_new;
	memcpy(w->report->last_damage, line, sizeof line);
	w->report->last_damage_at = time(NULL);
	may_log = rlog_allowance_take(&w->report->damage_lines, rlog_clock_ms(), DAMAGE_LINES,
				      RLOG_MINUTE_MS);
	pthread_mutex_unlock(&w->report->lock);
	if (may_log)
		w->config.host.log(w->config.host_ctx, 'E', line);
}

const char *wrep_why_no_writes(struct wrep *w)
{
	struct rlog_status status;
	unsigned voters = 0, connected = 0;
	bool leads, reaches_leader = false;

	rlog_status(w->log, &status);
	leads = status.view.role == RLOG_LEADER;
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		voters += m->role == RLOG_VOTER;
		connected += m->role == RLOG_VOTER && m->connected;
		reaches_leader |= m->id == status.view.leader_id && m->connected;
	}
	if (status.removed)
		return "this node was removed from the cluster; write on a member";
	/* A leader keeps its role for a while after it has lost its majority. */
	if (!reaches_leader || (leads && 2 * connected <= voters))
		return "this node reaches no majority of the voters, or they are electing a leader; "
		       "start the missing nodes, and check the network";
	if (leads || w->config.follow_writer)
		return "this node cannot write now; 'dqlitefs status' shows why";
	return "this node is not the leader; write on the leader";
}

void wrep_health(struct wrep *w, struct wrep_health *out)
{
	const bool disk_full = wrep_disk_is_full(w);

	memset(out, 0, sizeof *out);
	pthread_mutex_lock(&w->lock);
	out->state = wrep_fetching(w)	? WREP_FETCHING
		     : wrep_is_ready(w) ? WREP_SERVING
					: WREP_CATCHING_UP;
	out->leader_id = w->leadership.view.leader_id;
	pthread_mutex_unlock(&w->lock);
	out->compared_bytes = atomic_load(&w->transfer.compared_bytes);
	out->fetched_bytes = atomic_load(&w->transfer.fetched_bytes);
	out->fetched_files = atomic_load(&w->transfer.fetched_files);
	out->bytes_to_compare = atomic_load(&w->transfer.bytes_to_compare);
	out->files_to_fetch = atomic_load(&w->transfer.files_to_fetch);
	out->repairs = atomic_load(&w->transfer.repairs);
	out->fetches = atomic_load(&w->transfer.fetches);
	pthread_mutex_lock(&w->report->lock);
	out->damages = w->report->damages;
	memcpy(out->last_damage, w->report->last_damage, sizeof out->last_damage);
	out->last_damage_at = w->report->last_damage_at;
	out->has_xattrs = w->report->has_xattrs;
	out->disk_full = disk_full;
	pthread_mutex_unlock(&w->report->lock);
}

void wrep_fatalf(struct wrep *w, const char *format, ...)
{
	char line[1024];
	va_list ap;

	va_start(ap, format);
	vsnprintf(line, sizeof line, format, ap);
	va_end(ap);
	wrep_writers_keep_out(w);
	if (wrep_phase_fail(w))
		w->config.host.fatal(w->config.host_ctx, line);
}

#define NO_SPACE_MS 5000 /* for so long after an application met it */

#define NO_SPACE_LOG_MS 60000 /* between two lines that tell of it */

void wrep_space_missed(struct wrep *w)
{
	const uint64_t now_ms = wrep_now_ms();

	if (!wrep_has_no_space(w))
		atomic_store(&w->report->no_space_since_ms, now_ms);
	atomic_store(&w->report->no_space_ms, now_ms);
}

int wrep_space_asked(struct wrep *w, int rc)
{
	if (rc != -ENOSPC && rc != -EDQUOT)
		return rc;
	wrep_space_missed(w);
	if (rlog_allowance_take(&w->report->no_space_lines, wrep_now_ms(), 1, NO_SPACE_LOG_MS))
		wrep_logf(w, 'E', "disk full, applications get errors: free some space");
	return rc;
}

void wrep_space_refused(struct wrep *w)
{
	bool leads;

	pthread_mutex_lock(&w->lock);
	leads = w->leadership.view.role == RLOG_LEADER;
	pthread_mutex_unlock(&w->lock);
	if (leads)
		wrep_space_asked(w, -ENOSPC);
	else if (rlog_allowance_take(&w->report->leader_space_lines, wrep_now_ms(), 1,
				     NO_SPACE_LOG_MS))
		wrep_logf(
			w, 'E',
			"the leader's disk is full, applications get errors: free some space there");
}

bool wrep_has_no_space(const struct wrep *w)
{
	const uint64_t at = atomic_load(&w->report->no_space_ms);

	return at && wrep_now_ms() - at < NO_SPACE_MS;
}

#define ROLLBACK_MS 2000 /* for a refused transaction to free its space */

bool wrep_is_too_full_to_lead(struct wrep *w)
{
	uint64_t due_ms;
	bool leads;

	if (!wrep_has_no_space(w) && !w->room.lacks_inodes)
		return false;
	pthread_mutex_lock(&w->lock);
	leads = w->leadership.view.role == RLOG_LEADER;
	pthread_mutex_unlock(&w->lock);
	if (!leads || !wrep_has_no_space(w))
		return !leads;
	due_ms = atomic_load(&w->report->no_space_since_ms) + ROLLBACK_MS;
	return atomic_load(&w->report->no_space_ms) >= due_ms ||
	       (wrep_now_ms() >= due_ms && atomic_load(&w->report->is_exhausted));
}

#define NEARLY_FULL (64u << 20)
#define EXHAUSTED (16u << 20) /* ordinary commits may fail below this */
#define LOOK_BYTES (8u << 20) /* are written between two looks; several applications may be at it */

void wrep_space_look(struct wrep *w)
{
	const bool is_nearly_full = wrep_ask_room(w->config.data_fd, NEARLY_FULL) != 0;

	atomic_store(&w->report->written_bytes, 0);
	atomic_store(&w->report->is_nearly_full, is_nearly_full);
	atomic_store(&w->report->is_exhausted,
		     is_nearly_full && wrep_ask_room(w->config.data_fd, EXHAUSTED) != 0);
}

bool wrep_space_is_short(struct wrep *w, size_t bytes)
{
	if (atomic_fetch_add(&w->report->written_bytes, bytes) > LOOK_BYTES)
		wrep_space_look(w);
	return atomic_load(&w->report->is_nearly_full);
}

bool wrep_log_is_cut_short(const struct wrep *w)
{
	return atomic_load(&w->report->is_nearly_full) || wrep_disk_is_full(w);
}

bool wrep_disk_is_full(const struct wrep *w)
{
	struct rlog_status log;

	rlog_status(w->log, &log);
	return log.disk_full || wrep_has_no_space(w) || w->room.lacks_inodes;
}
