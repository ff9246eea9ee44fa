#include "backup/divergence.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include "backup/tree/tar.h"
#include "client/cli.h"
#include "feed.h"
#include "scope.h"

static int refuse(const struct fsd_archived *a, const struct fsd_archived *b)
{
	char one[FSD_ARCHIVED_NAME_SIZE], other[FSD_ARCHIVED_NAME_SIZE];

	fsd_complain("two copies of one cluster have archived different entries, as in %s "
		     "and %s: move the files of one copy out of the archive",
		     fsd_archived_name(a, one), fsd_archived_name(b, other));
	return -ENOENT;
}

/* Does the part `outer` have another entry at the index at which `inner` ends? A part that cannot be read proves nothing; if
 * the restore needs it, that fails later. */
static bool contradicts(struct fsd_source *s, const struct fsd_archived *outer,
			const struct fsd_archived *inner)
{
	const struct fsd_log_part *part;
	struct rlog_kept entry;

	if (outer->last == inner->last)
		return outer->last_hash != inner->last_hash;
	if (fsd_source_read_part(s, outer, &part))
		return false;
	for (size_t at = 0; wrep_feed_entry(part->entries, part->bytes, &at, &entry) > 0;)
		if (entry.index == inner->last)
			return fsd_archive_hash(&entry) != inner->last_hash;
	return true;
}

static bool is_part_before(const struct fsd_choice *choice, const struct fsd_archived *a)
{
	return !a->is_base && a->cluster == choice->line->id && a->first <= choice->index;
}

/* Is this the last part of its archiver? A part that begins at a base may be of another one. */
static bool is_tip(const struct fsd_choice *choice, const struct fsd_archived *part)
{
	const struct fsd_archived *end = choice->catalog->files + choice->catalog->file_count;

	for (const struct fsd_archived *a = part + 1; a < end; a++) {
		if (a->is_base && a->cluster == part->cluster && a->first == part->last)
			return true;
		if (is_part_before(choice, a) && a->first == part->last + 1)
			return false;
	}
	return true;
}

/* Refuses an archive whose parts come from two histories. Those never agree again, so it is enough to look for the last
 * entry of each archiver in the other parts. */
static int check_tips(struct fsd_source *s, const struct fsd_choice *choice)
{
	const struct fsd_archived *end = s->catalog.files + s->catalog.file_count;

	for (const struct fsd_archived *tip = s->catalog.files; tip < end; tip++) {
		if (!is_part_before(choice, tip) || !is_tip(choice, tip))
			continue;
		for (const struct fsd_archived *a = tip + 1; a < end; a++)
			if (is_part_before(choice, a) && a->first <= tip->last &&
			    contradicts(s, a, tip))
				return refuse(tip, a);
	}
	return 0;
}

static int check_stamps(const struct fsd_choice *choice)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	for (size_t i = 0; i < choice->catalog->stamp_count; i++) {
		const struct fsd_stamp *s = &choice->catalog->stamps[i];

		if (s->kind != FSD_STAMP_RESET || s->cluster != choice->line->id ||
		    s->mark.index >= choice->index)
			continue;
		fsd_complain(
			"two copies of one cluster have archived here, one up to log index %" PRIu64
			" when the other had reached %" PRIu64
			": give an index with --to, or move %s "
			"and the files of one copy out of the archive",
			s->mark.index, s->next, fsd_stamp_name(s, name));
		return -ENOENT;
	}
	return 0;
}

/* The entry that has the line's latest time. A base takes time to write, and the log may have grown past it meanwhile. */
static uint64_t latest_entry(const struct fsd_catalog *c, const struct fsd_line *line)
{
	uint64_t latest = 0;

	for (size_t i = 0; i < c->file_count; i++)
		if (c->files[i].cluster == line->id && c->files[i].at_ms == line->last_ms)
			latest = c->files[i].is_base
					 ? fsd_catalog_reach(c, line->id, c->files[i].first)
					 : c->files[i].last;
	for (size_t i = 0; i < c->stamp_count; i++)
		if (c->stamps[i].cluster == line->id && c->stamps[i].mark.to_ms == line->last_ms &&
		    c->stamps[i].mark.index > latest)
			latest = c->stamps[i].mark.index;
	return latest;
}

/* Does a part end at `index`, and the log go on from there to the chosen entry? check_tips() has compared such parts. */
static bool leads_to_choice(const struct fsd_choice *choice, uint64_t index)
{
	const struct fsd_catalog *c = choice->catalog;

	for (const struct fsd_archived *a = c->files; a < c->files + c->file_count; a++)
		if (is_part_before(choice, a) && a->last == index)
			return choice->base->first != index &&
			       fsd_catalog_reach(c, a->cluster, index) >= choice->index;
	return false;
}

/* Refuses a line whose last entry does not have its latest time, unless a step of the clock explains that. Earlier releases
 * recorded no steps, and their archives must still restore. */
static int check_times(const struct fsd_choice *choice)
{
	const struct fsd_catalog *c = choice->catalog;
	const struct fsd_stamp *step = fsd_catalog_stamp(c, choice->line->id, FSD_STAMP_STEP);
	const uint64_t latest = latest_entry(c, choice->line);

	if (latest >= choice->index || (step && step->next >= latest))
		return 0;
	/* Only elections and joins lie between a base's last entry and its index. */
	if (choice->index == choice->base->first && latest >= choice->base->last)
		return 0;
	fsd_complain("log index %" PRIu64 " has a later time than the last one: use --to %" PRIu64
		     " if the cluster's machines were reset, or --to %" PRIu64
		     " if a clock was wrong",
		     latest, latest, choice->index);
	if (!fsd_catalog_stamp(c, choice->line->id, FSD_STAMP_ORIGIN))
		return 0;
	return leads_to_choice(choice, latest) ? 0 : -ENOENT;
}

int fsd_divergence_check(struct fsd_source *s, const struct fsd_choice *choice,
			 const struct fsd_moment *moment)
{
	int rv = check_tips(s, choice);

	if (!rv && moment->kind != FSD_MOMENT_INDEX)
		rv = check_stamps(choice);
	if (!rv && moment->kind == FSD_MOMENT_LAST)
		rv = check_times(choice);
	return rv;
}

/* Returns the Raft term of the last entry in a part of the log, or 0 if that cannot be read. The next function does so for a
 * base. */
static uint64_t term_of_part(struct fsd_source *s, const struct fsd_archived *file)
{
	const struct fsd_log_part *part;
	struct rlog_kept entry;
	uint64_t term = 0;

	if (fsd_source_read_part(s, file, &part))
		return 0;
	for (size_t at = 0; wrep_feed_entry(part->entries, part->bytes, &at, &entry) > 0;)
		term = entry.term;
	return term;
}

static uint64_t term_of_base(struct fsd_source *s, const struct fsd_archived *file)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd = openat(fsd_source_directory_of(s, file),
					 fsd_archived_name(file, name), O_RDONLY | O_CLOEXEC);
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_read(fd, NULL);
	uint64_t term = 0;

	if (tar && !fsd_tar_walk(tar, "checking another base", NULL, NULL))
		term = (uint64_t)json_integer_value(json_object_get(fsd_tar_list(tar), "term"));
	fsd_tar_free(tar);
	return term;
}

int fsd_divergence_check_base(struct fsd_source *s, const struct fsd_archived *base, uint64_t term)
{
	const struct fsd_archived *later = NULL, *part = NULL;

	/* In one log, terms never fall. A reset may have set the clocks back too, so a part counts whatever its time.
	 * Another base costs a large download, so it is read only if its time is out of order. */
	for (const struct fsd_archived *a = s->catalog.files; a < base; a++) {
		if (a->cluster != base->cluster || a->last >= base->first ||
		    fsd_catalog_part(&s->catalog, a->cluster, a->last + 1))
			continue;
		if (a->at_ms > base->at_ms)
			later = a;
		else if (!a->is_base)
			part = a;
	}
	if (later && (later->is_base ? term_of_base(s, later) : term_of_part(s, later)) > term)
		return refuse(later, base);
	return part && term_of_part(s, part) > term ? refuse(part, base) : 0;
}
