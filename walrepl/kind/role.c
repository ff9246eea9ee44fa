/* See role.h. */
#include "kind/role.h"

#define NEVER_SQLITE (O_APPEND | O_NONBLOCK | O_SYNC | O_DIRECT)
#define MIN_PAGE_BYTES 512U
#define MAX_PAGE_BYTES 65536U
#define KERNEL_PAGE_BYTES 4096U /* at least */

bool wrep_opens_as(int flags, unsigned openers)
{
	/* The first row that matches decides. */
	static const struct {
		int mask, flags;
		enum wrep_opener opener;
	} rows[] = {
		{O_ACCMODE, O_WRONLY, WREP_OVERWRITER},
		{O_TRUNC, O_TRUNC, WREP_OVERWRITER},
		{O_ACCMODE | O_EXCL | O_APPEND, O_RDWR | O_EXCL, WREP_CREATOR},
		{O_EXCL, O_EXCL, WREP_OVERWRITER},
		{O_ACCMODE | O_APPEND, O_RDWR | O_APPEND, WREP_APPENDER},
		{O_ACCMODE | O_NOFOLLOW | NEVER_SQLITE, O_RDWR | O_NOFOLLOW, WREP_SQLITE_WRITER},
		{O_ACCMODE | O_NOFOLLOW | NEVER_SQLITE, O_RDONLY | O_NOFOLLOW, WREP_SQLITE_READER},
		{O_ACCMODE, O_RDWR, WREP_UPDATER},
		{O_ACCMODE, O_RDONLY, WREP_READER},
		{0, 0, 0},
	};
	size_t i = 0;

	while ((flags & rows[i].mask) != rows[i].flags)
		i++;
	return rows[i].opener & openers;
}

/* The page size in the database header that `bytes` begin with; 0 if they do not. */
static uint32_t page_size_in(const uint8_t *bytes)
{
	uint32_t page_size, page_count;

	return wrep_db_header_parse(bytes, &page_size, &page_count) ? page_size : 0;
}

/* What follows from the evidence. */
struct signs {
	bool uploads, is_aligned;
	bool may_be_connection; /* without locks and a journal, nothing else tells a spill from an upload */
	bool covers_header, advances_counter, begins_commit;
	uint32_t own_page_size; /* in the header that the change writes, or 0 */
	bool may_hold_lock;	/* in any of SQLite's styles */
};

/* Derives the signs from the evidence. A commit begins with page 1 and the next change counter; an outdated connection's is
 * lower (txn/outdated.h). VACUUM and the backup API write a new page size in pages of the previous one. */
static struct signs signs_of(const struct wrep_evidence *e)
{
	struct signs s = {.uploads = wrep_has_role(e->handle, WREP_ROLE_UPLOADER),
			  .is_aligned = (e->off | e->len) % MIN_PAGE_BYTES == 0,
			  .covers_header = !e->off && e->len >= WREP_DB_HEADER_BYTES};

	s.may_be_connection = !s.uploads && wrep_opens_as(e->handle->flags, WREP_SQLITE);
	s.may_hold_lock =
		e->hold == WREP_HOLD_UNKNOWN || e->hold >= WREP_HOLD_MUTEX || e->has_dot_lock;
	if (!s.covers_header)
		return s;
	s.own_page_size = page_size_in(e->bytes);
	s.advances_counter = wrep_db_counter(e->bytes) == wrep_db_counter(e->header) + 1;
	s.begins_commit =
		s.own_page_size &&
		(e->len == s.own_page_size || (e->is_database && e->len == e->page_size)) &&
		(s.advances_counter || (s.may_be_connection && e->has_new_commit));
	return s;
}

/* The rules for any change of a database. The first that applies decides. */
static enum wrep_role_verdict judge_writer(const struct wrep_evidence *e, const struct signs *s)
{
	const int flags = e->handle->flags;
	const bool exceeds_page = !e->has_transaction && e->is_database && e->len > e->page_size;
	/* SQLite writes one page at a time, and does not begin by emptying the file. */
	const bool begins_copy = !e->off && (!s->own_page_size || e->len > s->own_page_size);

	if ((flags & O_ACCMODE) == O_WRONLY)
		return WREP_NOT_SQLITE;
	if (wrep_has_role(e->handle, WREP_ROLE_SQLITE))
		return WREP_BY_SQLITE;
	if (!e->knows_locks)
		return WREP_UP_TO_LOCKS;
	if (wrep_hold_is_exclusive(e->hold))
		return WREP_BY_SQLITE;
	if (wrep_opens_as(flags, WREP_COPIER) || !s->is_aligned)
		return WREP_NOT_SQLITE;
	/* No close would commit such a write if it were taken for SQLite's (closes.h). */
	if (e->handle->closes_unseen && !e->has_hot_journal && (s->uploads || exceeds_page))
		return WREP_NOT_SQLITE;
	if (s->begins_commit)
		return WREP_BY_SQLITE;
	if (begins_copy && !e->has_hot_journal &&
	    (wrep_opens_as(flags, WREP_SQLITE) || e->hold == WREP_HOLD_MUTEX))
		return WREP_NOT_SQLITE;
	return s->may_hold_lock;
}

enum wrep_role_verdict wrep_role_judge(enum wrep_purpose purpose, const struct wrep_evidence *e)
{
	const struct signs s = signs_of(e);
	const uint32_t new_page_size = s.own_page_size ? s.own_page_size : MAX_PAGE_BYTES;
	const uint32_t page_size = e->page_size ? e->page_size : new_page_size;
	const uint32_t unit = page_size < KERNEL_PAGE_BYTES ? page_size : KERNEL_PAGE_BYTES;
	/* SQLite truncates, writes a page, or extends the file by one byte. The kernel may split a large page. */
	const bool has_shape = e->len <= 1 || (e->len <= MAX_PAGE_BYTES && s.is_aligned);
	const bool may_spill = s.may_be_connection && has_shape;
	const bool is_first = purpose == WREP_FOR_NEW_COPY;

	/* A case that breaks leaves the verdict to judge_writer(). */
	switch (purpose) {
	case WREP_FOR_SHAPE:
		return has_shape;
	case WREP_FOR_SPILL:
		return may_spill;
	case WREP_FOR_FIRST_COMMIT:
		return e->handle->closes_unseen && !s.uploads && s.own_page_size &&
		       e->len == s.own_page_size && wrep_db_counter(e->bytes) == 1;
	case WREP_FOR_COMMIT:
		return s.may_be_connection && e->is_database && s.begins_commit;
	case WREP_FOR_NEW_COPY:
	case WREP_FOR_COPY:
		if (!e->page_size)
			return (e->off || !is_first) && may_spill;
		if (s.uploads)
			return WREP_NOT_SQLITE;
		if (!e->bytes)
			return e->off && e->is_whole;
		if (e->len == 1) /* SQLITE_FCNTL_SIZE_HINT */
			return !e->bytes[0] && !is_first;
		/* Page 1 is never spilled. Only a later commit of an exclusive connection begins there with the same counter. */
		return e->len <= page_size && (e->off | e->len) % unit == 0 &&
		       (e->off || !is_first || e->handle->syncs);
	case WREP_FOR_UPLOAD:
		if (e->page_size && may_spill && e->len <= page_size)
			return WREP_BY_SQLITE;
		if ((s.uploads && !e->has_thread) || e->len > page_size)
			return WREP_NOT_SQLITE;
		break;
	case WREP_FOR_JOINED: /* A page proves nothing: a copier may bring that of the next commit. */
		if (e->len > page_size || (!e->len && !e->off))
			return WREP_NOT_SQLITE;
		if (e->has_hot_journal || e->uses_wal)
			return WREP_BY_SQLITE;
		if (!e->is_wal_mode && !e->knows_locks)
			return WREP_UP_TO_LOCKS;
		if (!e->is_wal_mode)
			return s.may_hold_lock &&
			       (e->off || (s.advances_counter && page_size_in(e->header)));
		if (!s.covers_header || wrep_page1_is_wal(e->bytes)) /* else it leaves WAL mode */
			return WREP_NOT_SQLITE;
		break;
	case WREP_FOR_ADMISSION:
		return judge_writer(e, &s);
	case WREP_FOR_FORECAST:
		break;
	}
	return e->handle->flags & O_APPEND ? WREP_NOT_SQLITE : judge_writer(e, &s);
}
