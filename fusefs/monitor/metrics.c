/* Renders the readings (readings.h) in the text format of Prometheus, and adds what the process knows about itself.
 *
 * The readings give only numbers. Every name in a label comes from the status, after redact.c has edited it for any user.
 */
#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/values.h"
#include "base/version.h"
#include "conditions/inquiry.h"
#include "delays.h"
#include "lock_holders.h"
#include "monitor/internal.h"
#include "scope.h"

static void describe(FILE *out, const char *name, const char *type, const char *help)
{
	fprintf(out, "# HELP dqlitefs_%s %s\n# TYPE dqlitefs_%s %s\n", name, help, name, type);
}

static void number(FILE *out, const char *name, uint64_t value, const char *help)
{
	describe(out, name, "gauge", help);
	fprintf(out, "dqlitefs_%s %" PRIu64 "\n", name, value);
}

static void count(FILE *out, const char *name, uint64_t value, const char *help)
{
	describe(out, name, "counter", help);
	fprintf(out, "dqlitefs_%s %" PRIu64 "\n", name, value);
}

/* Writes a duration as the metric NAME_seconds, and also as NAME_milliseconds, which the manual offers too. */
static void duration(FILE *out, const char *name, uint64_t ms, const char *help)
{
	char full[64], old_help[128];

	snprintf(full, sizeof(full), "%s_seconds", name);
	describe(out, full, "gauge", help);
	fprintf(out, "dqlitefs_%s %" PRIu64 ".%03" PRIu64 "\n", full, ms / 1000, ms % 1000);
	snprintf(old_help, sizeof(old_help), "The same as dqlitefs_%s, in milliseconds.", full);
	snprintf(full, sizeof(full), "%s_milliseconds", name);
	number(out, full, ms, old_help);
}

/* Writes a label with the text at `key` in a part of the status, escaped as in log lines (escape.h) and then as Prometheus
 * requires. Without a text the label is empty, which Prometheus treats as no label. */
static void label(FILE *out, const char *name, const json_t *object, const char *key)
{
	AUTO_FREE char *bytes = fsd_bytes_of(json_object_get(object, key));
	char shown[FSD_ESCAPED_SIZE(WREP_PATH_MAX)];

	fsd_escape(FSD_FOR_PEOPLE, bytes ? bytes : "", shown, sizeof(shown));
	fprintf(out, "%s=\"", name);
	for (const char *c = shown; *c; c++) {
		if (*c == '\\' || *c == '"')
			fputc('\\', out);
		fputc(*c, out);
	}
	fputc('"', out);
}

/* Writes the metrics "leader", "leader_known" and "ready", which a node has from its start. */
static void write_readiness(FILE *out, const struct rlog_view *view, bool ready)
{
	number(out, "leader", view->role == RLOG_LEADER, "Whether this node is the leader.");
	number(out, "leader_known", view->leader_id != 0, "Whether this node knows a leader.");
	number(out, "ready", ready, "Whether applications can open databases.");
}

static void write_reads(FILE *out, const struct fsd_readings *r)
{
	number(out, "reads_fresh", r->reads.staleness == WREP_NOT_STALE,
	       "Whether reads on this node see every change that has returned on another.");
	count(out, "stale_periods_total", r->reads.stale_periods,
	      "How often this node has become stale, its start included.");
	number(out, "late_readers", r->reads.late_count,
	       "Nodes that the commits of this node do not wait for, because they are late.");
	count(out, "reader_waits_total", r->reads.waits,
	      "Changes of this node that have waited for another node to show them.");
	count(out, "reader_timeouts_total", r->reads.timeouts,
	      "How often another node has not confirmed a change in time.");
}

static void write_health(FILE *out, const struct fsd_readings *r)
{
	const struct rlog_status *s = &r->raft;

	write_readiness(out, &s->view,
			r->health.state == WREP_SERVING && !r->is_troubled && !s->removed);
	number(out, "opens_fail", r->trouble.open_error != 0,
	       "Whether a fault of this node prevents opening a database.");
	number(out, "stuck_seconds", r->trouble.stuck_seconds,
	       "How long a request has been stuck; 0 if none is.");
	number(out, "disk_hung_seconds", r->trouble.disk_hung_seconds,
	       "How long the disk has not answered; 0 if it does.");
}

static void write_node(FILE *out, const struct fsd_readings *r)
{
	const struct rlog_status *s = &r->raft;

	number(out, "disk_full", r->health.disk_full, "Whether the disk has no room for commits.");
	if (r->space.size_bytes) {
		number(out, "disk_free_bytes", r->space.free_bytes,
		       "The free space for the data directory.");
		number(out, "disk_size_bytes", r->space.size_bytes,
		       "The size of the data directory's file system.");
		number(out, "disk_free_inodes", r->space.free_inodes,
		       "The inodes that programs can still take.");
		number(out, "disk_inodes", r->space.inodes,
		       "The inodes of the data directory's file system, or 0 without a limit.");
	}
	write_reads(out, r);
	number(out, "removed", s->removed, "Whether this node was removed from the cluster.");
	number(out, "term", s->view.term, "The Raft term.");
	number(out, "commit_index", s->commit_index, "The last entry known to be committed.");
	number(out, "applied_index", s->delivered_index, "The last entry delivered on this node.");
	number(out, "log_bytes", s->log_bytes, "The size of the Raft log.");
	count(out, "fetched_bytes_total", r->health.fetched_bytes,
	      "Bytes received in the current or last snapshot transfer.");
	count(out, "fetched_bytes", r->health.fetched_bytes,
	      "The same as dqlitefs_fetched_bytes_total.");
	count(out, "damages_total", r->health.damages, "How often this node has found damage.");
	count(out, "refused_messages_total", s->refused_messages,
	      "Invalid messages from members that this node refused.");
	count(out, "refused_connections_total", s->refused_connections,
	      "Connections that this node refused, or closed for misbehaving.");
	number(out, "format_reads", s->format_reads, "The format level that this node reads.");
	number(out, "format_needed", s->format_needed, "The format level that the Raft log needs.");
	number(out, "format_held", s->format_held,
	       "The format level at which the cluster is held; 0 without a hold.");
	if (r->tls.has_certificates) {
		number(out, "certificate_expires_seconds", (uint64_t)r->expiry.expires,
		       "The Unix time of the first expiry in the certificate chain.");
		number(out, "certificate_warn_from_seconds", (uint64_t)r->expiry.warn_from,
		       "The Unix time at which warnings about the expiry begin.");
	}
}

static void write_delays(FILE *out, const char *name, const struct rlog_delays *d, const char *help)
{
	uint64_t total = 0;

	describe(out, name, "histogram", help);
	for (unsigned i = 0; i < RLOG_DELAYS; i++) {
		total += atomic_load(&d->counts[i]);
		fprintf(out, "dqlitefs_%s_bucket{le=\"%g\"} %" PRIu64 "\n", name,
			(double)rlog_delay_limits_us[i] / 1e6, total);
	}
	total += atomic_load(&d->counts[RLOG_DELAYS]);
	fprintf(out, "dqlitefs_%s_bucket{le=\"+Inf\"} %" PRIu64 "\n", name, total);
	fprintf(out, "dqlitefs_%s_sum %.9f\n", name, (double)atomic_load(&d->sum_ns) / 1e9);
	fprintf(out, "dqlitefs_%s_count %" PRIu64 "\n", name, total);
}

static void write_lock_waits(FILE *out, struct wrep_lock_wait_counts waits)
{
	count(out, "lock_waits_total", waits.count,
	      "How often an application has had to wait for a lock on a database.");
	describe(out, "lock_wait_seconds_total", "counter",
		 "The time of those waits, including the ones that go on.");
	fprintf(out, "dqlitefs_lock_wait_seconds_total %.3f\n", (double)waits.sum_ms / 1e3);
}

/* Writes the metrics of leadership that follows the writer. */
static void write_follow(FILE *out, const struct fsd_readings *r)
{
	count(out, "lead_asked_total", 0, "Always 0: no node requests leadership.");
	count(out, "lead_got_total", 0, "Always 0: no node requests leadership.");
	count(out, "lead_given_total", r->follow.given,
	      "Handovers of leadership to the node that commits most.");
	duration(out, "lead_got_after", 0, "Always 0: no node requests leadership.");
	duration(out, "lead_waits",
		 r->wish.waits_ms > r->delegations.waits_ms ? r->wish.waits_ms
							    : r->delegations.waits_ms,
		 "How long an application has waited to write; 0 if none waits.");
	duration(out, "lead_given_within", r->follow.last_ms,
		 "How long writes paused during the last handover.");
}

static void write_delegations(FILE *out, const struct fsd_readings *r)
{
	number(out, "delegations_on", r->is_delegating,
	       "Whether each file has a write delegation of its own.");
	number(out, "delegations_held", r->delegations.held,
	       "Write delegations that this node holds.");
	count(out, "delegation_grants_total", r->delegations.grants,
	      "Write delegations that this node has received.");
	count(out, "delegation_recalls_total", r->delegations.recalls,
	      "Write delegations that this node has recalled as the leader.");
}

/* Writes the metric's name and the member's labels, without the closing brace. */
static void start_member(FILE *out, const char *name, const json_t *member)
{
	fprintf(out, "dqlitefs_%s{node=\"%s\",", name, fsd_text_at(member, "node"));
	label(out, "address", member, "address");
	fprintf(out, ",role=\"%s\"", fsd_text_at(member, "role"));
}

static void write_member(FILE *out, const char *name, const json_t *member, uint64_t value)
{
	start_member(out, name, member);
	fprintf(out, "} %" PRIu64 "\n", value);
}

/* Writes the members' versions. A member is missing until this node has heard from it. */
static void write_member_versions(FILE *out, const json_t *members)
{
	describe(out, "member_info", "gauge", "The member's program version, as a label.");
	FSD_EACH(member, members) {
		if (!fsd_string_at(member, "program_version"))
			continue;
		start_member(out, "member_info", member);
		fputc(',', out);
		label(out, "version", member, "program_version");
		fputs("} 1\n", out);
	}
	describe(out, "member_format_reads", "gauge", "The format level that the member reads.");
	FSD_EACH(member, members)
		if (fsd_number_at(member, "format_reads"))
			write_member(out, "member_format_reads", member,
				     fsd_number_at(member, "format_reads"));
}

static void write_members(FILE *out, const json_t *status)
{
	const uint64_t last = fsd_number_at(status, "log.last_index");

	describe(out, "member_connected", "gauge",
		 "Whether this node has a connection to the member.");
	FSD_EACH(member, fsd_at(status, "members"))
		write_member(out, "member_connected", member, fsd_flag_at(member, "connected"));
	if (!fsd_says_at(status, "role", "leader"))
		return;
	describe(out, "member_missing_entries", "gauge", "Raft log entries that the member lacks.");
	FSD_EACH(member, fsd_at(status, "members"))
		write_member(out, "member_missing_entries", member,
			     last - MIN(last, fsd_number_at(member, "match_index")));
}

static const struct {
	const char *name, *help;
	bool is_flag;
} database_metrics[] = {
	{"database_version", "Transactions committed since the database was created.", false},
	{"database_bytes", "The size of the database.", false},
	{"database_behind", "Committed transactions that this node does not show yet.", false},
	{"database_backlog_bytes", "The size of the database's backlog on disk.", false},
	{"database_damaged", "Whether the file is damaged and no other node has a copy.", true},
	{"database_delegation_held", "Whether this node holds the database's write delegation.",
	 true},
	{"database_delegation_wanted", "Whether a writer on this node waits for it.", true},
};

static uint64_t value_of(const struct wrep_db_status *db, size_t metric)
{
	const uint64_t values[] = {db->version,
				   (uint64_t)db->page_size * db->page_count,
				   db->behind,
				   db->backlog_bytes,
				   db->repair == WREP_REPAIR_NO_COPY,
				   db->delegation.is_held,
				   db->delegation.waits_ms > 0};

	return values[metric];
}

/* Writes one series for each of the `shown` databases, which are in the order of the readings. All others share the series
 * without a name. */
static void write_database_metric(FILE *out, size_t metric, const struct fsd_readings *r,
				  const json_t *shown)
{
	const char *name = database_metrics[metric].name;
	uint64_t others = 0;
	size_t count = 0;

	describe(out, name, "gauge", database_metrics[metric].help);
	for (size_t i = 0; i < r->database_count; i++) {
		const uint64_t value = value_of(&r->databases[i], metric);
		const json_t *db = json_array_get(shown, count);
		AUTO_FREE char *next = fsd_bytes_of(json_object_get(db, "name"));

		if (!next || strcmp(next, r->databases[i].name) != 0) {
			others =
				database_metrics[metric].is_flag ? others || value : others + value;
			continue;
		}
		count++;
		fprintf(out, "dqlitefs_%s{", name);
		label(out, "database", db, "name");
		fprintf(out, "} %" PRIu64 "\n", value);
	}
	if (count < r->database_count)
		fprintf(out, "dqlitefs_%s{database=\"\"} %" PRIu64 "\n", name, others);
}

static void write_databases(FILE *out, const struct fsd_readings *r, const json_t *shown)
{
	if (!r->is_listed)
		return;
	number(out, "files", r->files.count, "The number of regular files.");
	number(out, "files_bytes", r->files.bytes, "The total size of regular files.");
	for (size_t k = 0; k < sizeof(database_metrics) / sizeof(database_metrics[0]); k++)
		write_database_metric(out, k, r, shown);
}

/* Writes one field of each archive, as the metric dqlitefs_archive_FIELD. */
static void write_archive_field(FILE *out, const json_t *archives, const char *field,
				const char *help)
{
	char name[64];

	snprintf(name, sizeof(name), "archive_%s", field);
	describe(out, name, "gauge", help);
	FSD_EACH(archive, archives) {
		const json_t *value = json_object_get(archive, field);

		fprintf(out, "dqlitefs_%s{", name);
		label(out, "directory", archive, "directory");
		fprintf(out, "} %" PRIu64 "\n", json_is_true(value) ? 1 : fsd_number_of(value));
	}
}

static void write_archives(FILE *out, const json_t *archives)
{
	write_archive_field(out, archives, "running", "Whether the archiver runs.");
	write_archive_field(out, archives, "lag_seconds",
			    "The time since the last moment that the archive can restore.");
	write_archive_field(out, archives, "interval_seconds", "The archiver's --interval.");
	write_archive_field(out, archives, "unsent_files", "Files that wait for their upload.");
	write_archive_field(
		out, archives, "other_lines",
		"Lines of history in the same place that this cluster does not continue.");
}

static void write_revoked(FILE *out, const json_t *revoked)
{
	number(out, "revoked_in_use", fsd_flag_at(revoked, "in_use"),
	       "Whether a process keeps using revoked file handles or a previous mount.");
	number(out, "revoked_processes", fsd_number_at(revoked, "count"),
	       "Processes that hold revoked file handles or a previous mount.");
	number(out, "revoked_unnamed_files", fsd_number_at(revoked, "unnamed_files"),
	       "Revoked files that are open in processes that the daemon cannot see.");
	count(out, "revoked_terminations_total", fsd_number_at(revoked, "terminations"),
	      "Processes that got a signal because of --revoked=terminate.");
}

static uint64_t open_descriptors(void)
{
	DIR *dir = opendir("/proc/self/fd");
	uint64_t n = 0;

	while (dir && readdir(dir))
		n++;
	if (dir)
		closedir(dir);
	return n > 3 ? n - 3 : 0; /* ".", ".." and that of this directory */
}

static void write_archivers(FILE *out, const json_t *archivers)
{
	describe(out, "archiver_up", "gauge",
		 "Whether an archiver that the cluster expects runs on any connected node.");
	FSD_EACH(archiver, archivers) {
		fputs("dqlitefs_archiver_up{", out);
		label(out, "directory", archiver, "directory");
		fprintf(out, "} %d\n", json_is_string(json_object_get(archiver, "address")));
	}
}

static void write_maintenance(FILE *out, const json_t *maintenance)
{
	static const char *const reasons[] = {"operator", "restore"};

	describe(out, "maintenance", "gauge",
		 "Whether the application is stopped on all nodes for that reason.");
	for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
		fprintf(out, "dqlitefs_maintenance{reason=\"%s\"} %d\n", reasons[i],
			fsd_says_at(maintenance, "reason", reasons[i]));
	number(out, "maintenance_since_seconds", fsd_number_at(maintenance, "since"),
	       "The Unix time at which the maintenance began; 0 without one.");
}

/* Writes the application's metrics. One that the cluster neither expects nor hears of is neither up nor down. */
static void write_application(FILE *out, uint64_t node, const struct fsd_expected *e)
{
	const json_t *nodes = e->application;
	json_auto_t *id = fsd_hex_json(8, node);
	const json_t *own = NULL;

	for (size_t i = 0; i < json_array_size(nodes); i++)
		if (json_equal(json_object_get(json_array_get(nodes, i), "node"), id))
			own = json_array_get(nodes, i);
	describe(out, "application_up", "gauge",
		 "Whether the application runs on this node, and is healthy.");
	if (e->is_application_expected || (own && e->application_state))
		fprintf(out, "dqlitefs_application_up %d\n", fsd_says_at(own, "state", "running"));
	count(out, "application_failures_total", fsd_number_at(own, "failures"),
	      "How often the application has exited or become unhealthy on this node.");
}

/* Each label of a condition's series, and its key in the status. */
static const struct {
	const char *label, *key;
} condition_labels[] = {
	{"condition", "name"}, {"severity", "severity"}, {"scope", "scope"},
	{"node", "node"},      {"address", "address"},
};
#define CONDITION_LABELS (sizeof(condition_labels) / sizeof(condition_labels[0]))

static bool have_same_labels(const json_t *a, const json_t *b)
{
	for (size_t k = 0; k < CONDITION_LABELS; k++)
		if (!json_equal(json_object_get(a, condition_labels[k].key),
				json_object_get(b, condition_labels[k].key)))
			return false;
	return true;
}

/* Has an earlier condition the same labels? One can hold several times, as for two archives, but a series must be unique. */
static bool is_repeated(const json_t *conditions, size_t index)
{
	for (size_t i = 0; i < index; i++)
		if (have_same_labels(json_array_get(conditions, i),
				     json_array_get(conditions, index)))
			return true;
	return false;
}

static void write_conditions(FILE *out, const json_t *conditions)
{
	describe(out, "condition", "gauge", "A condition that holds, as labels.");
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		if (is_repeated(conditions, i))
			continue;
		fputs("dqlitefs_condition", out);
		for (size_t k = 0; k < CONDITION_LABELS; k++) {
			fputc(k ? ',' : '{', out);
			label(out, condition_labels[k].label, json_array_get(conditions, i),
			      condition_labels[k].key);
		}
		fputs("} 1\n", out);
	}
}

/* Writes a series for each verdict, with 1 for the status' `verdict`. NULL stands for "unknown". */
static void write_verdict(FILE *out, const char *verdict)
{
	static const char *const verdicts[] = {"ok", "warning", "critical", "unknown"};

	describe(out, "verdict", "gauge", "Whether that is this node's verdict on the cluster.");
	for (size_t i = 0; i < sizeof(verdicts) / sizeof(verdicts[0]); i++)
		fprintf(out, "dqlitefs_verdict{verdict=\"%s\"} %d\n", verdicts[i],
			!strcmp(verdict ? verdict : "unknown", verdicts[i]));
}

/* Writes the metrics of the status' `tour`: its result, and when the application last ran on each member, if that is known. */
static void write_tour(FILE *out, const json_t *tour)
{
	describe(
		out, "application_last_ran_seconds", "gauge",
		"The Unix time at which the application last ran well on that member; 0 if never.");
	FSD_EACH(machine, fsd_at(tour, "machines")) {
		if (!fsd_number_at(machine, "last_ran") && !fsd_flag_at(machine, "never_ran"))
			continue;
		fprintf(out, "dqlitefs_application_last_ran_seconds{node=\"%s\",",
			fsd_text_at(machine, "node"));
		label(out, "address", machine, "address");
		fprintf(out, "} %" PRIu64 "\n", fsd_number_at(machine, "last_ran"));
	}
	number(out, "tour_last_seconds", fsd_number_at(tour, "last.at"),
	       "The Unix time at which the last tour ended; 0 without one.");
	number(out, "tour_passed", fsd_flag_at(tour, "last.passed"),
	       "Whether the last tour has passed.");
}

static void write_judgement(FILE *out, const json_t *status)
{
	const json_t *is_ready = json_object_get(status, "failover_ready");

	describe(out, "node_info", "gauge", "This node's ID, as a label.");
	fprintf(out, "dqlitefs_node_info{node=\"%s\"} 1\n", fsd_text_at(status, "node"));
	write_verdict(out, fsd_string_at(status, "verdict"));
	write_conditions(out, json_object_get(status, "conditions"));
	describe(out, "failover_ready", "gauge",
		 "Whether another node could take the application over.");
	if (json_is_boolean(is_ready))
		fprintf(out, "dqlitefs_failover_ready %d\n", json_is_true(is_ready));
	describe(out, "url_answers", "gauge",
		 "Whether a standby's last request for the URL of setup got an answer.");
	if (fsd_string_at(status, "url.state") && !fsd_says_at(status, "url.state", "not-checked"))
		fprintf(out, "dqlitefs_url_answers %d\n",
			fsd_says_at(status, "url.state", "answers"));
	write_tour(out, fsd_at(status, "tour"));
}

static void write_program(FILE *out)
{
	struct fsd_installed installed;

	fsd_installed_get(&installed);
	describe(out, "build_info", "gauge", "The version of the running program, as a label.");
	fputs("dqlitefs_build_info{version=\"" FSD_VERSION "\"} 1\n", out);
	number(out, "installed_is_newer", installed.is_newer,
	       "Whether the installed program is newer than the running one.");
	number(out, "pid", (uint64_t)getpid(), "The daemon's process ID.");
}

static void write_process(FILE *out)
{
	unsigned long all, resident = 0;
	FILE *statm = fopen("/proc/self/statm", "re");
	struct rusage usage;

	if (statm && fscanf(statm, "%lu %lu", &all, &resident) != 2)
		resident = 0;
	if (statm)
		fclose(statm);
	getrusage(RUSAGE_SELF, &usage);
	number(out, "resident_memory_bytes", resident * (uint64_t)sysconf(_SC_PAGESIZE),
	       "The daemon's resident memory.");
	number(out, "open_descriptors", open_descriptors(), "The daemon's open file descriptors.");
	describe(out, "cpu_seconds_total", "counter", "The daemon's CPU time.");
	fprintf(out, "dqlitefs_cpu_seconds_total %.3f\n",
		(double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
			(double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6);
}

static void write_mounted(FILE *out, const struct fsd_monitor *m)
{
	struct fsd_readings r = {.is_for_status = true,
				 .lists_databases = true,
				 .may_be_partial = true};

	fsd_readings_take(m, &r);
	json_auto_t *status = fsd_status_of(m, &r);
	const struct fsd_user anybody = fsd_anybody(m);

	fsd_redact_status(m->fs, &anybody, NULL, status);
	write_health(out, &r);
	write_judgement(out, status);
	if (r.omission == FSD_OMITS_MOST)
		return;
	write_node(out, &r);
	write_delays(out, "commit_seconds", r.commit_delays,
		     "The time from submitting an entry on this node until a majority has it.");
	write_delays(out, "log_write_seconds", r.log_write_delays,
		     "The time of a durable write to the Raft log.");
	write_lock_waits(out, wrep_lock_waits_count(m->fs->wrep));
	write_follow(out, &r);
	write_members(out, status);
	write_delegations(out, &r);
	write_member_versions(out, fsd_at(status, "members"));
	write_databases(out, &r, fsd_at(status, "databases"));
	write_archives(out, fsd_at(status, "archives"));
	write_revoked(out, fsd_at(status, "revoked"));
	write_archivers(out, fsd_at(status, "archivers"));
	write_maintenance(out, r.expected.maintenance);
	write_application(out, m->identity->node, &r.expected);
	fsd_readings_clear(&r);
}

char *fsd_metrics(const struct fsd_monitor *m)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	if (!out)
		return NULL;
	if (m) {
		write_mounted(out, m);
	} else {
		write_readiness(out, &(struct rlog_view){.role = RLOG_FOLLOWER}, false);
		write_verdict(out, NULL);
	}
	write_program(out);
	write_process(out);
	if (fclose(out)) {
		free(text);
		return NULL;
	}
	return text;
}
