/* See target.h. */
#include "backup/restore/target.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/draft.h"
#include "backup/restore/members.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "base/values.h"
#include "client/client.h"
#include "client/layout.h"
#include "scope.h"

#define BUSY_LOOKS 20 /* the daemon learns of a close(2) a moment after it has returned */
#define BUSY_US 50000
#define QUESTION_BYTES 30000 /* the daemon takes no request above 32 KiB */
#define TOP_INODE 1	     /* a bind mount of a subdirectory has another */

const char *fsd_restore_in_mount(const struct fsd_restore *r, const char *path)
{
	static char whole[PATH_MAX + FSD_SIDE_PATH_SIZE];

	snprintf(whole, sizeof(whole), "%s%s", r->mount.folder, path);
	return whole;
}

bool fsd_restore_holds_bound_directories(const struct fsd_restore *r, const struct fsd_member *m)
{
	return !strcmp(m->path, fsd_layout_folder(r->mount.mountpoint));
}

static json_t *question_about(const struct fsd_restore *r, const struct fsd_member *m)
{
	return json_pack("{s:s, s:o, s:o, s:b}", "command", "admits", "to",
			 fsd_bytes_json(fsd_restore_in_mount(r, m->path)), "bytes",
			 fsd_number_json(m->bytes), "database",
			 m->is_database || (m->is_paired && !m->is_torn));
}

/* Does the daemon admit member `index`, as part of one question about many? The calls must follow the members' order. False:
 * this one needs a question of its own. */
static bool is_admitted_with_others(struct fsd_restore *r, size_t index)
{
	json_auto_t *answer = NULL;
	size_t bytes = 0;
	json_t *files;

	if (index < r->asked_end)
		return index < r->admitted_end;
	files = json_array();
	for (r->asked_end = index; r->asked_end < r->count; r->asked_end++) {
		json_auto_t *file = question_about(r, &r->members[r->asked_end]);

		bytes += json_dumpb(file, NULL, 0, JSON_COMPACT) + 1;
		if (bytes > QUESTION_BYTES || json_array_append(files, file))
			break;
	}
	answer = fsd_client_ask(r->mount.source,
				json_pack("{s:s, s:o}", "command", "admits_all", "files", files));
	r->admitted_end = index + fsd_number_at(answer, "admitted");
	return index < r->admitted_end;
}

int fsd_restore_ask_daemon(const struct fsd_restore *r, const struct fsd_member *m)
{
	json_auto_t *answer = fsd_client_ask(r->mount.source, question_about(r, m));

	return answer ? -(int)json_integer_value(json_object_get(answer, "refusal")) : -ENOTCONN;
}

/* Must the other nodes be asked about the member? Only if it may replace a database, and the restore is not refused already. */
static bool concerns_others(const struct fsd_restore *r, const struct fsd_member *m)
{
	return !r->is_early && !m->is_new && r->obstacles < FSD_RESTORE_SHOWN &&
	       (m->has_header || json_object_get(r->unsettled, m->path));
}

/* As fsd_restore_ask_daemon(), and -EBUSY also for a database that another node has open. */
static int ask_all_daemons(const struct fsd_restore *r, const struct fsd_member *m)
{
	if (concerns_others(r, m) &&
	    fsd_sink_may_be_open(r->mount.source, fsd_restore_in_mount(r, m->path)))
		return -EBUSY;
	return fsd_restore_ask_daemon(r, m);
}

const char *fsd_restore_refusal(struct fsd_restore *r, const struct fsd_member *m)
{
	int rv;

	if (!concerns_others(r, m) && is_admitted_with_others(r, (size_t)(m - r->members)))
		return NULL;
	while ((rv = ask_all_daemons(r, m)) == -EBUSY && !r->is_early &&
	       r->busy_looks++ < BUSY_LOOKS)
		usleep(BUSY_US);
	if (rv == -EBUSY && r->is_early)
		return NULL;
	if (rv == -EBUSY && r->obstacles < FSD_RESTORE_SHOWN) /* a search of /proc is slow */
		return fsd_sink_why_busy(&r->mount, r->mount_fd, m->path);
	return rv ? fsd_sink_why_not(rv, m->is_database) : NULL;
}

/* What the mount has at the member's path. 0, or -errno as fsd_sink_find(). */
static int look_up(const struct fsd_restore *r, const struct fsd_member *m, struct stat *st)
{
	struct fsd_sink place;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, r->mount_fd, m->path, false);

	if (dir_fd < 0)
		return dir_fd;
	return fsd_name_stat(dir_fd, place.name, st);
}

bool fsd_restore_is_unreplicated(const struct fsd_restore *r, const char *path)
{
	return fsd_client_is_unreplicated(r->mount.source, r->node, fsd_restore_in_mount(r, path));
}

int fsd_restore_has_regular(const struct fsd_restore *r, const char *path)
{
	return fsd_client_is_regular(r->mount.source, r->node, fsd_restore_in_mount(r, path));
}

int fsd_restore_meets_side(const struct fsd_restore *r, const struct fsd_member *m, int i,
			   char path[FSD_SIDE_PATH_SIZE])
{
	struct stat st = {0};
	int rv;

	if (!m->has_header || fsd_restore_has_side(r, m, i, path))
		return 0;
	rv = look_up(r, &(struct fsd_member){.path = path}, &st);
	if (rv)
		return rv == -ENOENT || rv == -ENAMETOOLONG ? 0 : rv;
	return S_ISREG(st.st_mode) && !fsd_restore_is_unreplicated(r, path);
}

bool fsd_restore_is_at_top(const struct fsd_restore *r)
{
	struct stat st;

	return !fstat(r->mount_fd, &st) && st.st_ino == TOP_INODE;
}

bool fsd_restore_overwrites_database(const struct fsd_restore *r, const struct fsd_member *m,
				     const struct fsd_sink *place)
{
	struct stat st;

	if (!r->force || m->is_new || !(m->is_database || (m->is_paired && !m->is_torn)))
		return false;
	AUTO_CLOSE const int fd = fsd_name_open_file(place->dir_fd, place->name, &st);

	if (fd < 0 || st.st_nlink > 1 || !fsd_file_is_database(fd))
		return false;
	return !fsd_restore_has_regular(r, m->path) && !fsd_restore_is_unreplicated(r, m->path);
}

bool fsd_restore_is_left_draft(const void *restore, const char *name)
{
	const struct fsd_restore *r = restore;
	bool is_own = r->marker_fd >= 0 || r->is_exact;

	for (size_t i = 0; i < r->count && !is_own; i++)
		is_own = fsd_draft_has_key(name, r->members[i].path);
	return is_own;
}
