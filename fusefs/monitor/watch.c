/* Looks at the node every second, and tells what has changed (events.h): who leads, the members, the databases, the disk,
 * damage, the certificate. It also stops a node from serving once that was removed from the cluster.
 *
 * A change of leader is told at once. Where leadership moves many times a minute, one event stands for several.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "base/contact.h"
#include "base/log.h"
#include "base/task.h"
#include "base/values.h"
#include "core/handle.h"
#include "guarded.h"
#include "monitor/internal.h"
#include "monitor/vitals.h"

/* ---- databases that were created, removed or given up as damaged -------------------------------- */

#define SHARE 100  /* looks take at most one in so many parts of the time */
#define EVENTS 20u /* of one look; then how many more */

struct known {
	char *name;
	bool damaged;
	bool is_file; /* a regular one, which is listed only while it is damaged or lags */
};

struct listing {
	const struct fsd_monitor *m;
	struct known *all; /* by name */
	size_t count;
	bool has_looked;
	uint64_t next_ms;
	_Atomic bool has_damage, has_backlog, has_refusal; /* in any of them */
	_Atomic bool has_running_repair, has_waiting_repair, has_failed_repair;
	_Atomic uint64_t waits_ms; /* the longest wait for a delegation */
};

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

static void sum_up(struct listing *l, const struct wrep_db_status *dbs, size_t count)
{
	bool has_damage = false, has_backlog = false, has_refusal = false;
	bool has_running_repair = false, has_waiting_repair = false, has_failed_repair = false;
	uint64_t waits_ms = 0;

	for (size_t i = 0; i < count; i++) {
		if (dbs[i].delegation.waits_ms > waits_ms)
			waits_ms = dbs[i].delegation.waits_ms;
		has_damage |= dbs[i].repair == WREP_REPAIR_NO_COPY;
		has_running_repair |= dbs[i].repair == WREP_REPAIR_RUNNING;
		has_waiting_repair |= dbs[i].repair == WREP_REPAIR_MEMBER_SILENT;
		has_failed_repair |= dbs[i].repair == WREP_REPAIR_DISK_FULL ||
				     dbs[i].repair == WREP_REPAIR_FAILED;
		has_backlog |= dbs[i].backlog_bytes > 0;
		has_refusal |= dbs[i].cipher_refusal != NULL;
	}
	l->waits_ms = waits_ms;
	l->has_damage = has_damage;
	l->has_running_repair = has_running_repair;
	l->has_waiting_repair = has_waiting_repair;
	l->has_failed_repair = has_failed_repair;
	l->has_backlog = has_backlog;
	l->has_refusal = has_refusal;
}

/* The present databases as a new array, sorted by name. NULL: out of memory, or there are none. */
static struct known *list(struct listing *l, size_t *count)
{
	struct wrep_files_status files;
	struct wrep_db_status *dbs;
	struct known *all;

	if (wrep_databases(l->m->fs->wrep, &dbs, count, &files))
		return NULL;
	sum_up(l, dbs, *count);
	all = calloc(*count + 1, sizeof(*all));
	for (size_t i = 0; all && i < *count; i++) {
		all[i] = (struct known){strdup(dbs[i].name), dbs[i].repair == WREP_REPAIR_NO_COPY,
					!strcmp(dbs[i].mode, "file")};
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

static void tell_change(struct listing *l, unsigned *events, const char *kind, const char *name)
{
	const struct fsd_event event = {.kind = kind, .database = name};

	if (++*events > EVENTS)
		return;
	if (!strcmp(kind, "database-damaged"))
		fsd_events_add(l->m->events, &event,
			       "%s is damaged, and no other node has a copy: see the daemon log",
			       name);
	else
		fsd_events_add(l->m->events, &event, "%s %s", name,
			       !strcmp(kind, "database-made") ? "was created" : "was removed");
}

/* Adds events for the databases that were created, removed or damaged since the last listing. Both listings are sorted. */
static void compare(struct listing *l, const struct known *now, size_t count)
{
	unsigned events = 0;
	size_t i = 0, j = 0;

	while (i < l->count || j < count) {
		const int order = i == l->count ? 1
				  : j == count	? -1
						: strcmp(l->all[i].name, now[j].name);

		if (order < 0 && !l->all[i].is_file)
			tell_change(l, &events, "database-removed", l->all[i].name);
		else if (order > 0 && !now[j].is_file)
			tell_change(l, &events, "database-made", now[j].name);
		if (order >= 0 && now[j].damaged && (order > 0 || !l->all[i].damaged))
			tell_change(l, &events, "database-damaged", now[j].name);
		i += order <= 0;
		j += order >= 0;
	}
	if (events > EVENTS)
		fsd_events_add(l->m->events, &(struct fsd_event){.kind = "databases-changed"},
			       "%u more databases were created, removed or found damaged",
			       events - EVENTS);
}

/* Lists the databases, and reports changes since the previous call. After a slow listing, it skips some calls. [one thread] */
static void listing_look(struct listing *l)
{
	const uint64_t begin_ms = rlog_clock_ms();
	struct known *now;
	size_t count = 0;

	if (begin_ms < l->next_ms)
		return;
	now = list(l, &count);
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

/* ---- the node ----------------------------------------------------------------------------------- */

#define LOOK_MS 1000
#define NO_LEADER_MS 2000 /* an election is over by then */
#define LEAD_EVENTS 20	  /* a minute */
#define STALE_EVENTS 6	  /* a minute */
#define GONE_LOOKS 2	  /* for so many a member is not connected that is gone */
#define EXPIRED 4	  /* of closeness() */
#define LAG_LOOKS \
	5 /* a member lags that has lacked for so many what was committed so many before */
#define TOLD UINT32_MAX

/* The leadership, as the loop of raftlog has last reported it. */
struct lead {
	uint64_t leader, term; /* this node counts as the leader once it may write */
	uint64_t since_ms;
	uint64_t last;	   /* the latest leader, also while there is none */
	unsigned moves;	   /* changes of leader since the last event */
	const char *given; /* why this node hands over; NULL: it does not */
	bool forsook;	   /* this node stepped down without a majority */
};

struct member {
	struct rlog_member now;
	unsigned gone, lags; /* for how many looks in a row; TOLD once there was an event */
	bool is_closed;	     /* its port was closed, by the last event */
};

struct fsd_watch {
	const struct fsd_monitor *m;
	struct fsd_task task;
	pthread_mutex_t lock;
	struct lead lead GUARDED_BY(lock);

	/* the task's own: what was told, or found the last time */
	uint64_t leader, term;
	struct rlog_allowance lead_events;
	struct rlog_status status;
	struct member members[RLOG_MEMBERS_MAX];
	unsigned member_count;
	uint64_t committed[LAG_LOOKS]; /* the latest first */
	struct wrep_health health;
	bool has_looked, was_damaged, is_stale;
	bool was_out_of_touch; /* since the last sample of the history */
	uint64_t stale_periods;
	struct rlog_allowance stale_events;
	unsigned looks;
	uint64_t next_look_ms;
	unsigned expires; /* as closeness() says */
	struct listing databases;
};

bool fsd_monitor_init(struct fsd_monitor *m)
{
	fsd_installed_init();
	m->watch = calloc(1, sizeof(*m->watch));
	if (!m->watch)
		return false;
	m->watch->m = m->watch->databases.m = m;
	pthread_mutex_init(&m->watch->lock, NULL);
	m->vitals = fsd_vitals_new(m);
	m->history = fsd_history_new(m->fs);
	m->expectations = fsd_expectations_new(m);
	return m->vitals && m->history && m->expectations;
}

json_t *fsd_monitor_unlisted(const struct fsd_monitor *m)
{
	const struct listing *l = &m->watch->databases;

	return json_pack("{s:b, s:b, s:b, s:b, s:b, s:b}", "damaged", (int)l->has_damage, "backlog",
			 (int)l->has_backlog, "refused", (int)l->has_refusal, "repair_runs",
			 (int)l->has_running_repair, "repair_waits", (int)l->has_waiting_repair,
			 "repair_failed", (int)l->has_failed_repair);
}

uint64_t fsd_monitor_longest_wait_ms(const struct fsd_monitor *m)
{
	return m->watch->databases.waits_ms;
}

/* ---- who leads ----------------------------------------------------------------------------------- */

void fsd_monitor_viewed(struct fsd_monitor *m, const struct rlog_view *view)
{
	struct fsd_watch *w = m->watch;
	const uint64_t self = m->identity->node;
	const bool leads = view->role == RLOG_LEADER && view->ready;
	const uint64_t leader = leads ? self : view->leader_id == self ? 0 : view->leader_id;

	pthread_mutex_lock(&w->lock);
	if (leader != w->lead.leader) {
		if (w->lead.leader == self)
			w->lead.forsook = !leader && view->term == w->lead.term;
		if (leads)
			w->lead.given = NULL;
		w->lead.leader = leader;
		w->lead.since_ms = rlog_clock_ms();
		w->lead.moves += leader && leader != w->lead.last;
		w->lead.last = leader ? leader : w->lead.last;
		fsd_task_schedule(&w->task, 0);
	}
	w->lead.term = view->term;
	pthread_mutex_unlock(&w->lock);
}

void fsd_monitor_gives(struct fsd_monitor *m, const char *why)
{
	pthread_mutex_lock(&m->watch->lock);
	m->watch->lead.given = why;
	pthread_mutex_unlock(&m->watch->lock);
}

static const struct rlog_member *find(const struct rlog_status *status, uint64_t id)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == id)
			return &status->members[i];
	return NULL;
}

static const char *address_of(const struct rlog_status *status, uint64_t id)
{
	const struct rlog_member *member = find(status, id);

	if (member)
		return member->address;
	return id == status->view.leader_id && status->leader_address[0]
		       ? status->leader_address
		       : "an address not known yet";
}

static void tell_won(struct fsd_watch *w, const struct lead *lead, const char *others)
{
	const struct fsd_event event = {.kind = "lead-won", .node = w->m->identity->node};
	const struct rlog_member *former = find(&w->status, w->leader);

	if (!w->leader && lead->term == w->term)
		fsd_events_add(w->m->events, &event,
			       "this node is the leader again: a majority answers%s", others);
	else if (former && former->id != w->m->identity->node)
		fsd_events_add(w->m->events, &event,
			       "this node is the leader in term %" PRIu64
			       ": elected after %08" PRIx64 " at %s%s%s",
			       lead->term, former->id, former->address,
			       former->connected ? "" : ", which is not connected", others);
	else
		fsd_events_add(w->m->events, &event,
			       "this node is the leader in term %" PRIu64 ": elected%s", lead->term,
			       others);
}

static void tell_other(struct fsd_watch *w, const struct lead *lead, const char *others)
{
	const bool lost = w->leader == w->m->identity->node;
	const struct fsd_event event = {.kind = lost ? "lead-lost" : "lead-moved",
					.node = lead->leader};

	fsd_events_add(w->m->events, &event,
		       "%08" PRIx64 " at %s is the leader in term %" PRIu64 "%s%s%s", lead->leader,
		       address_of(&w->status, lead->leader), lead->term, lost ? ": " : "",
		       !lost	       ? ""
		       : lead->given   ? lead->given
		       : lead->forsook ? "a majority did not answer this node"
				       : "it was elected",
		       others);
}

static void tell_lead(struct fsd_watch *w)
{
	const uint64_t now = rlog_clock_ms();
	char others[64] = "", advice[FSD_ADVICE_SIZE];
	struct lead lead;

	pthread_mutex_lock(&w->lock);
	lead = w->lead;
	pthread_mutex_unlock(&w->lock);
	if (lead.leader == w->leader || (!lead.leader && now - lead.since_ms < NO_LEADER_MS))
		return;
	if (!rlog_allowance_take(&w->lead_events, now, LEAD_EVENTS, RLOG_MINUTE_MS))
		return; /* a later look tells where it is then */
	if (lead.moves > 1)
		snprintf(others, sizeof(others), " (leadership has moved %u times)", lead.moves);
	rlog_status(wrep_log(w->m->fs->wrep), &w->status);
	if (lead.leader == w->m->identity->node)
		tell_won(w, &lead, others);
	else if (lead.leader)
		tell_other(w, &lead, others);
	else
		fsd_events_add(w->m->events, &(struct fsd_event){.kind = "lead-none"},
			       "this node has no leader, so no application can write on it: %s",
			       fsd_contact_advice(&w->status, advice));
	w->leader = lead.leader;
	w->term = lead.term;
	pthread_mutex_lock(&w->lock);
	w->lead.moves -= lead.moves;
	w->lead.given = NULL;
	pthread_mutex_unlock(&w->lock);
}

/* ---- the members --------------------------------------------------------------------------------- */

static void tell_member(struct fsd_watch *w, const char *kind, const struct rlog_member *m,
			const char *what)
{
	fsd_events_add(w->m->events, &(struct fsd_event){.kind = kind, .node = m->id},
		       "%08" PRIx64 " at %s %s", m->id, m->address, what);
}

static void compare_member(struct fsd_watch *w, struct member *known, const struct rlog_member *m)
{
	char text[64];

	if (known->now.role != m->role) {
		snprintf(text, sizeof(text), "is a %s now", fsd_member_role_word(m->role));
		tell_member(w, "member-role", m, text);
	}
	if (strcmp(known->now.address, m->address) != 0)
		tell_member(w, "member-address", m, "has moved to this address");
	known->now = *m;
	if (m->connected && known->gone == TOLD)
		tell_member(w, "member-back", m, "is connected again");
	if (m->connected) {
		known->gone = 0;
	} else if (known->gone != TOLD && ++known->gone == GONE_LOOKS) {
		tell_member(w, "member-gone", m,
			    "is not connected: check that it runs and is reachable");
		known->gone = TOLD;
	}
}

static void look_at_port(struct fsd_watch *w, struct member *known)
{
	const struct rlog_member *m = &known->now;
	const bool was_closed = known->is_closed;
	const char *what = m->is_self ? "is this node, and other nodes cannot connect to it"
				      : "runs, but this node cannot connect to it";

	known->is_closed = fsd_contact_is_closed(&w->status, m);
	if (!known->is_closed || was_closed)
		return;
	fsd_events_add(w->m->events, &(struct fsd_event){.kind = "port-closed", .node = m->id},
		       "%08" PRIx64 " at %s %s: " FSD_PORT_ADVICE, m->id, m->address, what);
	fsd_log('W', "%s %s: " FSD_PORT_ADVICE " node=%08" PRIx64, m->address, what, m->id);
}

/* On the leader, adds an event when the member begins to lag, and when it has caught up. */
static void look_at_lag(struct fsd_watch *w, struct member *known)
{
	const struct rlog_member *m = &known->now;

	if (w->status.view.role != RLOG_LEADER || !w->status.view.ready || !m->connected) {
		known->lags = 0;
	} else if (known->lags == TOLD && m->match_index >= w->committed[0]) {
		tell_member(w, "member-caught-up", m, "has caught up");
		known->lags = 0;
	} else if (known->lags != TOLD && m->match_index >= w->committed[LAG_LOOKS - 1]) {
		known->lags = 0;
	} else if (known->lags != TOLD && ++known->lags == LAG_LOOKS) {
		tell_member(w, "member-lags", m,
			    "is seconds behind: check its load, its disk and its network");
		known->lags = TOLD;
	}
}

static struct member *known_member(struct fsd_watch *w, uint64_t id)
{
	for (unsigned i = 0; i < w->member_count; i++)
		if (w->members[i].now.id == id)
			return &w->members[i];
	return NULL;
}

static void look_at_members(struct fsd_watch *w)
{
	const struct rlog_status *s = &w->status;
	struct member next[RLOG_MEMBERS_MAX];

	for (unsigned i = 0; i < s->member_count; i++) {
		const struct rlog_member *m = &s->members[i];
		struct member *known = known_member(w, m->id);

		next[i] = known ? *known : (struct member){.now = *m};
		if (!known && w->member_count)
			tell_member(w, "member-added", m, "joined the cluster");
		compare_member(w, &next[i], m);
		look_at_port(w, &next[i]);
		look_at_lag(w, &next[i]);
	}
	for (unsigned i = 0; i < w->member_count; i++)
		if (!find(s, w->members[i].now.id))
			tell_member(w, "member-removed", &w->members[i].now,
				    "was removed from the cluster");
	memcpy(w->members, next, s->member_count * sizeof(next[0]));
	w->member_count = s->member_count;
	memmove(w->committed + 1, w->committed, (LAG_LOOKS - 1) * sizeof(w->committed[0]));
	w->committed[0] = s->commit_index;
}

/* ---- this node ----------------------------------------------------------------------------------- */

static void tell(struct fsd_watch *w, const char *kind, const char *text)
{
	fsd_events_add(w->m->events, &(struct fsd_event){.kind = kind}, "%s", text);
}

static void look_at_databases(struct fsd_watch *w)
{
	const struct wrep_health last = w->health;
	const struct wrep_health *now = &w->health;

	wrep_health(w->m->fs->wrep, &w->health);
	if (now->damages != last.damages) {
		w->was_damaged = true;
		fsd_events_add(w->m->events, &(struct fsd_event){.kind = "damage-found"}, "%s",
			       now->last_damage);
	}
	if (now->fetches != last.fetches)
		tell(w, w->was_damaged ? "damage-repaired" : "fetched",
		     w->was_damaged ? "the damage was repaired from another node"
				    : "the snapshot transfer has finished");
	else if (now->repairs != last.repairs)
		tell(w, "damage-repaired", "the damage was repaired from another node");
	if (now->fetches != last.fetches || now->repairs != last.repairs)
		w->was_damaged = false;
	if (now->state == WREP_SERVING && (last.state != WREP_SERVING || !w->has_looked))
		tell(w, "ready", "applications can open databases");
	else if (now->state != WREP_SERVING && last.state == WREP_SERVING)
		tell(w, "waits", "applications wait to open databases while this node catches up");
	if (now->state == WREP_SERVING)
		listing_look(&w->databases);
}

/* Adds an event when the node becomes stale, and when it is fresh again. The first stale period is the node's start, which has
 * its own event. A period may be over before the look that finds it. */
static void look_at_reads(struct fsd_watch *w)
{
	struct wrep_reads_status reads;

	wrep_reads_status(w->m->fs->wrep, &reads);
	if (!w->is_stale && reads.stale_periods > 1 && reads.stale_periods != w->stale_periods) {
		if (!rlog_allowance_take(&w->stale_events, rlog_clock_ms(), STALE_EVENTS,
					 RLOG_MINUTE_MS))
			return; /* a later look tells */
		w->is_stale = true;
		fsd_events_add(w->m->events, &(struct fsd_event){.kind = "stale"},
			       "this node has become stale, so its reads %s: %s",
			       w->m->fs->strict_reads ? "wait" : "may return old data",
			       fsd_freshness_reason(reads.staleness ? reads.staleness
								    : reads.last_cause));
	}
	if (w->is_stale && !reads.staleness) {
		w->is_stale = false;
		tell(w, "fresh", "this node has caught up, and its reads are fresh again");
	}
	w->stale_periods = reads.stale_periods;
}

/* How close the end of the certificates is: 0 is far, EXPIRED is over. */
static unsigned closeness(const struct rlog_tls_expiry *expiry)
{
	static const int64_t days[] = {7, 1, 0};
	const int64_t left = expiry->expires - time(NULL);
	unsigned close = 1;

	if (!expiry->warning[0])
		return 0;
	while (close < EXPIRED && left <= days[close - 1] * 24 * 3600)
		close++;
	return close;
}

static void look_at_certificate(struct fsd_watch *w)
{
	struct rlog_tls_expiry expiry;
	unsigned now;

	if (!w->m->tls)
		return;
	rlog_tls_expiry(w->m->tls, &expiry);
	now = closeness(&expiry);
	if (now > w->expires)
		fsd_events_add(w->m->events, &(struct fsd_event){.kind = "certificate-expires"},
			       "%s%s: see 'dqlitefs help tls'", expiry.warning,
			       expiry.is_invalid ? ", so new connections fail" : "");
	else if (!now && w->expires)
		tell(w, "certificate-renewed", "the certificates are valid again");
	w->expires = now;
}

/* Stops serving while the node is removed, because it hears of no commit. A leader may also take a member out for a moment
 * (raftlog/server/members.c): then the node serves again as soon as it follows that leader. */
static void look_at_membership(struct fsd_watch *w)
{
	struct fsd *fs = w->m->fs;

	if (w->status.removed && !fs->removed) {
		fs->removed = true;
		fsd_log('W',
			"this node was removed from the cluster and stops serving: applications get "
			"I/O errors; unmount it, or mount it again with --join; its data directory "
			"is kept data=%s",
			fs->data_path);
		tell(w, "removed", "this node was removed from the cluster");
	} else if (!w->status.removed && fs->removed) {
		fs->removed = false;
		fsd_log('I', "this node is a member again, and serves");
	}
	if (fs->removed && fsd_app_opens(fs))
		wrep_evict(fs->wrep);
}

static void look(struct fsd_watch *w)
{
	const bool was_full = w->health.disk_full;

	rlog_status(wrep_log(w->m->fs->wrep), &w->status);
	look_at_members(w);
	look_at_membership(w);
	look_at_databases(w);
	look_at_reads(w);
	fsd_vitals_look(w->m->vitals, &w->status, &w->health);
	fsd_expectations_look(w->m->expectations, &w->status, &w->health);
	if (w->health.disk_full != was_full)
		tell(w, was_full ? "disk-free" : "disk-full",
		     was_full
			     ? "the disk has free space again"
			     : "the disk is full, and this node falls behind or refuses commits: free some space");
	look_at_certificate(w);
	w->was_out_of_touch |= w->health.state != WREP_SERVING || !w->status.view.leader_id;
	if (++w->looks % FSD_HISTORY_SECONDS == 0) {
		fsd_history_look(w->m->history, w->was_out_of_touch ? 0 : w->status.commit_index);
		w->was_out_of_touch = false;
	}
	w->has_looked = true;
}

static int run(void *arg)
{
	struct fsd_watch *w = arg;
	uint64_t now_ms;

	tell_lead(w);
	now_ms = rlog_clock_ms();
	if (now_ms + LOOK_MS / 10 < w->next_look_ms) /* a periodic task may run a little early */
		return (int)(w->next_look_ms - now_ms);
	look(w);
	w->next_look_ms = rlog_clock_ms() + LOOK_MS;
	return LOOK_MS;
}

void fsd_monitor_start(struct fsd_monitor *m, struct rlog_tls *tls, int state_fd)
{
	m->tls = tls;
	m->state_fd = state_fd;
	fsd_task_start(&m->watch->task, FSD_ON_WORKER, run, m->watch, 0);
	fsd_vitals_start(m->vitals);
}

void fsd_monitor_stop(struct fsd_monitor *m)
{
	fsd_readings_stop();
	fsd_vitals_stop(m->vitals);
	fsd_task_stop(&m->watch->task);
}
