#include "daemon/metrics.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>
#include "daemon/follow.h"
#include "daemon/vitals.h"
#include "daemon/wish.h"
#include "delays.h"
#include "node/escape.h"
#include "node/words.h"
#include "tls.h"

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

/* As log lines show it (escape.h), with what a label's value must escape itself. */
static void label(FILE *out, const char *name, const char *bytes)
{
	char shown[FSD_ESCAPED_SIZE(WREP_PATH_MAX)];

	fsd_escape(FSD_FOR_PEOPLE, bytes, shown, sizeof(shown));
	fprintf(out, "%s=\"", name);
	for (const char *c = shown; *c; c++) {
		if (*c == '\\' || *c == '"')
			fputc('\\', out);
		fputc(*c, out);
	}
	fputc('"', out);
}

static void write_node(FILE *out, struct fsd *fs, const struct rlog_status *s)
{
	struct fsd_trouble trouble;
	const bool troubled = fsd_vitals_trouble(fs->vitals, &trouble);
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	number(out, "leader", s->view.role == RLOG_LEADER, "Whether this node leads.");
	number(out, "leader_known", s->view.leader_id != 0, "Whether it knows a leader.");
	number(out, "ready", health.state == WREP_SERVING && !troubled && !s->removed,
	       "Whether databases can be opened.");
	number(out, "opens_fail", trouble.open_error != 0,
	       "Whether a fault of this node keeps a database from being opened.");
	number(out, "stuck_seconds", trouble.stuck_seconds,
	       "For how long a request has been stuck; 0: none is.");
	number(out, "disk_full", health.disk_full, "Whether its disk has no room for commits.");
	number(out, "removed", s->removed, "Whether it is no member any more.");
	number(out, "term", s->view.term, "Raft's term.");
	number(out, "commit_index", s->commit_index, "The last entry known to be committed.");
	number(out, "applied_index", s->delivered_index, "The last entry that was delivered.");
	number(out, "log_bytes", s->log_bytes, "Size of the Raft log.");
	count(out, "fetched_bytes", health.fetched_bytes,
	      "Pages got from the leader in this fetch.");
	count(out, "damages_total", health.damages, "Damaged pages found since the start.");
	count(out, "refused_messages_total", s->refused_messages,
	      "Messages of members that cannot be, since the start.");
	count(out, "refused_connections_total", s->refused_connections,
	      "Connections refused or closed for what they did, since the start.");
	if (fs->tls) {
		struct rlog_tls_expiry expiry;

		rlog_tls_expiry(fs->tls, &expiry);
		number(out, "certificate_expires_seconds", (uint64_t)expiry.expires,
		       "Until when the certificate and its authority are good, since 1970.");
		number(out, "certificate_warn_from_seconds", (uint64_t)expiry.warn_from,
		       "From when one of them is due for renewal, since 1970.");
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

/* The lead follows the writer. */
static void write_follow(FILE *out, struct fsd *fs)
{
	struct fsd_follow_state f;
	struct fsd_wish_state w;

	fsd_follow_state(fs->follow, &f);
	fsd_wish_state(fs->wish, &w);
	count(out, "lead_asked_total", w.asked,
	      "Times that this node asked for the lead, since a program here wanted to write.");
	count(out, "lead_got_total", w.got, "Times that it got it.");
	count(out, "lead_given_total", f.given, "Times that it gave it to a node that asked.");
	number(out, "lead_got_after_milliseconds", w.last_ms,
	       "From the first refused attempt to write until this node led, the last time.");
	number(out, "lead_waits_milliseconds", w.waits_ms,
	       "How long a program has waited to write here; 0: nobody does.");
	number(out, "lead_given_within_milliseconds", f.last_ms,
	       "How long nobody could write when this node gave it, the last time.");
}

static void write_member(FILE *out, const char *name, const struct rlog_member *m, uint64_t value)
{
	fprintf(out, "dqlitefs_%s{node=\"%08" PRIx64 "\",", name, m->id);
	label(out, "address", m->address);
	fprintf(out, ",role=\"%s\"} %" PRIu64 "\n", fsd_member_role_word(m->role), value);
}

static void write_members(FILE *out, const struct rlog_status *s)
{
	describe(out, "member_connected", "gauge", "Whether this node's connection to it is up.");
	for (unsigned i = 0; i < s->member_count; i++)
		write_member(out, "member_connected", &s->members[i], s->members[i].connected);
	if (s->view.role != RLOG_LEADER)
		return;
	describe(out, "member_missing_entries", "gauge", "Entries of the log that it lacks.");
	for (unsigned i = 0; i < s->member_count; i++) {
		const struct rlog_member *m = &s->members[i];

		write_member(out, "member_missing_entries", m,
			     s->last_index > m->match_index ? s->last_index - m->match_index : 0);
	}
}

static const struct {
	const char *name, *help;
} database_metrics[] = {
	{"database_version", "Transactions committed since the database was made."},
	{"database_bytes", "Its size."},
	{"database_behind", "Committed transactions that its files here do not show yet."},
	{"database_backlog_bytes", "What these take on disk."},
	{"database_damaged", "Whether its file is damaged, and no other node has a copy."},
};

static uint64_t value_of(const struct wrep_db_status *db, size_t metric)
{
	const uint64_t values[] = {db->version, (uint64_t)db->page_size * db->page_count,
				   db->behind, db->backlog_bytes, db->damaged};

	return values[metric];
}

static void write_databases(FILE *out, struct fsd *fs)
{
	struct wrep_db_status *all = NULL;
	struct wrep_files_status files;
	size_t n = 0;

	if (wrep_databases(fs->wrep, &all, &n, &files))
		return;
	number(out, "files", files.count, "Files that are no databases.");
	number(out, "files_bytes", files.bytes, "Their size.");
	for (size_t k = 0; k < sizeof(database_metrics) / sizeof(database_metrics[0]); k++) {
		describe(out, database_metrics[k].name, "gauge", database_metrics[k].help);
		for (size_t i = 0; i < n; i++) {
			fprintf(out, "dqlitefs_%s{", database_metrics[k].name);
			label(out, "database", all[i].name);
			fprintf(out, "} %" PRIu64 "\n", value_of(&all[i], k));
		}
	}
	free(all);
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
	       "Memory of the daemon.");
	number(out, "open_descriptors", open_descriptors(), "Of the daemon.");
	describe(out, "cpu_seconds_total", "counter", "Processor time that the daemon used.");
	fprintf(out, "dqlitefs_cpu_seconds_total %.3f\n",
		(double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
			(double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6);
}

char *fsd_metrics(struct fsd *fs)
{
	struct rlog_status status;
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	if (!out)
		return NULL;
	rlog_status(wrep_log(fs->wrep), &status);
	write_node(out, fs, &status);
	write_delays(out, "commit_seconds", wrep_commit_delays(fs->wrep),
		     "From what this node submitted to Raft until a majority had it.");
	write_delays(out, "log_write_seconds", rlog_write_delays(wrep_log(fs->wrep)),
		     "Durable writes of this node's Raft log.");
	write_follow(out, fs);
	write_members(out, &status);
	write_databases(out, fs);
	write_process(out);
	if (fclose(out)) {
		free(text);
		return NULL;
	}
	return text;
}
