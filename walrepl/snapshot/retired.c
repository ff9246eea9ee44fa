#include "snapshot/retired.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/table.h"
#include "durable.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "whole.h"

#define NOTES "retired"
#define CREATE_BYTES_MAX (WREP_PATH_MAX + WREP_LINK_MAX + 64) /* larger entries are of other types */

void wrep_retired_note(struct wrep *w, const char *name)
{
	const size_t len = strlen(name) + 1;
	enum wrep_kind kind;
	bool written;
	int fd;

	if (wrep_names_kind(w->config.match, name, &kind, NULL))
		return; /* restore.c finds it */
	fd = openat(w->config.state_fd, NOTES,
		    O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600);
	written = fd >= 0 && write(fd, name, len) == (ssize_t)len;
	if (fd >= 0)
		close(fd);
	if (!written)
		wrep_logf(w, 'W',
			  "a file may stay in the data directory when its database is gone name=%s",
			  name);
}

static int note_created(void *ctx, const struct rlog_kept *entry)
{
	struct rlog_buf *buf;
	struct wrep_entry e;

	if (entry->len > CREATE_BYTES_MAX)
		return 0;
	buf = rlog_buf_new(entry->len);
	if (!buf)
		return -ENOMEM;
	memcpy(buf->data, entry->bytes, entry->len);
	if (wrep_entry_decode(buf, &e) == 0 &&
	    (e.type == WREP_ENTRY_CREATE || e.type == WREP_ENTRY_RENAME))
		wrep_retired_note(ctx, e.name);
	rlog_buf_unref(buf);
	return 0;
}

static int sync_notes(struct wrep *w)
{
	int fd = openat(w->config.state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return rlog_sync_and_close(fd, 0);
}

void wrep_retired_note_log(struct wrep *w, uint64_t names_index)
{
	struct rlog_reading r = {.until = w->restart.made_until, .entry = note_created, .ctx = w};
	struct rlog_status status;
	int rc = 0;

	rlog_status(w->log, &status);
	r.next = names_index < status.first_index ? status.first_index : names_index + 1;
	while (!rc && r.next <= r.until)
		rc = rlog_read(w->log, &r);
	if (!rc || rc == -ENOENT) /* the rest was never committed, so never applied */
		rc = sync_notes(w);
	if (rc && !wrep_stopping(w))
		wrep_logf(w, 'W', "removed files may stay in the data directory error=\"%s\"",
			  strerror(-rc));
}

static void remove_unless_known(struct wrep *w, const char *name)
{
	struct wrep_db *db = wrep_db_by_name(w, name);

	wrep_db_unref(db);
	if (db || !wrep_names_path_valid(name, strlen(name)))
		return;
	unlinkat(w->config.data_fd, name, 0);
	wrep_side_files_remove(w, name);
}

int wrep_retired_tidy(struct wrep *w)
{
	int fd = openat(w->config.state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW), rc = 0;
	struct stat st;
	char *notes = NULL;
	ssize_t len = 0;

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	if (fstat(fd, &st) < 0)
		rc = -errno;
	else if (!(notes = calloc(1, (size_t)st.st_size + 1)))
		rc = -ENOMEM;
	else
		len = rlog_read_some(fd, notes, (size_t)st.st_size, 0);
	close(fd);
	/* The last may be cut short: then it is the name of nothing, or of what is known. */
	for (ssize_t at = 0; !rc && at < len; at += (ssize_t)strlen(notes + at) + 1)
		remove_unless_known(w, notes + at);
	free(notes);
	if (rc || len < 0)
		return rc ? rc : (int)len;
	return unlinkat(w->config.state_fd, NOTES, 0) < 0 ? -errno : 0;
}
