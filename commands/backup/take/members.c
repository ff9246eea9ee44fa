/* See members.h. */
#include "backup/take/members.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "backup/point_in_time.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/room.h"
#include "backup/tree/tar.h"
#include "base/values.h"
#include "client/cli.h"
#include "whole.h"

#define PIECE_BYTES (1U << 20)

struct packing {
	const struct fsd_node_copy *copy;
	struct fsd_tar *tar;
	int output_fd;
	json_t *firsts;	 /* hard_links.h */
	json_t *regular; /* the paths of regular files that begin like a database */
	struct fsd_backed_up *out;
};

static int cannot_read(const struct fsd_entry *e, int error)
{
	fsd_complain("cannot read %s in the temporary copy: %s", e->path, strerror(-error));
	return error;
}

/* Writes the bytes from `at` to `end`, which are zeros in a hole. 0, or -errno after an error message. */
static int put_range(struct packing *p, const struct fsd_entry *e, uint64_t at, uint64_t end,
		     bool is_hole)
{
	static char piece[PIECE_BYTES];
	int rv = 0;

	for (size_t len; at < end && !rv; at += len) {
		len = MIN(sizeof(piece), end - at);
		if (is_hole)
			memset(piece, 0, len);
		else
			rv = rlog_read_exact(e->fd, piece, len, at);
		rv = rv ? cannot_read(e, rv) : fsd_room_admit(p->output_fd, len);
		if (!rv)
			rv = fsd_tar_put(p->tar, piece, len);
		p->out->bytes += len;
		fsd_progress_show(p->copy->progress, p->out->bytes);
	}
	return rv;
}

static int put_regular(struct packing *p, const struct fsd_entry *e)
{
	struct fsd_data_map map;
	uint64_t at = 0;
	int rv = fsd_holes_map(e->fd, &e->st, &map);

	rv = rv ? cannot_read(e, rv) : fsd_tar_add_sparse(p->tar, e, &map);
	for (size_t i = 0; i < map.count && !rv; i++) {
		const struct fsd_extent data = map.extents[i];

		rv = put_range(p, e, at, data.offset, true);
		at = data.offset + data.len;
		if (!rv)
			rv = put_range(p, e, data.offset, at, false);
	}
	free(map.extents);
	return rv ? rv : put_range(p, e, at, (uint64_t)e->st.st_size, false);
}

/* Is the entry one of the named databases, a side file of one, or a directory above one? */
static bool is_wanted(const struct fsd_node_copy *copy, const struct fsd_entry *e)
{
	for (char **name = copy->wanted; name && *name; name++)
		if (fsd_leads_to(e->path, *name) || fsd_is_side_of(e->path, *name))
			return true;
	return !copy->wanted;
}

static int put_entry(void *packing, struct fsd_entry *e)
{
	struct packing *p = packing;
	size_t *count = &p->out->files;
	int rv;

	if (!is_wanted(p->copy, e))
		return FSD_WALK_SKIP;
	e->first_name = fsd_hard_links_first(p->firsts, &e->st);
	rv = e->first_name ? 0 : fsd_entry_open(e);
	if (!rv && !e->first_name)
		rv = fsd_hard_links_note(&p->firsts, e->path, &e->st);
	if (!rv && e->read && fsd_file_is_database(e->fd)) {
		/* `restore` would report it as a damaged database. */
		if (fsd_node_copy_is_regular(p->copy, e))
			rv = json_array_append_new(p->regular, fsd_bytes_json(e->path)) ? -ENOMEM
											: 0;
		else
			count = &p->out->databases;
	}
	if (rv)
		return rv;
	*count += !S_ISDIR(e->st.st_mode);
	if (e->read ? put_regular(p, e) : fsd_tar_add(p->tar, e))
		return FSD_WALK_STOP;
	if (e->read && e->st.st_nlink == 1)
		unlinkat(e->dir_fd, e->name, 0); /* else it goes with the copy */
	return 0;
}

int fsd_backup_write_tar(const struct fsd_node_copy *copy, const struct fsd_output *output,
			 json_t *about, struct fsd_backed_up *out)
{
	struct packing p = {copy, fsd_tar_write(output->fd, output->shown), output->fd,
			    .regular = json_array(), .out = out};
	const struct fsd_walk walk = {put_entry, .ctx = &p, .root = copy->mount->mountpoint};
	int rv = -EIO;

	fsd_progress_begin(copy->progress, "backing up", copy->bytes, NULL);
	if (p.tar && !fsd_walk(&walk, copy->fd) &&
	    (!json_array_size(p.regular) || !json_object_set(about, "regular", p.regular)))
		rv = fsd_tar_finish(p.tar, json_incref(about));
	fsd_tar_free(p.tar);
	json_decref(p.firsts);
	json_decref(p.regular);
	json_decref(about);
	return rv;
}
