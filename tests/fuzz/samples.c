#include "samples.h"

#include <stdio.h>
#include <stdlib.h>
#include "base/configuration.h"
#include "log/snapshot.h"
#include "record/manifest.h"

static struct wrep_manifest_db *add_file(struct wrep_manifest *m, uint64_t id, const char *name)
{
	struct wrep_manifest_db *d = wrep_manifest_add(m);

	MUST(d);
	*d = (struct wrep_manifest_db){.id = id, .version = 1, .index = 9};
	d->name = name;
	d->page_size = SAMPLE_PAGE_BYTES;
	d->page_count = 2;
	return d;
}

static void add_directory(struct wrep_manifest *m, uint64_t id, const char *path)
{
	struct wrep_manifest_dir *d = wrep_manifest_add_dir(m);

	MUST(d);
	*d = (struct wrep_manifest_dir){.id = id, .mode = 0755};
	d->path = path;
}

static void add_regular_files(struct wrep_manifest *m)
{
	struct wrep_manifest_db *d = add_file(m, 6, "d/e/notes");

	d->plain = true;
	d->page_size = WREP_PLAIN_PAGE_BYTES;
	d->page_count = 1;
	d->tail = 10;
	d = add_file(m, 7, "link");
	d->plain = true;
	d->page_size = d->page_count = 0;
	MUST(wrep_manifest_add_link(m, 7, "a.db", 4) == 0);
}

static void add_hard_link(struct wrep_manifest *m)
{
	struct wrep_manifest_db *d = add_file(m, 8, "d/fix-wal");

	d->plain = d->is_hard_link = true;
	d->link_to = 6;
	d->page_size = d->page_count = 0;
}

struct rlog_buf *sample_manifest(unsigned level)
{
	struct wrep_manifest m = {.redo_until = 9, .names_index = 9};
	struct wrep_xattr *xattr = wrep_xattr_new("user.a", "value", 5);
	struct wrep_manifest_db *copy;
	struct rlog_buf *encoded;

	add_directory(&m, 2, "d");
	add_directory(&m, 3, "d/e");
	add_file(&m, 4, "a.db")->wal_mode = true;
	copy = add_file(&m, 5, "d/b.db");
	copy->is_copy = copy->is_unqueried = level >= 8;
	copy->mtime_ns = level >= 10 ? 1234567890123456789 : 0;
	MUST(wrep_manifest_set_groups(&m, 12, (const uint64_t[]){10, 11}, 2) == 0);
	if (level >= 3)
		add_regular_files(&m);
	if (level >= 5)
		MUST(xattr && wrep_manifest_add_xattrs(&m, 4, xattr) == 0);
	if (level >= 8)
		add_hard_link(&m);
	encoded = wrep_manifest_encode(&m);
	MUST(encoded);
	free(xattr);
	wrep_manifest_clear(&m);
	return encoded;
}

struct rlog_buf *sample_image(uint64_t index, const struct rlog_buf *payload)
{
	struct rlog_buf *members = rlog_configuration_alone(FUZZ_NODE, "127.0.0.1:1", 3), *image;
	struct rlog_snapshot s = {.index = index, .term = 1, .taken_term = 1, .conf_index = 1};

	MUST(members);
	s.conf = members->data;
	s.conf_len = members->len;
	s.payload = payload->data;
	s.payload_len = payload->len;
	image = rlog_snapshot_encode(FUZZ_CLUSTER, &s);
	MUST(image);
	rlog_buf_unref(members);
	return image;
}
