/* Finds our mounts in /proc/self/mountinfo. A line there is
 *
 *   36 35 98:0 /root /mountpoint rw,noatime master:1 - fuse.dqlitefs /data/dir rw,user_id=0
 *   |          |     |                     |         | |             |
 *   mount id   root  mount point           optional  - type          source
 *
 * with blanks and backslashes inside a field written as \ooo. Later lines lie on top of earlier
 * ones at the same mount point.
 */
#include "mount/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "mount/aside.h"
#include "whole.h"

void fsd_mountinfo_unescape(char *field)
{
	char *to = field;

	for (const char *from = field; *from;) {
		if (from[0] == '\\' && from[1] >= '0' && from[1] <= '3' && from[2] >= '0' &&
		    from[2] <= '7' && from[3] >= '0' && from[3] <= '7') {
			*to++ = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 |
				       (from[3] - '0'));
			from += 4;
		} else {
			*to++ = *from++;
		}
	}
	*to = '\0';
}

bool fsd_mountinfo_split(char *line, struct fsd_mount_line *out)
{
	char **const fields[] = {&out->id,    &out->parent,  &out->device, &out->root,
				 &out->point, &out->options, &out->fstype, &out->source};
	char *dash = strstr(line, " - ");

	if (!dash)
		return false;
	*dash = '\0';
	out->is_shared = strstr(line, " shared:");
	out->receives = out->is_shared || strstr(line, " master:");
	for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
		if (fields[i] == &out->fstype)
			line = dash + strlen(" - ");
		if (!line)
			return false;
		*fields[i] = strsep(&line, " \n");
		fsd_mountinfo_unescape(*fields[i]);
	}
	return true;
}

bool fsd_mountinfo_parse(char *line, struct fsd_mountinfo *out)
{
	struct fsd_mount_line m;

	if (!fsd_mountinfo_split(line, &m))
		return false;
	out->id = atoi(m.id);
	out->parent = atoi(m.parent);
	out->device = strncmp(m.device, "0:", 2) ? 0 : (unsigned)atoi(m.device + 2);
	out->read_only = !strncmp(m.options, "ro", 2);
	out->is_idmapped = strstr(m.options, ",idmapped");
	out->folder[0] = '\0';
	if (strcmp(m.root, "/") != 0)
		snprintf(out->folder, sizeof(out->folder), "%s/", m.root + (m.root[0] == '/'));
	return memccpy(out->mountpoint, m.point, '\0', sizeof(out->mountpoint)) &&
	       memccpy(out->fstype, m.fstype, '\0', sizeof(out->fstype)) &&
	       memccpy(out->source, m.source, '\0', sizeof(out->source));
}

static bool is_made_from(const char *template, const char *path)
{
	const size_t len = strlen(template), common = len - strlen("XXXXXX");

	return !strncmp(path, template, common) && strcspn(path + common, "/") == len - common &&
	       (!path[len] || !strcmp(path + len, FSD_MOUNT_ASIDE_BELOW));
}

static bool is_aside(const char *mountpoint)
{
	return is_made_from(FSD_MOUNT_ASIDE, mountpoint) ||
	       is_made_from(FSD_MOUNT_ASIDE_OTHERWISE, mountpoint);
}

/* What a mount is searched by. NULL: by anything. */
struct query {
	const char *mountpoint;
	const char *data; /* one of ours with this data directory ... */
	bool aside;	  /* ... that is aside, or is not */
	bool is_whole;
	const char *through; /* a relative path that is part of the mount point */
	const int *id, *parent;
	const unsigned *device;
	void (*visit)(void *arg, const struct fsd_mountinfo *mount); /* see fsd_mountinfo_each() */
	void *arg;
};

static bool leads_through(const char *path, const char *part)
{
	const size_t len = strlen(part);

	for (const char *slash = path; (slash = strchr(slash, '/')); slash++)
		if (!strncmp(slash + 1, part, len) && (!slash[len + 1] || slash[len + 1] == '/'))
			return true;
	return false;
}

static bool matches(const struct fsd_mountinfo *m, const struct query *q)
{
	if (q->data && (strcmp(m->fstype, FSD_FSTYPE) != 0 || strcmp(m->source, q->data) != 0 ||
			is_aside(m->mountpoint) != q->aside))
		return false;
	return (!q->mountpoint || !strcmp(m->mountpoint, q->mountpoint)) &&
	       (!q->through || leads_through(m->mountpoint, q->through)) &&
	       (!q->parent || m->parent == *q->parent) && (!q->is_whole || !m->folder[0]) &&
	       (!q->id || m->id == *q->id) && (!q->device || m->device == *q->device);
}

/* Returns how many mounts match, and the last one in `out`, if given; -ENOENT: none; -errno. With `fd` -1 it opens the table. */
static int search(int fd, const struct query *q, struct fsd_mountinfo *out)
{
	const int table = fd < 0 ? fsd_mountinfo_open() : fd;
	struct fsd_mountinfo m;
	char *text = NULL, *rest, *line;
	ssize_t len;
	int count;

	if (table < 0)
		return table;
	len = lseek(table, 0, SEEK_SET) < 0 ? -errno : rlog_stream_read_all(table, SIZE_MAX, &text);
	count = len < 0 ? (int)len : 0;
	rest = text;
	while ((line = strsep(&rest, "\n"))) {
		if (fsd_mountinfo_parse(line, &m) && matches(&m, q)) {
			if (out)
				*out = m;
			count++;
			if (q->visit && !strcmp(m.fstype, FSD_FSTYPE) && !is_aside(m.mountpoint))
				q->visit(q->arg, &m);
		}
	}
	free(text);
	if (fd < 0)
		close(table);
	return count ? count : -ENOENT;
}

/* The same, with 0 for any number of matches. */
static int find(int fd, const struct query *q, struct fsd_mountinfo *out)
{
	const int count = search(fd, q, out);

	return count < 0 ? count : 0;
}

int fsd_mountinfo_at(const char *mountpoint, struct fsd_mountinfo *out)
{
	return find(-1, &(struct query){.mountpoint = mountpoint}, out);
}

bool fsd_mountinfo_has_child(int id)
{
	return !find(-1, &(struct query){.parent = &id}, NULL);
}

bool fsd_mountinfo_has_device(unsigned minor)
{
	return !find(-1, &(struct query){.device = &minor}, NULL);
}

bool fsd_mountinfo_has_other_source(unsigned minor, const char *data)
{
	struct fsd_mountinfo m;

	return !find(-1, &(struct query){.device = &minor}, &m) && strcmp(m.source, data) != 0;
}

bool fsd_mountinfo_may_be_below(const char *directory)
{
	return find(-1, &(struct query){.through = directory}, NULL) != -ENOENT;
}

unsigned fsd_mountinfo_count(const char *mountpoint)
{
	const int count = search(-1, &(struct query){.mountpoint = mountpoint}, NULL);

	return count < 0 ? 0 : (unsigned)count;
}

int fsd_mountinfo_of_data(const char *data, struct fsd_mountinfo *out)
{
	return find(-1, &(struct query){.data = data, .is_whole = true}, out);
}

int fsd_mountinfo_aside(const char *data, struct fsd_mountinfo *out)
{
	return find(-1, &(struct query){.data = data, .aside = true}, out);
}

int fsd_mountinfo_open(void)
{
	int fd = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);

	return fd < 0 ? -errno : fd;
}

int fsd_mountinfo_by_id(int fd, int id, unsigned device, struct fsd_mountinfo *out)
{
	return find(fd, &(struct query){.id = &id, .device = &device}, out);
}

int fsd_mountinfo_each(void (*visit)(void *arg, const struct fsd_mountinfo *mount), void *arg)
{
	return find(-1, &(struct query){.visit = visit, .arg = arg}, NULL);
}
