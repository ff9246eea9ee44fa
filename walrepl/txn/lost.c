/* See lost.h. */
#include "txn/lost.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/users.h"
#include "local/local.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/inside.h"

#define LINES_A_MINUTE 6

struct wrep_lost {
	struct wrep_lost *next;
	const struct wrep_handle *handle;
	pid_t tid; /* wrote the last page, and commits in the same call; 0: unseen */
	/* Go moves a call between threads, so the whole process counts until one of its threads opens the -journal. */
	pid_t process;
	struct rlog_allowance lines;
	char journal[WREP_FILE_NAME_SIZE]; /* "" once it no longer bars anything */
};

void wrep_lost_expect_commit(struct wrep_db *db, struct wrep_handle *writer)
{
	const struct wrep_config *config = &db->w->config;
	char journal[WREP_FILE_NAME_SIZE];

	if (writer->commit_record || !config->host.record_commit)
		return;
	wrep_names_file(db->name, WREP_JOURNAL, journal);
	writer->commit_record = config->host.record_commit(config->host_ctx, journal);
}

void wrep_lost_expect_nothing(struct wrep_db *db, struct wrep_handle *writer)
{
	const struct wrep_config *config = &db->w->config;

	/* The daemon's end releases all handles, although their writers live. */
	if (!writer || !writer->commit_record || wrep_closing(db->w))
		return;
	config->host.erase_commit(config->host_ctx, writer->commit_record);
	writer->commit_record = 0;
}

void wrep_lost_add(struct wrep_db *db, const struct wrep_file *journal)
{
	struct wrep_lost *lost = calloc(1, sizeof *lost);
	struct wrep *w = db->w;

	assert(journal == db->files[WREP_JOURNAL] && journal->lost);
	if (!lost)
		abort(); /* as wrep_work_make() */
	lost->handle = LIST_FIRST(&db->txn.writers);
	lost->tid = db->txn.tid;
	lost->process = wrep_users_process_of(db, lost->tid);
	snprintf(lost->journal, sizeof lost->journal, "%s", journal->name);
	pthread_mutex_lock(&w->txns->lost_lock);
	lost->next = w->txns->lost;
	w->txns->lost = lost;
	pthread_mutex_unlock(&w->txns->lost_lock);
}

void wrep_lost_forget(struct wrep *w, const struct wrep_handle *handle)
{
	pthread_mutex_lock(&w->txns->lost_lock);
	for (struct wrep_lost **at = &w->txns->lost, *lost; (lost = *at);) {
		if (handle && lost->handle != handle) {
			at = &lost->next;
			continue;
		}
		*at = lost->next;
		free(lost);
	}
	pthread_mutex_unlock(&w->txns->lost_lock);
}

static bool is_journal(const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	return wrep_names_split(name, &kind, base) && (kind == WREP_JOURNAL || kind == WREP_SUPER);
}

static bool bars(struct wrep *w, const char *name, pid_t tid, bool removes)
{
	bool barred = false, logs = false;

	if (!tid && w->config.host.bars_journal && is_journal(name) &&
	    w->config.host.bars_journal(w->config.host_ctx, name))
		return true;
	pthread_mutex_lock(&w->txns->lost_lock);
	for (struct wrep_lost *lost = w->txns->lost; lost && !barred; lost = lost->next) {
		if (strcmp(lost->journal, name) != 0 || !tid != !lost->tid)
			continue;
		if (!tid) {
			barred = true;
			logs = rlog_allowance_take(&lost->lines, wrep_now_ms(), LINES_A_MINUTE,
						   RLOG_MINUTE_MS);
		} else if (tid == lost->tid ||
			   w->config.host.process_of(w->config.host_ctx, tid) == lost->process) {
			barred = removes;
			lost->process = 0;
			if (removes || tid == lost->tid)
				lost->journal[0] = '\0';
		}
	}
	pthread_mutex_unlock(&w->txns->lost_lock);
	if (logs)
		wrep_logf(
			w, 'W',
			"refused a journal to a program outside the daemon's pid namespace, which "
			"cannot be told from a writer whose file handles are revoked: that writer "
			"must close it first name=%s",
			name);
	return barred;
}

bool wrep_lost_bars_open(struct wrep *w, const char *name, pid_t tid)
{
	return bars(w, name, tid, false);
}

bool wrep_lost_bars_removal(struct wrep *w, const char *name, pid_t tid)
{
	return bars(w, name, tid, true);
}

/* ---- super-journals -------------------------------------------------------------------------------- */

/* lost_lock guards two flags of a super-journal. `lost`: a part of its transaction is gone. `revoked`: its writer knows. */

void wrep_lost_part(struct wrep_db *db)
{
	const struct wrep_file *journal = db->files[WREP_JOURNAL];
	char path[WREP_SUPER_PATH_MAX];
	const int named = journal ? wrep_journal_read_super(journal->fd, path) : 0;
	struct wrep_file **all;

	if (!named)
		return;
	all = wrep_locals_super_journals(db->w);
	if (!all)
		abort(); /* as wrep_work_make() */
	pthread_mutex_lock(&db->w->txns->lost_lock);
	for (size_t i = 0; all[i]; i++) /* a journal that cannot be read may name any */
		all[i]->lost |= named < 0 || wrep_names_path_means(path, all[i]->name);
	pthread_mutex_unlock(&db->w->txns->lost_lock);
	wrep_locals_unref(all);
}

void wrep_lost_rolled_back(struct wrep_file *super)
{
	LOCK_SCOPE(super->w->txns->lost_lock);

	super->lost = super->revoked = true;
}

bool wrep_lost_bars_super(struct wrep_file *super, bool has_parts)
{
	LOCK_SCOPE(super->w->txns->lost_lock);
	const bool barred = super->lost && (has_parts || !super->revoked);

	super->revoked |= barred;
	return barred;
}
