#include "backup/archive/ledger.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "array.h"
#include "base/log.h"
#include "scope.h"

#define LEDGER "%08" PRIx32 "-ledger"
#define DRAFT "ledger" FSD_ARCHIVE_PART
#define LINE_SIZE (FSD_ARCHIVED_NAME_SIZE + 48)
#define LOST_BYTES UINT64_MAX /* in place of the size of a lost file that has left a hole */

enum presence { UNSEEN, PRESENT, FORGOTTEN };

struct fsd_ledger_entry {
	struct fsd_archived file; /* first, for fsd_archived_compare() */
	struct fsd_file_version version;
	enum presence presence;
};

/* ---- the entries --------------------------------------------------------------------------------- */

static int add(struct fsd_ledger *l, const struct fsd_ledger_entry *entry)
{
	if (rlog_array_reserve(&l->entries, &l->room, l->count + 1, sizeof(*l->entries)))
		return -ENOMEM;
	l->entries[l->count++] = *entry;
	return 0;
}

static struct fsd_ledger_entry *find(const struct fsd_ledger *l, const struct fsd_archived *file)
{
	return l->sorted ? bsearch(file, l->entries, l->sorted, sizeof(*l->entries),
				   fsd_archived_compare)
			 : NULL;
}

void fsd_ledger_forget(struct fsd_ledger *l, const char *name)
{
	struct fsd_ledger_entry *entry;
	struct fsd_archived file;

	if (!fsd_archived_parse(name, &file))
		return;
	entry = find(l, &file);
	for (size_t i = l->sorted; !entry && i < l->count; i++)
		if (!fsd_archived_compare(&file, &l->entries[i].file))
			entry = &l->entries[i];
	if (entry)
		entry->presence = FORGOTTEN;
	l->needs_rewrite = true;
}

/* ---- the file ------------------------------------------------------------------------------------ */

static FILE *open_ledger(const struct fsd_ledger *l, const char *name, int flags)
{
	const int fd = openat(l->dir_fd, name, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
	FILE *stream = fd < 0 ? NULL : fdopen(fd, flags == O_RDONLY ? "r" : "a");

	if (fd >= 0 && !stream)
		close(fd);
	return stream;
}

static bool parse_line(char *line, struct fsd_ledger_entry *out)
{
	char *at = strchr(line, ' ');

	*out = (struct fsd_ledger_entry){0};
	if (!at)
		return false;
	*at++ = '\0';
	out->version.bytes = strtoull(at, &at, 10);
	out->version.mtime_ns = strtoull(at, &at, 10);
	return *at == '\n' && fsd_archived_parse(line, &out->file);
}

static int load(struct fsd_ledger *l)
{
	char name[FSD_ARCHIVED_NAME_SIZE], line[LINE_SIZE];
	struct fsd_ledger_entry entry;
	FILE *stream;
	int rv = 0;

	snprintf(name, sizeof(name), LEDGER, l->cluster);
	stream = open_ledger(l, name, O_RDONLY);
	while (stream && !rv && fgets(line, sizeof(line), stream)) {
		if (parse_line(line, &entry))
			rv = add(l, &entry);
		else
			l->needs_rewrite = true;
	}
	if (stream)
		fclose(stream);
	if (l->count)
		qsort(l->entries, l->count, sizeof(*l->entries), fsd_archived_compare);
	for (size_t i = 0; i < l->count; i++)
		if (!i || fsd_archived_compare(&l->entries[l->sorted - 1], &l->entries[i]))
			l->entries[l->sorted++] = l->entries[i];
	l->count = l->sorted;
	return rv;
}

/* Appends the entries from `first` on. Returns whether that worked. */
static bool append(const struct fsd_ledger *l, const char *name, size_t first)
{
	FILE *stream = open_ledger(l, name, O_WRONLY | O_CREAT | O_APPEND);
	char file[FSD_ARCHIVED_NAME_SIZE];
	bool is_written = stream;

	for (size_t i = first; is_written && i < l->count; i++) {
		const struct fsd_ledger_entry *e = &l->entries[i];

		if (e->presence != FORGOTTEN)
			is_written = fprintf(stream, "%s %" PRIu64 " %" PRIu64 "\n",
					     fsd_archived_name(&e->file, file), e->version.bytes,
					     e->version.mtime_ns) > 0;
	}
	return stream && !fclose(stream) && is_written;
}

void fsd_ledger_close(struct fsd_ledger *l)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	snprintf(name, sizeof(name), LEDGER, l->cluster);
	if (l->needs_rewrite) {
		unlinkat(l->dir_fd, DRAFT, 0);
		if (!append(l, DRAFT, 0) || renameat(l->dir_fd, DRAFT, l->dir_fd, name))
			unlinkat(l->dir_fd, DRAFT, 0);
	} else if (l->count > l->sorted) {
		append(l, name, l->sorted);
	}
	free(l->entries);
	l->entries = NULL;
	l->count = l->room = l->sorted = 0;
}

/* ---- the comparison ------------------------------------------------------------------------------ */

static int note_present(struct fsd_ledger *l, struct fsd_ledger_entry *entry,
			const struct fsd_archived *file, struct fsd_file_version version)
{
	if (!entry)
		return add(l, &(struct fsd_ledger_entry){*file, version, PRESENT});
	l->needs_rewrite |= !fsd_file_version_equals(entry->version, version);
	entry->version = version;
	entry->presence = PRESENT;
	return 0;
}

/* Compares an archived file with the ledger, and reads it back if it is new or has changed, unless `until_ms` has passed.
 * Returns 0 if it counts as present, -ENOENT if it does not, or another -errno if that is unknown. */
static int compare_file(struct fsd_ledger *l, const struct fsd_archived *file, uint64_t until_ms)
{
	struct fsd_ledger_entry *entry = find(l, file);
	struct fsd_file_version version = {0};
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct stat st;
	int rv;

	if (l->is_remote)
		return note_present(l, entry, file, version);
	if (fstatat(l->dir_fd, fsd_archived_name(file, name), &st, 0))
		return -errno;
	if (entry && fsd_file_version_equals(entry->version, fsd_file_version_of(&st)))
		return note_present(l, entry, file, entry->version);
	if (rlog_clock_ms() >= until_ms) {
		l->has_unread = true;
		return entry ? note_present(l, entry, file, entry->version) : 0;
	}
	rv = fsd_read_back(l->dir_fd, file, &version);
	if (rv == -ENOMEM)
		return rv;
	if (!rv)
		return note_present(l, entry, file, version);
	rv = entry ? 0 : add(l, &(struct fsd_ledger_entry){*file, version, UNSEEN});
	return rv ? rv : -ENOENT;
}

/* Decides which of the ledger's files that the listing lacks are lost. A lost file stays in the ledger while it leaves a
 * hole. In a store only a hole is a loss, because other archivers expire files there too. */
static void judge_unseen(struct fsd_ledger *l, const struct fsd_catalog *c)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	size_t lost = 0;

	for (size_t i = 0; i < l->count; i++) {
		struct fsd_ledger_entry *e = &l->entries[i];
		bool is_hole;

		if (e->presence != UNSEEN)
			continue;
		is_hole = fsd_catalog_misses(c, &e->file);
		if (e->version.bytes != LOST_BYTES && (is_hole || !l->is_remote) && !lost++)
			fsd_archived_name(&e->file, name);
		l->needs_rewrite |= !is_hole || e->version.bytes != LOST_BYTES;
		l->has_hole |= is_hole;
		e->version.bytes = LOST_BYTES;
		e->presence = is_hole ? UNSEEN : FORGOTTEN;
	}
	if (lost)
		fsd_log('W',
			"the archive has lost files; 'dqlitefs restore --spans' shows what remains "
			"files=%zu first=%s",
			lost, name);
}

int fsd_ledger_compare(struct fsd_ledger *l, struct fsd_catalog *c, uint64_t budget_ms)
{
	int rv = load(l);
	const uint64_t until_ms = rlog_clock_ms() + budget_ms;
	size_t kept = c->file_count; /* the files that stay gather at the end */

	/* The newest files come first, because a restore most likely needs those. */
	for (size_t i = c->file_count; i--;) {
		const struct fsd_archived file = c->files[i];
		int result = 0;

		if (!rv && file.cluster == l->cluster)
			result = file.is_sent ? -ENOENT : compare_file(l, &file, until_ms);
		if (result == -ENOENT)
			continue;
		c->files[--kept] = file;
		rv = rv ? rv : result;
	}
	c->file_count -= kept;
	if (kept)
		memmove(c->files, c->files + kept, c->file_count * sizeof(*c->files));
	if (!rv)
		judge_unseen(l, c);
	return rv;
}
