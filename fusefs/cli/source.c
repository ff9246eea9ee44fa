#include "cli/source.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "cli/cli.h"

static int cannot_read(const struct fsd_source *s, int rv)
{
	fsd_complain("cannot read %s: %s", s->dir, strerror(-rv));
	return rv;
}

int fsd_source_open(struct fsd_source *s, const struct fsd_source_place *place)
{
	int rv;

	*s = (struct fsd_source){.dir_fd = -1, .dir = place->dir};
	if (place->dir) {
		s->dir_fd = open(place->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (s->dir_fd < 0)
			return cannot_read(s, -errno);
	}
	rv = place->fetch ? fsd_remote_open(&s->remote, place->list, place->fetch) : 0;
	s->has_remote = place->fetch && !rv;
	return rv;
}

void fsd_source_close(struct fsd_source *s)
{
	if (s->has_remote)
		fsd_remote_close(&s->remote);
	if (s->dir_fd >= 0)
		close(s->dir_fd);
	free(s->all);
}

static bool is_same(const struct fsd_archived *a, const struct fsd_archived *b)
{
	char left[FSD_ARCHIVED_NAME_SIZE], right[FSD_ARCHIVED_NAME_SIZE];

	return a->last == b->last &&
	       !strcmp(fsd_archived_name(a, left), fsd_archived_name(b, right));
}

/* The directory is listed first: a file that the archiver uploads meanwhile is then in at least one listing. A file marked
 * as sent counts if there is a remote, so that a remote which lacks it gives an error instead of an older state. */
int fsd_source_list(struct fsd_source *s, bool is_final)
{
	size_t kept = 0;
	int rv;

	free(s->all);
	s->all = NULL;
	s->count = 0;
	rv = s->dir_fd < 0 ? 0 : fsd_archive_list(s->dir_fd, &s->all, &s->count);
	if (rv)
		return cannot_read(s, rv);
	if (s->has_remote && is_final)
		rv = fsd_remote_list(&s->remote, &s->all, &s->count);
	fsd_archive_sort(s->all, s->count);
	for (size_t i = 0; i < s->count; i++) {
		if (!s->has_remote && s->all[i].is_sent) {
			if (s->all[i].at_ms >= s->last_sent.at_ms)
				s->last_sent = s->all[i];
		} else if (!kept || !is_same(&s->all[kept - 1], &s->all[i])) {
			s->all[kept++] = s->all[i];
		}
	}
	s->count = kept;
	return rv;
}

static bool is_remote(const struct fsd_source *s, const struct fsd_archived *file)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	return s->has_remote &&
	       (s->dir_fd < 0 || faccessat(s->dir_fd, fsd_archived_name(file, name), F_OK, 0));
}

int fsd_source_prefetch(struct fsd_source *s, struct fsd_archived *files, size_t count,
			struct fsd_progress *progress)
{
	size_t missing = 0;

	for (size_t i = 0; i < count; i++)
		if (is_remote(s, &files[i]))
			files[missing++] = files[i];
	if (!missing)
		return 0;
	fsd_progress_begin(progress, "downloading", missing, "files");
	return fsd_remote_fetch(&s->remote, files, missing, progress);
}

int fsd_source_directory_of(struct fsd_source *s, const struct fsd_archived *file)
{
	int rv;

	if (!is_remote(s, file))
		return s->dir_fd;
	rv = fsd_remote_fetch(&s->remote, file, 1, NULL);
	return rv ? rv : s->remote.downloads.fd;
}

int fsd_source_idle_mark(struct fsd_source *s, uint32_t cluster, struct fsd_mark *mark)
{
	const bool is_local = s->dir_fd >= 0 && fsd_idle_mark_read(s->dir_fd, cluster, mark);
	const int rv = s->has_remote ? fsd_remote_fetch_idle_mark(&s->remote, cluster) : 0;
	struct fsd_mark uploaded;

	if (!is_local)
		*mark = (struct fsd_mark){0};
	if (!s->has_remote || rv || !fsd_idle_mark_read(s->remote.downloads.fd, cluster, &uploaded))
		return is_local ? 1 : rv;
	if (uploaded.index > mark->index ||
	    (uploaded.index == mark->index && uploaded.to_ms > mark->to_ms))
		*mark = uploaded;
	return 1;
}
