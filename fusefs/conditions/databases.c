/* The predicates about a node's databases, and the processes that use them. */
#include "base/values.h"
#include "conditions/predicates.h"

/* Adds an entry for `db`. If that is NULL, the status' flag named `unlisted` tells of the databases that a redacted or a brief
 * status leaves out. */
static void add_entry(struct fsd_inquiry *q, const json_t *db, const char *unlisted,
		      const char *what)
{
	if (db)
		fsd_found(q, NULL, "%s: %s", what, fsd_text_at(db, "name"));
	else if (fsd_flag_at(fsd_at(q->status, "withheld"), unlisted))
		fsd_found(q, NULL, "%s: a database that you may not read", what);
	else
		fsd_found_if(q, fsd_flag_at(fsd_at(q->status, "unlisted"), unlisted));
}

/* As add_entry(), for the first database whose `key` is set. */
static void find_database(struct fsd_inquiry *q, const char *key, const char *unlisted,
			  const char *what)
{
	FSD_EACH(db, fsd_at(q->status, "databases")) {
		const json_t *value = fsd_at(db, key);

		if (json_is_true(value) || json_is_string(value) || fsd_number_of(value)) {
			add_entry(q, db, unlisted, what);
			return;
		}
	}
	add_entry(q, NULL, unlisted, what);
}

/* The first database of the status for which `holds` is true, or NULL. */
static const json_t *first_database(const struct fsd_inquiry *q, bool (*holds)(const json_t *))
{
	FSD_EACH(db, fsd_at(q->status, "databases"))
		if (holds(db))
			return db;
	return NULL;
}

bool fsd_repair_runs(const json_t *database)
{
	return fsd_says_at(database, "repair", "running");
}

bool fsd_repair_waits(const json_t *database)
{
	return fsd_says_at(database, "repair", "member-silent");
}

bool fsd_repair_has_failed(const json_t *database)
{
	return fsd_says_at(database, "repair", "disk-full") ||
	       fsd_says_at(database, "repair", "failed");
}

void fsd_find_repair_runs(struct fsd_inquiry *q)
{
	add_entry(q, first_database(q, fsd_repair_runs), "repair_runs", q->row->summary);
}

void fsd_find_repair_waits(struct fsd_inquiry *q)
{
	add_entry(q, first_database(q, fsd_repair_waits), "repair_waits", q->row->summary);
}

void fsd_find_repair_failed(struct fsd_inquiry *q)
{
	const json_t *db = first_database(q, fsd_repair_has_failed);

	add_entry(q, db, "repair_failed",
		  fsd_says_at(db, "repair", "disk-full")
			  ? "the disk has no room to repair a damaged file"
			  : q->row->summary);
}

void fsd_find_database_damaged(struct fsd_inquiry *q)
{
	find_database(q, "damaged", "damaged", "damaged, and no other node has a copy");
}

void fsd_find_reader_delays(struct fsd_inquiry *q)
{
	find_database(q, "backlog_bytes", "backlog", q->row->summary);
}

void fsd_find_encryption_refused(struct fsd_inquiry *q)
{
	find_database(q, "encryption_refused", "refused", q->row->summary);
}

void fsd_find_wal_grows(struct fsd_inquiry *q)
{
	find_database(q, "long_wal_bytes", "long_wal", q->row->summary);
}

void fsd_find_writes_uncommitted(struct fsd_inquiry *q)
{
	find_database(q, "uncommitted", "uncommitted", q->row->summary);
}

void fsd_find_commit_missed(struct fsd_inquiry *q)
{
	const json_t *missed = json_array_get(fsd_at(q->status, "missed_commits"), 0);

	if (fsd_string_at(missed, "wal"))
		fsd_found(q, NULL, "a commit of %s to %s has returned success, but is lost; see %s",
			  fsd_text_at(missed, "program"), fsd_text_at(missed, "name"),
			  fsd_text_at(missed, "wal"));
	else if (fsd_number_at(missed, "pid"))
		fsd_found(q, NULL, "a commit of %s to %s has returned success, but is lost",
			  fsd_text_at(missed, "program"), fsd_text_at(missed, "name"));
	else
		fsd_found_if(q, missed != NULL);
}

void fsd_find_cannot_open(struct fsd_inquiry *q)
{
	const json_t *failure = fsd_at(q->status, "cannot_open");

	if (json_is_object(failure))
		fsd_found(q, NULL, "a database cannot be opened (%s): %s",
			  fsd_text_at(failure, "error"), fsd_text_at(failure, "name"));
}

/* Adds an entry if a process keeps using revoked handles. The status lists such processes first. */
void fsd_find_revoked_in_use(struct fsd_inquiry *q)
{
	const json_t *process = json_array_get(fsd_at(q->status, "revoked.processes"), 0);

	if (!fsd_flag_at(q->status, "revoked.in_use"))
		return;
	if (fsd_flag_at(process, "in_use"))
		fsd_found(q, NULL, "process %" PRIu64 " (%s) keeps using %s",
			  fsd_number_at(process, "pid"), fsd_text_at(process, "name"),
			  fsd_says_at(process, "holds", "revoked") ? "revoked file handles"
								   : "a previous mount");
	else
		fsd_found(
			q, NULL,
			"a process of another user or PID namespace keeps using revoked file handles or a previous mount");
}

void fsd_find_revoked_held(struct fsd_inquiry *q)
{
	const json_t *revoked = fsd_at(q->status, "revoked");

	fsd_found_if(q,
		     !fsd_flag_at(revoked, "in_use") && (fsd_number_at(revoked, "count") ||
							 fsd_number_at(revoked, "unnamed_files")));
}

void fsd_find_assumes_one_machine(struct fsd_inquiry *q)
{
	fsd_found_if(q, json_array_size(fsd_at(q->status, "locks.hints")));
}

void fsd_find_damage_found(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_number_at(q->status, "damage.found"));
}
