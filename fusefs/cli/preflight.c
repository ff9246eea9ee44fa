/* The list at the end of a file tells whether it is a backup at all. So the members are collected first, and judged then. */
#include "cli/preflight.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/put.h"

#define SHOWN 10      /* lines of each kind */
#define BUSY_LOOKS 20 /* the daemon learns of a close(2) a moment after it has returned */
#define BUSY_US 50000

struct member {
	char *path;
	mode_t type;
	uint64_t bytes;
	bool is_database, lacks_target;
};

struct check {
	const struct fsd_preflight *p;
	struct member *members; /* by path, once all are read */
	size_t count, room;
	unsigned present, obstacles, busy_looks;
	uint64_t new_bytes, replaced_bytes;
};

/* ---- the backup ---------------------------------------------------------------------------------- */

static int add_member(struct check *c, struct fsd_tar *tar, const struct fsd_tar_member *m)
{
	struct member *more = c->members;
	size_t got = 0;
	const void *bytes = NULL;
	char *path;
	int rv;

	if (c->count == c->room) {
		c->room = 2 * c->room + 64;
		more = reallocarray(c->members, c->room, sizeof(*more));
	}
	path = more ? strdup(m->path) : NULL;
	c->members = more ? more : c->members;
	if (!path) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	rv = S_ISREG(m->st.st_mode) ? fsd_tar_get(tar, &bytes, &got) : 0;
	more[c->count++] = (struct member){
		.path = path,
		.type = m->st.st_mode & S_IFMT,
		.bytes = S_ISREG(m->st.st_mode) ? (uint64_t)m->st.st_size : 0,
		.is_database = !rv && got >= 16 && !memcmp(bytes, "SQLite format 3", 16),
		.lacks_target = S_ISLNK(m->st.st_mode) && (!m->target || !m->target[0]),
	};
	return rv;
}

static int check_kind(const struct check *c, const json_t *about)
{
	const bool is_base = json_object_get(about, "term");

	if (!is_base && !json_object_get(about, "marks"))
		return 0;
	fsd_complain(
		"%s is %s of an archive, and cannot be restored alone: give the directory that "
		"holds all files of the archive",
		c->p->source, is_base ? "a base" : "a part of the log");
	return -EINVAL;
}

static int by_path(const void *a, const void *b)
{
	return strcmp(((const struct member *)a)->path, ((const struct member *)b)->path);
}

/* Why the backup contradicts itself at this member; NULL: it does not. */
static const char *contradiction(const struct check *c, const struct member *m)
{
	char above[PATH_MAX], *slash;

	if (!S_ISREG(m->type) && !S_ISDIR(m->type) && !S_ISLNK(m->type))
		return "it is a hard link, a device or a pipe, which no backup has";
	if (m->lacks_target)
		return "it is a symbolic link without a target";
	if (m > c->members && !by_path(m, m - 1))
		return "the backup has that name twice; 'tar -xf' unpacks it";
	if (snprintf(above, sizeof(above), "%s", m->path) >= (int)sizeof(above))
		return strerror(ENAMETOOLONG);
	while ((slash = strrchr(above, '/'))) {
		const struct member key = {.path = above}, *found;

		*slash = '\0';
		found = bsearch(&key, c->members, c->count, sizeof(key), by_path);
		if (found && !S_ISDIR(found->type))
			return "the backup has a symbolic link or a file in the place of its directory";
	}
	return NULL;
}

/* ---- the mount ----------------------------------------------------------------------------------- */

/* A daemon that does not know this question refuses the file when it is written. */
static int ask_daemon(const struct check *c, const struct member *m)
{
	json_t *answer =
		fsd_client_ask(c->p->data, json_pack("{s:s, s:o, s:o, s:b}", "command", "admits",
						     "to", fsd_bytes_json(m->path), "bytes",
						     fsd_number_json(m->bytes), "database",
						     (int)m->is_database));
	const int rv =
		answer ? -(int)json_integer_value(json_object_get(answer, "refusal")) : -ENOTCONN;

	json_decref(answer);
	return rv;
}

static const char *refusal(struct check *c, const struct member *m)
{
	int rv;

	while ((rv = ask_daemon(c, m)) == -EBUSY && c->busy_looks++ < BUSY_LOOKS)
		usleep(BUSY_US);
	return rv ? fsd_put_why_not(rv, m->is_database) : NULL;
}

/* What the mount has at the member's path. 0, or -errno as fsd_put_place(). */
static int look_up(const struct check *c, const struct member *m, struct stat *st)
{
	char name[NAME_MAX + 1];
	const int dir_fd = fsd_put_place(c->p->mount_fd, m->path, false, name);
	int rv;

	if (dir_fd < 0)
		return dir_fd;
	rv = fstatat(dir_fd, name, st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
	close(dir_fd);
	return rv;
}

/* What keeps the member from its place, with or without --force; NULL: nothing. */
static const char *obstacle(struct check *c, const struct member *m)
{
	struct stat st = {0}, source;
	const int rv = look_up(c, m, &st);

	if (rv && rv != -ENOENT)
		return fsd_put_why_not(rv, m->is_database);
	c->new_bytes += m->bytes;
	if (rv)
		return refusal(c, m);
	if (S_ISDIR(m->type))
		return S_ISDIR(st.st_mode) ? NULL : fsd_put_why_not(-ENOTDIR, false);
	if (S_ISDIR(st.st_mode))
		return "the mount has a directory of that name: move it aside";
	if (!fstat(c->p->source_fd, &source) && source.st_dev == st.st_dev &&
	    source.st_ino == st.st_ino)
		return "that file is the backup itself: copy it out of the mount first";
	c->replaced_bytes += (uint64_t)st.st_size;
	if (c->p->force)
		return refusal(c, m);
	if (c->present++ < SHOWN)
		fsd_complain("the mount has %s already", m->path);
	return NULL;
}

/* This is the least that is needed: the Raft log takes more for a while. */
static void check_room(struct check *c)
{
	struct statvfs fs;
	uint64_t free_bytes;

	if (c->new_bytes <= c->replaced_bytes || fstatvfs(c->p->mount_fd, &fs) || !fs.f_blocks)
		return;
	free_bytes = (uint64_t)fs.f_bfree * fs.f_frsize;
	if (c->new_bytes - c->replaced_bytes <= free_bytes)
		return;
	c->obstacles++;
	fsd_complain("the files need %" PRIu64 " MiB more, and the mount has %" PRIu64
		     " MiB free: make room on the disk of %s",
		     ((c->new_bytes - c->replaced_bytes) >> 20) + 1, free_bytes >> 20, c->p->data);
}

static int judge(struct check *c)
{
	if (c->count)
		qsort(c->members, c->count, sizeof(*c->members), by_path);
	for (size_t i = 0; i < c->count; i++) {
		const char *why = contradiction(c, &c->members[i]);

		why = why ? why : obstacle(c, &c->members[i]);
		if (why && c->obstacles++ < SHOWN)
			fsd_complain("cannot restore %s: %s", c->members[i].path, why);
	}
	check_room(c);
	if (c->present)
		fsd_complain(
			"%u file%s would be replaced, and nothing was changed: move them aside, or "
			"use --force",
			c->present, c->present == 1 ? "" : "s");
	else if (c->obstacles)
		fsd_complain("nothing was changed");
	return c->present || c->obstacles ? -ECANCELED : 0;
}

int fsd_preflight(const struct fsd_preflight *p, struct fsd_tar *tar, json_t **about)
{
	struct check c = {.p = p};
	struct fsd_tar_member m;
	int rv = 0;

	while (!rv && (rv = fsd_tar_next(tar, &m, about)) > 0)
		rv = add_member(&c, tar, &m);
	if (!rv)
		rv = check_kind(&c, *about);
	for (size_t i = 0; i < c.count && !rv; i++)
		rv = fsd_tar_correct_name(tar, &c.members[i].path);
	if (!rv)
		rv = judge(&c);
	for (size_t i = 0; i < c.count; i++)
		free(c.members[i].path);
	free(c.members);
	return rv;
}
