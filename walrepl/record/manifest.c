/* Encoding of the manifest. Numbers are little-endian; raftlog's snapshot checks the bytes.
 *
 *    0: "dqlM" | 4: u32 version | 8: u64 redo_until | 16: u32 count | 20: u32 group_count
 *   then for each database
 *    0: u64 id | 8: u64 version | 16: u64 index | 24: u64 checksum
 *   32: u32 page_size | 36: u32 page_count | 40: u32 flags (1: WAL mode, 2: gone, 4: an ordinary file,
 *       8: no file of hashes, 16: a hard link, which has the id of its file in place of the salts,
 *       128: its last commit was a copy, 256: no query has followed its join; the upper 16 bits: the mark of its last copy)
 *   44: u32 wal_frames | 48: the salts, 8 bytes as they are in the -wal | 56: u16 name_len
 *   58: u16 tail of an ordinary file or a copy | 60: u32 backlog
 *   64: name, without a NUL; in version 9: 64: i64 mtime_ns of a database, or 0 | 72: name
 *   then
 *    0: u64 judged_until | 8: group_count * u64 index
 *   then
 *    0: u64 names_index | 8: u32 dir_count | 12: u32 0
 *   and for each directory
 *    0: u64 id | 8: i64 mtime_ns | 16: u32 mode | 20: u32 uid | 24: u32 gid | 28: u16 path_len, u16 0
 *   32: path, without a NUL
 *   then
 *    0: u32 link_count | 4: u32 0
 *   and for each symbolic link
 *    0: u64 id | 8: u16 target_len | 10: u16 0, u32 0 | 16: target, without a NUL
 *   then
 *    0: u32 xattr_count | 4: u32 0
 *   and for each extended attribute of a database or directory, and from level 9 each setting of the cluster, with id 0
 *    0: u64 id | 8: u16 name_len | 10: u16 0 | 12: u32 value_bytes | 16: name, without a NUL, and the value
 *   Databases and directories stand in the order of their ids.
 *
 * A manifest gets the lowest version that can express it, and all of them decode. A version of a new level is written only where
 * rlog_format_needed() allows it (format.h): other nodes read manifests, and the previous release may have to.
 *
 * A manifest that names backlogs is for this node alone.
 *
 * Version history: 1, the first.
 *   2: groups. In version 1 group_count is 0, and nothing stands behind the databases.
 *   3: directories. In version 2 nothing stands behind the groups.
 *   4: ordinary files and symbolic links. In version 3 nothing stands behind the directories.
 *   5: extended attributes. In version 4 nothing stands behind the links.
 *   6: flag 8. The layout is that of version 5.
 *   7: an extended attribute with an empty name is a stamp (db/xattr.c), and its value a u64.
 *   8 (level 8): flags 16, 128 and 256.
 *   9 (level 10): the time of each database. It is written only if a database has one.
 *   From level 9 on, any version may have the mark of the last copy.
 */
#include "record/manifest.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"
#include "bytes.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"

#define MANIFEST_VERSION 3	 /* but: */
#define MANIFEST_VERSION_PLAIN 4 /* with ordinary files */
#define MANIFEST_VERSION_XATTR 5 /* with extended attributes */
#define MANIFEST_VERSION_SUMS 6	 /* with a file that has no file of hashes */
#define MANIFEST_VERSION_STAMP 7 /* with a stamp among the extended attributes */
#define MANIFEST_VERSION_NAMES 8
#define MANIFEST_VERSION_TIMES 9
#define HEAD_BYTES 24u
#define DB_BYTES 64u
#define FLAG_WAL_MODE 1u
#define FLAG_GONE 2u
#define FLAG_PLAIN 4u
#define FLAG_WITHOUT_SUMFILE 8u
#define FLAG_HARD_LINK 16u
#define FLAG_COPY 128u
#define FLAG_UNQUERIED 256u
#define COPY_MARK_SHIFT 16
#define DIRS_HEAD_BYTES 16u
#define DIR_BYTES 32u
#define LINKS_HEAD_BYTES 8u
#define LINK_BYTES 16u
#define XATTRS_HEAD_BYTES 8u
#define XATTR_BYTES 16u

static const uint8_t magic[4] = {'d', 'q', 'l', 'M'};

/* Names, packed one after the other. */
struct wrep_manifest_texts {
	struct wrep_manifest_texts *previous;
	size_t used;
	char bytes[16 << 10];
};

const char *wrep_manifest_keep(struct wrep_manifest *m, const char *text, size_t len)
{
	struct wrep_manifest_texts *t = m->texts;
	char *copy;

	assert(len < sizeof t->bytes);
	if (!t || len >= sizeof t->bytes - t->used) {
		t = malloc(sizeof *t);
		if (!t)
			return NULL;
		t->previous = m->texts;
		t->used = 0;
		m->texts = t;
	}
	copy = memcpy(t->bytes + t->used, text, len);
	copy[len] = '\0';
	t->used += len + 1;
	return copy;
}

void wrep_manifest_clear(struct wrep_manifest *m)
{
	while (m->texts) {
		struct wrep_manifest_texts *previous = m->texts->previous;

		free(m->texts);
		m->texts = previous;
	}
	free(m->dbs);
	free(m->groups);
	free(m->dirs);
	for (size_t i = 0; i < m->link_count; i++)
		free(m->links[i].target);
	free(m->links);
	for (size_t i = 0; i < m->xattr_count; i++)
		free(m->xattrs[i].xattr);
	free(m->xattrs);
	memset(m, 0, sizeof *m);
}

int wrep_manifest_set_groups(struct wrep_manifest *m, uint64_t judged_until,
			     const uint64_t *indices, size_t count)
{
	uint64_t *copy = malloc((count + 1) * sizeof *copy);

	if (!copy)
		return -ENOMEM;
	if (count)
		memcpy(copy, indices, count * sizeof *copy);
	free(m->groups);
	m->groups = copy;
	m->group_count = count;
	m->judged_until = judged_until;
	return 0;
}

struct wrep_manifest_db *wrep_manifest_add(struct wrep_manifest *m)
{
	if (rlog_array_reserve(&m->dbs, &m->capacity, m->count + 1, sizeof *m->dbs))
		return NULL;
	memset(&m->dbs[m->count], 0, sizeof m->dbs[0]);
	return &m->dbs[m->count++];
}

static int compare_ids(const void *left, const void *right)
{
	const struct wrep_manifest_db *a = left, *b = right;

	return (a->id > b->id) - (a->id < b->id);
}

void wrep_manifest_sort(struct wrep_manifest *m)
{
	size_t sorted = 1;

	while (sorted < m->count && m->dbs[sorted - 1].id < m->dbs[sorted].id)
		sorted++;
	if (sorted < m->count)
		qsort(m->dbs, m->count, sizeof *m->dbs, compare_ids);
}

struct wrep_manifest_dir *wrep_manifest_add_dir(struct wrep_manifest *m)
{
	if (rlog_array_reserve(&m->dirs, &m->dir_capacity, m->dir_count + 1, sizeof *m->dirs))
		return NULL;
	memset(&m->dirs[m->dir_count], 0, sizeof m->dirs[0]);
	return &m->dirs[m->dir_count++];
}

static int compare_paths(const void *a, const void *b)
{
	return strcmp(((const struct wrep_manifest_dir *)a)->path,
		      ((const struct wrep_manifest_dir *)b)->path);
}

void wrep_manifest_sort_dirs(struct wrep_manifest *m)
{
	if (m->dir_count)
		qsort(m->dirs, m->dir_count, sizeof *m->dirs, compare_paths);
}

const struct wrep_manifest_dir *wrep_manifest_find_dir(const struct wrep_manifest *m,
						       const char *path)
{
	const struct wrep_manifest_dir key = {.path = path};

	return m->dir_count ? bsearch(&key, m->dirs, m->dir_count, sizeof key, compare_paths)
			    : NULL;
}

static int compare_dir_ids(const void *a, const void *b)
{
	uint64_t x = (*(const struct wrep_manifest_dir *const *)a)->id;
	uint64_t y = (*(const struct wrep_manifest_dir *const *)b)->id;

	return x < y ? -1 : x > y;
}

/* The directories in the order of their ids, malloc'd; NULL: out of memory. */
static const struct wrep_manifest_dir **dirs_by_id(const struct wrep_manifest *m)
{
	const struct wrep_manifest_dir **dirs = malloc((m->dir_count + 1) * sizeof(*dirs));

	for (size_t i = 0; dirs && i < m->dir_count; i++)
		dirs[i] = &m->dirs[i];
	if (dirs && m->dir_count)
		qsort(dirs, m->dir_count, sizeof(*dirs), compare_dir_ids);
	return dirs;
}

int wrep_manifest_add_link(struct wrep_manifest *m, uint64_t id, const char *target, size_t len)
{
	char *copy = strndup(target, len);

	if (!copy ||
	    rlog_array_reserve(&m->links, &m->link_capacity, m->link_count + 1, sizeof *m->links)) {
		free(copy);
		return -ENOMEM;
	}
	m->links[m->link_count++] = (struct wrep_manifest_link){.id = id, .target = copy};
	return 0;
}

static int add_xattr(struct wrep_manifest *m, uint64_t id, struct wrep_xattr *x)
{
	if (!x || rlog_array_reserve(&m->xattrs, &m->xattr_capacity, m->xattr_count + 1,
				     sizeof *m->xattrs)) {
		free(x);
		return -ENOMEM;
	}
	m->xattrs[m->xattr_count++] = (struct wrep_manifest_xattr){.id = id, .xattr = x};
	return 0;
}

int wrep_manifest_add_xattrs(struct wrep_manifest *m, uint64_t id, const struct wrep_xattr *list)
{
	int rc = 0;

	for (; list && !rc; list = list->next)
		rc = add_xattr(m, id, wrep_xattr_new(list->name, list->value, list->size));
	return rc;
}

struct wrep_manifest_db *wrep_manifest_find(const struct wrep_manifest *m, uint64_t id)
{
	struct wrep_manifest_db key = {.id = id};

	return m->count ? bsearch(&key, m->dbs, m->count, sizeof key, compare_ids) : NULL;
}

static uint8_t *encode_dir(uint8_t *p, const struct wrep_manifest_dir *d)
{
	size_t path_len = strlen(d->path);

	rlog_put64(p, d->id);
	rlog_put64(p + 8, (uint64_t)d->mtime_ns);
	rlog_put32(p + 16, d->mode);
	rlog_put32(p + 20, d->uid);
	rlog_put32(p + 24, d->gid);
	rlog_put16(p + 28, (uint16_t)path_len);
	memcpy(p + DIR_BYTES, d->path, path_len);
	return p + DIR_BYTES + path_len;
}

static uint8_t *encode_links(const struct wrep_manifest *m, uint8_t *p)
{
	rlog_put32(p, (uint32_t)m->link_count);
	p += LINKS_HEAD_BYTES;
	for (size_t i = 0; i < m->link_count; i++) {
		size_t len = strlen(m->links[i].target);

		rlog_put64(p, m->links[i].id);
		rlog_put16(p + 8, (uint16_t)len);
		memcpy(p + LINK_BYTES, m->links[i].target, len);
		p += LINK_BYTES + len;
	}
	return p;
}

static void encode_xattrs(const struct wrep_manifest *m, uint8_t *p)
{
	rlog_put32(p, (uint32_t)m->xattr_count);
	p += XATTRS_HEAD_BYTES;
	for (size_t i = 0; i < m->xattr_count; i++) {
		const struct wrep_xattr *x = m->xattrs[i].xattr;
		size_t name_len = strlen(x->name);

		rlog_put64(p, m->xattrs[i].id);
		rlog_put16(p + 8, (uint16_t)name_len);
		rlog_put32(p + 12, x->size);
		memcpy(p + XATTR_BYTES, x->name, name_len);
		memcpy(p + XATTR_BYTES + name_len, x->value, x->size);
		p += XATTR_BYTES + name_len + x->size;
	}
}

/* What stands behind the directories. */
static size_t extras_bytes(const struct wrep_manifest *m, uint32_t version)
{
	size_t len = 0;

	if (version >= MANIFEST_VERSION_PLAIN)
		len += LINKS_HEAD_BYTES;
	for (size_t i = 0; i < m->link_count; i++)
		len += LINK_BYTES + strlen(m->links[i].target);
	if (version >= MANIFEST_VERSION_XATTR)
		len += XATTRS_HEAD_BYTES;
	for (size_t i = 0; i < m->xattr_count; i++)
		len += XATTR_BYTES + strlen(m->xattrs[i].xattr->name) + m->xattrs[i].xattr->size;
	return len;
}

/* The size of a database's record, without its name. */
static size_t db_bytes(uint32_t version)
{
	return DB_BYTES + (version >= MANIFEST_VERSION_TIMES ? sizeof(int64_t) : 0);
}

/* The first that can say all of it. */
static uint32_t version_of(const struct wrep_manifest *m)
{
	for (size_t i = 0; i < m->count; i++)
		if (m->dbs[i].mtime_ns)
			return MANIFEST_VERSION_TIMES;
	for (size_t i = 0; i < m->count; i++)
		if (m->dbs[i].is_hard_link || m->dbs[i].is_copy || m->dbs[i].is_unqueried)
			return MANIFEST_VERSION_NAMES;
	for (size_t i = 0; i < m->xattr_count; i++)
		if (!strcmp(m->xattrs[i].xattr->name, WREP_XATTR_STAMP))
			return MANIFEST_VERSION_STAMP;
	for (size_t i = 0; i < m->count; i++)
		if (m->dbs[i].without_sumfile)
			return MANIFEST_VERSION_SUMS;
	if (m->xattr_count)
		return MANIFEST_VERSION_XATTR;
	if (m->link_count)
		return MANIFEST_VERSION_PLAIN;
	for (size_t i = 0; i < m->count; i++)
		if (m->dbs[i].plain)
			return MANIFEST_VERSION_PLAIN;
	return MANIFEST_VERSION;
}

static uint8_t *encode_database(uint8_t *p, uint32_t version, const struct wrep_manifest_db *d)
{
	size_t name_len = strlen(d->name);

	rlog_put64(p, d->id);
	rlog_put64(p + 8, d->version);
	rlog_put64(p + 16, d->index);
	rlog_put64(p + 24, d->checksum);
	rlog_put32(p + 32, d->page_size);
	rlog_put32(p + 36, d->page_count);
	rlog_put32(p + 40, (d->wal_mode ? FLAG_WAL_MODE : 0) |
				   (d->gone || d->backlog ? FLAG_GONE : 0) |
				   (d->plain ? FLAG_PLAIN : 0) | (d->is_copy ? FLAG_COPY : 0) |
				   (d->is_unqueried ? FLAG_UNQUERIED : 0) |
				   (d->is_hard_link ? FLAG_HARD_LINK : 0) |
				   (d->without_sumfile ? FLAG_WITHOUT_SUMFILE : 0) |
				   (uint32_t)d->copy_mark << COPY_MARK_SHIFT);
	rlog_put32(p + 44, d->wal_frames);
	memcpy(p + 48, d->wal_salt, 8);
	if (d->is_hard_link)
		rlog_put64(p + 48, d->link_to);
	rlog_put16(p + 56, (uint16_t)name_len);
	rlog_put16(p + 58, d->tail);
	rlog_put32(p + 60, d->backlog);
	if (version >= MANIFEST_VERSION_TIMES)
		rlog_put64(p + DB_BYTES, (uint64_t)d->mtime_ns);
	memcpy(p + db_bytes(version), d->name, name_len);
	return p + db_bytes(version) + name_len;
}

struct rlog_buf *wrep_manifest_encode(const struct wrep_manifest *m)
{
	const struct wrep_manifest_dir **dirs = dirs_by_id(m);
	size_t len = HEAD_BYTES + 8 + m->group_count * 8;
	const uint32_t version = version_of(m);
	struct rlog_buf *buf;
	uint8_t *p;

	for (size_t i = 0; i < m->count; i++)
		len += db_bytes(version) + strlen(m->dbs[i].name);
	len += DIRS_HEAD_BYTES;
	for (size_t i = 0; i < m->dir_count; i++)
		len += DIR_BYTES + strlen(m->dirs[i].path);
	len += extras_bytes(m, version);
	buf = dirs ? rlog_buf_new(len) : NULL;
	if (!buf) {
		free(dirs);
		return NULL;
	}
	memset(buf->data, 0, len);
	p = buf->data;
	memcpy(p, magic, sizeof magic);
	rlog_put32(p + 4, version);
	rlog_put64(p + 8, m->redo_until);
	rlog_put32(p + 16, (uint32_t)m->count);
	rlog_put32(p + 20, (uint32_t)m->group_count);
	p += HEAD_BYTES;
	for (size_t i = 0; i < m->count; i++)
		p = encode_database(p, version, &m->dbs[i]);
	rlog_put64(p, m->judged_until);
	for (size_t i = 0; i < m->group_count; i++)
		rlog_put64(p + 8 + i * 8, m->groups[i]);
	p += 8 + m->group_count * 8;
	rlog_put64(p, m->names_index);
	rlog_put32(p + 8, (uint32_t)m->dir_count);
	p += DIRS_HEAD_BYTES;
	for (size_t i = 0; i < m->dir_count; i++)
		p = encode_dir(p, dirs[i]);
	free(dirs);
	if (version >= MANIFEST_VERSION_PLAIN)
		p = encode_links(m, p);
	if (version >= MANIFEST_VERSION_XATTR)
		encode_xattrs(m, p);
	return buf;
}

/* The groups of version 2 at `p`, which ends at `end`. How many bytes they are, -EBADMSG, -ENOMEM. */
static ssize_t decode_groups(const uint8_t *p, const uint8_t *end, uint32_t count,
			     struct wrep_manifest *out)
{
	if ((size_t)(end - p) < 8 || (size_t)(end - p - 8) / 8 < count)
		return -EBADMSG;
	out->judged_until = rlog_get64(p);
	out->groups = malloc(((size_t)count + 1) * sizeof *out->groups);
	if (!out->groups)
		return -ENOMEM;
	for (uint32_t i = 0; i < count; i++) {
		out->groups[i] = rlog_get64(p + 8 + (size_t)i * 8);
		if (out->groups[i] > out->judged_until ||
		    (i && out->groups[i] <= out->groups[i - 1]))
			return -EBADMSG;
	}
	out->group_count = count;
	return 8 + (ssize_t)count * 8;
}

/* The extended attributes of version 5, up to `end`. 0, -EBADMSG, -ENOMEM. */
static int decode_xattrs(const uint8_t *p, const uint8_t *end, uint32_t version,
			 struct wrep_manifest *out)
{
	char name[WREP_XATTR_NAME_MAX + 1];
	uint32_t count;

	if ((size_t)(end - p) < XATTRS_HEAD_BYTES)
		return -EBADMSG;
	count = rlog_get32(p);
	p += XATTRS_HEAD_BYTES;
	for (uint32_t i = 0; i < count; i++) {
		size_t name_len, size;

		if ((size_t)(end - p) < XATTR_BYTES)
			return -EBADMSG;
		name_len = rlog_get16(p + 8);
		size = rlog_get32(p + 12);
		if ((!name_len && (version < MANIFEST_VERSION_STAMP || size != 8)) ||
		    name_len > WREP_XATTR_NAME_MAX || size > WREP_XATTR_ROOM ||
		    (size_t)(end - p) < XATTR_BYTES + name_len + size ||
		    memchr(p + XATTR_BYTES, '\0', name_len))
			return -EBADMSG;
		memcpy(name, p + XATTR_BYTES, name_len);
		name[name_len] = '\0';
		if (add_xattr(out, rlog_get64(p),
			      wrep_xattr_new(name, p + XATTR_BYTES + name_len, (uint32_t)size)))
			return -ENOMEM;
		p += XATTR_BYTES + name_len + size;
	}
	return p == end ? 0 : -EBADMSG;
}

/* The symbolic links of version 4, and what is behind them, up to `end`. 0, -EBADMSG, -ENOMEM. */
static int decode_links(const uint8_t *p, const uint8_t *end, uint32_t version,
			struct wrep_manifest *out)
{
	uint32_t count;

	if ((size_t)(end - p) < LINKS_HEAD_BYTES)
		return -EBADMSG;
	count = rlog_get32(p);
	p += LINKS_HEAD_BYTES;
	for (uint32_t i = 0; i < count; i++) {
		const uint8_t *target = p + LINK_BYTES;
		size_t len;

		if ((size_t)(end - p) < LINK_BYTES)
			return -EBADMSG;
		len = rlog_get16(p + 8);
		if (!len || len > WREP_LINK_MAX || (size_t)(end - target) < len ||
		    memchr(target, '\0', len))
			return -EBADMSG;
		if (wrep_manifest_add_link(out, rlog_get64(p), (const char *)target, len))
			return -ENOMEM;
		p += LINK_BYTES + len;
	}
	if (version >= MANIFEST_VERSION_XATTR)
		return decode_xattrs(p, end, version, out);
	return p == end ? 0 : -EBADMSG;
}

/* The directories, which stand behind the groups, up to `end`, and what is behind them. 0, -EBADMSG, -ENOMEM. */
static int decode_dirs(const uint8_t *p, const uint8_t *end, uint32_t version,
		       struct wrep_manifest *out)
{
	uint32_t count;

	if ((size_t)(end - p) < DIRS_HEAD_BYTES)
		return -EBADMSG;
	out->names_index = rlog_get64(p);
	count = rlog_get32(p + 8);
	p += DIRS_HEAD_BYTES;
	for (uint32_t i = 0; i < count; i++) {
		struct wrep_manifest_dir *d;
		size_t path_len;

		if ((size_t)(end - p) < DIR_BYTES)
			return -EBADMSG;
		path_len = rlog_get16(p + 28);
		if ((size_t)(end - p) < DIR_BYTES + path_len || !rlog_get64(p) ||
		    rlog_get32(p + 16) & ~07777u ||
		    !wrep_names_path_valid((const char *)p + DIR_BYTES, path_len))
			return -EBADMSG;
		d = wrep_manifest_add_dir(out);
		if (!d)
			return -ENOMEM;
		d->id = rlog_get64(p);
		d->mtime_ns = (int64_t)rlog_get64(p + 8);
		d->mode = rlog_get32(p + 16);
		d->uid = rlog_get32(p + 20);
		d->gid = rlog_get32(p + 24);
		d->path = wrep_manifest_keep(out, (const char *)p + DIR_BYTES, path_len);
		if (!d->path)
			return -ENOMEM;
		if (i && d->id <= out->dirs[i - 1].id)
			return -EBADMSG;
		p += DIR_BYTES + path_len;
	}
	wrep_manifest_sort_dirs(out);
	if (version >= MANIFEST_VERSION_PLAIN)
		return decode_links(p, end, version, out);
	return p == end ? 0 : -EBADMSG;
}

/* All but its name. */
static void decode_database(const uint8_t *p, uint32_t version, struct wrep_manifest_db *d)
{
	d->id = rlog_get64(p);
	d->version = rlog_get64(p + 8);
	d->index = rlog_get64(p + 16);
	d->checksum = rlog_get64(p + 24);
	d->page_size = rlog_get32(p + 32);
	d->page_count = rlog_get32(p + 36);
	/* (0.1 kept the flag of a database that was emptied.) */
	d->wal_mode = d->page_count && rlog_get32(p + 40) & FLAG_WAL_MODE;
	d->backlog = version > 2 ? rlog_get32(p + 60) : 0;
	d->gone = version > 2 && !d->backlog && rlog_get32(p + 40) & FLAG_GONE;
	d->plain = version >= MANIFEST_VERSION_PLAIN && rlog_get32(p + 40) & FLAG_PLAIN;
	d->without_sumfile =
		version >= MANIFEST_VERSION_SUMS && rlog_get32(p + 40) & FLAG_WITHOUT_SUMFILE;
	d->is_copy = version >= MANIFEST_VERSION_NAMES && rlog_get32(p + 40) & FLAG_COPY;
	d->is_unqueried = version >= MANIFEST_VERSION_NAMES && rlog_get32(p + 40) & FLAG_UNQUERIED;
	d->copy_mark = (uint16_t)(rlog_get32(p + 40) >> COPY_MARK_SHIFT);
	d->tail = d->is_copy || d->plain ? rlog_get16(p + 58) : 0;
	d->wal_frames = rlog_get32(p + 44);
	memcpy(d->wal_salt, p + 48, 8);
	d->is_hard_link = version >= MANIFEST_VERSION_NAMES && rlog_get32(p + 40) & FLAG_HARD_LINK;
	if (d->is_hard_link)
		d->link_to = rlog_get64(p + 48);
	if (version >= MANIFEST_VERSION_TIMES)
		d->mtime_ns = (int64_t)rlog_get64(p + DB_BYTES);
}

int wrep_manifest_decode(const struct rlog_buf *buf, struct wrep_manifest *out)
{
	const uint8_t *p = buf->data, *end = p + buf->len;
	uint32_t version, count, groups;
	int rc;

	memset(out, 0, sizeof *out);
	if (buf->len < HEAD_BYTES || memcmp(p, magic, sizeof magic) != 0)
		return -EBADMSG;
	version = rlog_get32(p + 4);
	groups = rlog_get32(p + 20);
	if (version < 1 || version > MANIFEST_VERSION_TIMES || (version < 2 && groups))
		return -EBADMSG;
	out->redo_until = rlog_get64(p + 8);
	count = rlog_get32(p + 16);
	p += HEAD_BYTES;
	for (uint32_t i = 0; i < count; i++) {
		struct wrep_manifest_db *d;
		size_t name_len;

		if ((size_t)(end - p) < DB_BYTES)
			goto bad;
		name_len = rlog_get16(p + 56);
		if (name_len == 0 || name_len > WREP_NAME_MAX ||
		    (size_t)(end - p) < db_bytes(version) + name_len)
			goto bad;
		d = wrep_manifest_add(out);
		if (d)
			d->name = wrep_manifest_keep(out, (const char *)p + db_bytes(version),
						     name_len);
		if (!d || !d->name) {
			wrep_manifest_clear(out);
			return -ENOMEM;
		}
		decode_database(p, version, d);
		if (!wrep_names_path_valid(d->name, name_len) || d->id == 0 ||
		    (d->page_count && !wrep_page_size_valid(d->page_size)) ||
		    (d->tail && d->tail >= d->page_size) ||
		    (d->is_hard_link && (d->link_to >= d->id || d->page_count)) ||
		    (d->without_sumfile && d->page_count != 1))
			goto bad;
		p += db_bytes(version) + name_len;
	}
	if (version > 1) {
		ssize_t n = decode_groups(p, end, groups, out);

		rc = n < 0	    ? (int)n
		     : version > 2  ? decode_dirs(p + n, end, version, out)
		     : p + n == end ? 0
				    : -EBADMSG;
	} else {
		rc = p == end ? 0 : -EBADMSG;
	}
	if (rc)
		wrep_manifest_clear(out);
	return rc;
bad:
	wrep_manifest_clear(out);
	return -EBADMSG;
}
