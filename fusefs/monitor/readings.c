/* Takes the readings (readings.h).
 *
 * A thread that waits for the disk may hold nearly any lock. So readings that may be partial are taken by a thread of their own.
 * The caller abandons that thread once the node is known to hang, and tries again with less.
 */
#include <pthread.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include "core/catch_up.h"
#include "monitor/internal.h"
#include "monitor/missed.h"
#include "scope.h"

#define LOOK_NS (250 * RLOG_NS_PER_MS)

static void take(const struct fsd_monitor *m, struct fsd_readings *r)
{
	struct fsd *fs = m->fs;
	struct wrep *w = fs->wrep;

	r->is_listed = r->lists_databases &&
		       !wrep_databases(w, &r->databases, &r->database_count, &r->files);
	rlog_status(wrep_log(w), &r->raft);
	wrep_health(w, &r->health);
	rlog_tls_state(m->tls, &r->tls);
	if (r->tls.has_certificates)
		rlog_tls_expiry(m->tls, &r->expiry);
	if (r->is_for_status) {
		fsd_opens_reason(fs, r->opens_wait_for);
		r->leads = wrep_leads(w) && !m->identity->is_tiebreaker;
		r->can_write = !fs->read_only && !fs->removed && !m->identity->is_tiebreaker &&
			       !fs->awaits_mode && wrep_is_ready(w) && wrep_may_write(w);
	}
	m->read_daemon(fs, r);
	fsd_expected_read(m, &r->raft, &r->health, &r->expected);
	r->is_troubled = fsd_monitor_trouble(m, &r->trouble);
	r->space = fsd_monitor_space(m);
	wrep_delegations_count(w, &r->delegations);
	r->is_delegating = wrep_delegating(w);
	wrep_reads_status(w, &r->reads);
	r->commit_delays = wrep_commit_delays(w);
	r->log_write_delays = rlog_write_delays(wrep_log(w));
	r->archives = fsd_archives_json(m->state_fd);
	r->missed_commits = fsd_missed_json(m->state_fd);
}

/* ---- on a node that hangs ---- */

struct job {
	const struct fsd_monitor *m;
	struct fsd_readings r;
	enum { RUNS, DONE, ABANDONED } state; /* under the lock; an abandoned job frees itself */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
static unsigned abandoned[2] GUARDED_BY(lock); /* by `lists_databases` */
static bool has_stopped GUARDED_BY(lock);

static void *run(void *arg)
{
	struct job *job = arg;

	prctl(PR_SET_NAME, "fsd-readings");
	take(job->m, &job->r);
	LOCK_SCOPE(lock);
	if (job->state == ABANDONED) {
		abandoned[job->r.lists_databases]--;
		fsd_readings_clear(&job->r);
		free(job);
	} else {
		job->state = DONE;
	}
	pthread_cond_broadcast(&ended);
	return NULL;
}

static bool hangs(const struct fsd_monitor *m, struct fsd_trouble *trouble)
{
	return fsd_monitor_trouble(m, trouble) &&
	       (trouble->disk_hung_seconds || trouble->stuck_seconds);
}

/* Waits for the job. False: it is abandoned, because of `*trouble`. */
static bool await(struct job *job, struct fsd_trouble *trouble)
{
	LOCK_SCOPE(lock);
	do {
		struct timespec until;

		clock_gettime(CLOCK_MONOTONIC, &until);
		until.tv_nsec += LOOK_NS;
		until.tv_sec += until.tv_nsec / (long)RLOG_NS_PER_S;
		until.tv_nsec %= (long)RLOG_NS_PER_S;
		while (job->state == RUNS &&
		       !pthread_cond_clockwait(&ended, &lock, CLOCK_MONOTONIC, &until))
			continue;
		if (job->state == DONE)
			return true;
	} while (has_stopped || !hangs(job->m, trouble));
	job->state = ABANDONED;
	abandoned[job->r.lists_databases]++;
	return false;
}

/* Does the node still hang, while an abandoned thread waits for the same readings? Another one would only wait too. */
static bool is_futile(const struct fsd_monitor *m, const struct fsd_readings *r,
		      struct fsd_trouble *trouble)
{
	LOCK_SCOPE(lock);
	return abandoned[r->lists_databases] && hangs(m, trouble);
}

/* Takes the readings in a thread that can be abandoned. False: `r` is unchanged because of `*trouble`. */
static bool try_to_take(const struct fsd_monitor *m, struct fsd_readings *r,
			struct fsd_trouble *trouble)
{
	struct job *job;
	pthread_t thread;

	if (is_futile(m, r, trouble))
		return false;
	job = malloc(sizeof(*job));
	if (job)
		*job = (struct job){m, *r, RUNS};
	if (!job || pthread_create(&thread, NULL, run, job)) {
		take(m, r);
	} else if (await(job, trouble)) {
		pthread_join(thread, NULL);
		*r = job->r;
	} else {
		pthread_detach(thread);
		return false;
	}
	free(job);
	return true;
}

void fsd_readings_take(const struct fsd_monitor *m, struct fsd_readings *r)
{
	struct fsd_trouble trouble, later;

	if (!r->may_be_partial) {
		take(m, r);
		return;
	}
	if (try_to_take(m, r, &trouble))
		return;
	r->omission = FSD_OMITS_DATABASES;
	r->lists_databases = false;
	if (!try_to_take(m, r, &later)) {
		r->omission = FSD_OMITS_MOST;
		rlog_status(wrep_log(m->fs->wrep), &r->raft);
	}
	r->is_troubled = true;
	r->trouble = trouble;
}

void fsd_readings_stop(void)
{
	LOCK_SCOPE(lock);
	has_stopped = true;
	while (abandoned[false] || abandoned[true])
		pthread_cond_wait(&ended, &lock);
}

void fsd_readings_clear(struct fsd_readings *r)
{
	free(r->databases);
	json_decref(r->archives);
	json_decref(r->missed_commits);
	json_decref(r->revoked);
	fsd_expected_clear(&r->expected);
	json_decref(r->paths);
	json_decref(r->locks);
	json_decref(r->facts);
	json_decref(r->starts);
	json_decref(r->machines);
	json_decref(r->tour);
}
