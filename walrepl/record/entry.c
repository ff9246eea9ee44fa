/* Encodes, decodes and checks the entries of the Raft log. */
#include "record/entry.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/xattr.h>
#include "base/attr.h"
#include "bytes.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "walrepl.h"

/* The bytes of the entries.
 *
 * Every entry begins with the same 16 bytes; each type goes on as drawn. Numbers are little-endian.
 * A field that is drawn as 0 must be 0, so that a later version can give it a meaning.
 *
 *   all          0: u8 type | 1: u8 version | 2: u16 0 | 4: u32 0   | 8: u64 db_id
 *   CREATE       db_id is 0, 2: u16 name_len, 4: u32 mode
 *               16: u32 uid | 20: u32 gid | 24: name, without a NUL, to the end
 *               a symbolic link: 24: i64 mtime_ns | 32: name, and behind that where it leads, to the end
 *               a hard link: type 14 in version 7, 2: u16 name_len | 8: u64 link_to | 16: name, to the end
 *               with content: version 8, and behind the name a COMMIT of a regular file, to the end. That has all
 *               pages, base_version 0, and db_id 2^64 - 1.
 *   UNLINK      nothing more
 *   SETATTR      4: u32 mode
 *               16: u32 uid | 20: u32 gid | 24: u32 attr_valid | 28: u32 omit (1 atime, 2 mtime)
 *               32: i64 atime_ns | 40: i64 mtime_ns
 *   PAGES        4: u32 part
 *               16: u64 origin | 24: u64 sequence | 32: u32 page_size | 36: u32 image_count
 *               40: images, image_count * page_size bytes
 *                 : page numbers, image_count * u32
 *   COMMIT      as PAGES up to 40, then
 *               40: u64 base_version | 48: u64 checksum | 56: u32 page_count | 60: u32 total_pages
 *               64: u16 commit_mode | 66: u16 joins, 0 below level 8 | 68: u32 dropped_count
 *               72: images, then page numbers, as in PAGES
 *                 : page numbers that are dropped, dropped_count * u32; then there are no images
 *               in version 7: 2: u16 tail as below, 0 unless it is a copy
 *               in version 9: 2: u16 tail as in version 7 | 66: u16 flags (1: it joins; 2: as in version 7, it checks
 *               directories) | 72: i64 mtime_ns; then the rest as above
 *   of a regular file
 *   PAGES        2: u16 1
 *   COMMIT       2: u16 tail, the bytes of the last page that are the file's, 0: all
 *               72: i64 mtime_ns; then the rest as above
 *   DISCARD     16: u64 origin | 24: u64 sequence
 *               in version 7 it reports a query: 16: u64 0 | 24: u64 the version that was read
 *   GROUP       db_id is 0, 2: u16 member_count, at least 2
 *               16: for each member, in ascending order of db_id:
 *                     u32 len | u32 0 | a COMMIT entry of len bytes | zeros up to a multiple of 8
 *   MKDIR       as CREATE
 *   RMDIR       nothing more
 *   RENAME       2: u16 name_len | 4: u32 flags (1: keep what has the name; 2: exchange with target_id)
 *               16: name, without a NUL, to the end
 *               with a condition: 16: u64 target_id, 0: none | 24: u64 target_version | 32: name
 *   XATTR        2: u16 name_len | 4: u32 flags (1: it is removed)
 *               16: u32 value_bytes | 20: u32 0 | 24: name, without a NUL, and the value, to the end
 *               from level 9, db_id may be 0: a setting of the cluster
 *
 *   A CREATE, UNLINK, MKDIR, RMDIR, RENAME or XATTR with a precondition is an envelope of the same type, in version 6:
 *                2: u16 source_len | 4: u16 xattr_flags (1: it is absent, 2: it is present)
 *                6: u8 has_long_names | 7: u8 is_played; both 0 below level 8 | 8: u64 version_below
 *               16: u64 source_dir | 24: u64 target_dir | 32: u64 replaced_dir
 *               40: source_name, without a NUL, and behind that the entry as drawn above, to the end
 *               from level 11, a setting may have version_below: the last change of any setting has a lower index
 *
 * A transaction's sequence also names its node (sequence.h). The images come before the page numbers so that they stay aligned.
 *
 * The version says how an entry reads. An entry gets the lowest one that can express it, and all of them decode, because stored
 * logs and archives have them. A version of a new level is written only where rlog_format_level() allows it (format.h), and
 * wrep_entry_level() names that level to rlog_submit().
 *
 * Version history: 1, the first. (DISCARD and GROUP joined it before any release.)
 *   2: PAGES may repeat pages of those before them, in any order from one to the next, and a COMMIT may
 *      drop pages; commit_mode 3; MKDIR, RMDIR and RENAME; names with a '/'. Entries of version 1 read the same.
 *   3 (level 3): regular files (commit_mode 4) and symbolic links. PAGES and COMMIT of the former and CREATE of the latter
 *      alone are of this version.
 *   4 (level 5): XATTR, which alone is of this version.
 *   5 (level 6): a RENAME with a condition, which alone is of this version.
 *   6 (level 7): the envelope with a precondition.
 *   7 (level 8): a RENAME that exchanges. It has a condition. A COMMIT that makes a database, or ends within a page.
 *      A DISCARD that reports a query.
 *   8 (level 9): a CREATE with content, which alone is of this version.
 *   9 (level 10): a database's COMMIT with a time, which alone is of this version.
 */

#define ENTRY_VERSION 2	      /* unless one of the following applies */
#define ENTRY_VERSION_PLAIN 3 /* of a regular file, or a symbolic link */
#define ENTRY_VERSION_XATTR 4
#define ENTRY_VERSION_CONDITION 5
#define ENTRY_VERSION_PRECONDITION 6
#define ENTRY_VERSION_NAMES 7
#define ENTRY_VERSION_CONTENT 8
#define ENTRY_VERSION_TIMES 9

#define HARD_LINK_TYPE 14
#define HARD_LINK_VERSION 7

#define COMMON_BYTES 16u
#define CREATE_BYTES 24u
#define CREATE_LINK_BYTES 32u
#define SETATTR_BYTES 48u
#define PAGES_BYTES 40u
#define COMMIT_BYTES 72u
#define COMMIT_TIMED_BYTES 80u
#define DISCARD_BYTES 32u
#define GROUP_BYTES 16u
#define MEMBER_BYTES 8u
#define RENAME_BYTES 16u
#define RENAME_CONDITION_BYTES 32u
#define XATTR_BYTES 24u
#define PRECONDITION_BYTES 40u

_Static_assert(COMMIT_TIMED_BYTES + 4 * WREP_ENTRY_DROPPED_MAX <= WREP_ENTRY_BYTES,
	       "a COMMIT that drops as many as it may");

_Static_assert(XATTR_CREATE == 1 && XATTR_REPLACE == 2, "xattr_flags are stored as they are");

#define RENAME_KEEP 1u
#define RENAME_EXCHANGES 2u
#define XATTR_REMOVES 1u
#define COMMIT_JOINS 1u
#define COMMIT_CHECKS_DIRECTORIES 2u
#define OMIT_ATIME 1u
#define OMIT_MTIME 2u

static inline size_t header_bytes(const struct wrep_entry *e)
{
	if (e->type != WREP_ENTRY_COMMIT)
		return PAGES_BYTES;
	return e->plain || e->is_timed ? COMMIT_TIMED_BYTES : COMMIT_BYTES;
}

static inline size_t padded(size_t len)
{
	return (len + 7) / 8 * 8;
}

/* ---- encoding ---- */

uint32_t wrep_entry_images_max(uint32_t page_size)
{
	uint32_t count = (WREP_ENTRY_BYTES - COMMIT_TIMED_BYTES) / (page_size + 4);

	return count > 0 ? count : 1;
}

/* Bytes behind the head of each COMMIT in a group. */
static uint32_t member_room(uint32_t count)
{
	uint32_t each = (WREP_ENTRY_BYTES - GROUP_BYTES) / count / 8 * 8;

	if (each < MEMBER_BYTES + COMMIT_TIMED_BYTES)
		return 0;
	return each - MEMBER_BYTES - COMMIT_TIMED_BYTES;
}

uint32_t wrep_entry_group_images_max(uint32_t page_size, uint32_t count)
{
	return member_room(count) / (page_size + 4);
}

uint32_t wrep_entry_group_dropped_max(uint32_t count)
{
	return member_room(count) / 4;
}

/* Zeroes the first `zeroed` bytes at `p`, and fills in the header that all entries share. */
static void put_common(uint8_t *p, const struct wrep_entry *e, size_t zeroed)
{
	memset(p, 0, zeroed);
	p[0] = (uint8_t)e->type;
	p[1] = e->type == WREP_ENTRY_XATTR ? ENTRY_VERSION_XATTR
	       : e->plain		   ? ENTRY_VERSION_PLAIN
					   : ENTRY_VERSION;
	rlog_put64(p + 8,
		   e->type == WREP_ENTRY_CREATE || e->type == WREP_ENTRY_MKDIR ? 0 : e->db_id);
}

/* Allocates an entry of `len` bytes, and begins it with put_common(). NULL: out of memory. */
static struct rlog_buf *new_entry(const struct wrep_entry *e, size_t len, size_t zeroed)
{
	struct rlog_buf *buf = rlog_buf_new(len);

	if (buf == NULL)
		return NULL;
	put_common(buf->data, e, zeroed);
	return buf;
}

static struct rlog_buf *encode_hard_link(const struct wrep_entry *e)
{
	const size_t name_len = strnlen(e->name, sizeof(e->name));
	struct rlog_buf *buf = new_entry(e, COMMON_BYTES + name_len, COMMON_BYTES);

	if (buf == NULL)
		return NULL;
	buf->data[0] = HARD_LINK_TYPE;
	buf->data[1] = HARD_LINK_VERSION;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put64(buf->data + 8, e->link_to);
	memcpy(buf->data + COMMON_BYTES, e->name, name_len);
	return buf;
}

static struct rlog_buf *encode_create(const struct wrep_entry *e)
{
	size_t name_len = strnlen(e->name, sizeof(e->name));
	size_t head = e->plain ? CREATE_LINK_BYTES : CREATE_BYTES;
	struct rlog_buf *buf =
		new_entry(e, head + name_len + e->link.bytes + e->content.bytes, head);

	assert(name_len > 0 && name_len <= WREP_NAME_MAX);
	assert(e->plain == (e->link.bytes > 0) && !(e->plain && e->content.commit));
	if (buf == NULL)
		return NULL;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put32(buf->data + 4, e->mode);
	rlog_put32(buf->data + 16, e->uid);
	rlog_put32(buf->data + 20, e->gid);
	if (e->plain) {
		rlog_put64(buf->data + 24, (uint64_t)e->mtime_ns);
		memcpy(buf->data + head + name_len, e->link.target, e->link.bytes);
	} else if (e->content.commit) {
		buf->data[1] = ENTRY_VERSION_CONTENT;
		memcpy(buf->data + head + name_len, e->content.commit, e->content.bytes);
	}
	memcpy(buf->data + head, e->name, name_len);
	return buf;
}

static struct rlog_buf *encode_rename(const struct wrep_entry *e)
{
	size_t name_len = strnlen(e->name, sizeof(e->name));
	size_t head = e->condition.is_set ? RENAME_CONDITION_BYTES : RENAME_BYTES;
	struct rlog_buf *buf = new_entry(e, head + name_len, head);

	assert(name_len > 0 && name_len <= WREP_NAME_MAX);
	if (buf == NULL)
		return NULL;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put32(buf->data + 4, e->exchanges ? RENAME_EXCHANGES : e->keep ? RENAME_KEEP : 0);
	if (e->condition.is_set) {
		buf->data[1] = e->exchanges ? ENTRY_VERSION_NAMES : ENTRY_VERSION_CONDITION;
		rlog_put64(buf->data + 16, e->condition.id);
		rlog_put64(buf->data + 24, e->condition.version);
	}
	memcpy(buf->data + head, e->name, name_len);
	return buf;
}

static struct rlog_buf *encode_setattr(const struct wrep_entry *e)
{
	struct rlog_buf *buf = new_entry(e, SETATTR_BYTES, SETATTR_BYTES);

	if (buf == NULL)
		return NULL;
	rlog_put32(buf->data + 4, e->mode);
	rlog_put32(buf->data + 16, e->uid);
	rlog_put32(buf->data + 20, e->gid);
	rlog_put32(buf->data + 24, e->setattr.valid);
	rlog_put32(buf->data + 28, (e->setattr.atime_omit ? OMIT_ATIME : 0) |
					   (e->setattr.mtime_omit ? OMIT_MTIME : 0));
	rlog_put64(buf->data + 32, (uint64_t)e->setattr.atime_ns);
	rlog_put64(buf->data + 40, (uint64_t)e->mtime_ns);
	return buf;
}

static struct rlog_buf *encode_xattr(const struct wrep_entry *e)
{
	size_t name_len = strnlen(e->name, sizeof(e->name));
	struct rlog_buf *buf = new_entry(e, XATTR_BYTES + name_len + e->xattr.bytes, XATTR_BYTES);

	assert(name_len > 0 && name_len <= WREP_XATTR_NAME_MAX);
	if (buf == NULL)
		return NULL;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put32(buf->data + 4, e->xattr.value ? 0 : XATTR_REMOVES);
	rlog_put32(buf->data + 16, e->xattr.bytes);
	memcpy(buf->data + XATTR_BYTES, e->name, name_len);
	if (e->xattr.value)
		memcpy(buf->data + XATTR_BYTES + name_len, e->xattr.value, e->xattr.bytes);
	return buf;
}

static struct rlog_buf *encode_discard(const struct wrep_entry *e)
{
	struct rlog_buf *buf = new_entry(e, DISCARD_BYTES, DISCARD_BYTES);

	if (buf == NULL)
		return NULL;
	if (e->is_query)
		buf->data[1] = ENTRY_VERSION_NAMES;
	rlog_put64(buf->data + 16, e->origin);
	rlog_put64(buf->data + 24, e->sequence);
	return buf;
}

static struct rlog_buf *encode_bare(const struct wrep_entry *e)
{
	struct wrep_entry copy;

	switch (e->type) {
	case WREP_ENTRY_CREATE:
	case WREP_ENTRY_MKDIR:
		return e->link_to ? encode_hard_link(e) : encode_create(e);
	case WREP_ENTRY_RENAME:
		return encode_rename(e);
	case WREP_ENTRY_UNLINK:
	case WREP_ENTRY_RMDIR:
		return new_entry(e, COMMON_BYTES, COMMON_BYTES);
	case WREP_ENTRY_SETATTR:
		return encode_setattr(e);
	case WREP_ENTRY_XATTR:
		return encode_xattr(e);
	case WREP_ENTRY_DISCARD:
		return encode_discard(e);
	case WREP_ENTRY_PAGES:
	case WREP_ENTRY_COMMIT:
	case WREP_ENTRY_GROUP:
		break;
	}
	assert(e->type == WREP_ENTRY_COMMIT && e->image_count == 0);
	copy = *e;
	return wrep_entry_alloc(&copy);
}

static struct rlog_buf *encode_envelope(const struct wrep_precondition *c,
					const struct rlog_buf *bare)
{
	const size_t source_len = strlen(c->source_name);
	struct rlog_buf *buf = rlog_buf_new(PRECONDITION_BYTES + source_len + bare->len);

	if (buf == NULL)
		return NULL;
	buf->data[0] = bare->data[0];
	buf->data[1] = ENTRY_VERSION_PRECONDITION;
	rlog_put16(buf->data + 2, (uint16_t)source_len);
	rlog_put16(buf->data + 4, (uint16_t)c->xattr_flags);
	buf->data[6] = c->has_long_names;
	buf->data[7] = c->is_played;
	rlog_put64(buf->data + 8, c->version_below);
	rlog_put64(buf->data + 16, c->source_dir);
	rlog_put64(buf->data + 24, c->target_dir);
	rlog_put64(buf->data + 32, c->replaced_dir);
	memcpy(buf->data + PRECONDITION_BYTES, c->source_name, source_len);
	memcpy(buf->data + PRECONDITION_BYTES + source_len, bare->data, bare->len);
	return buf;
}

struct rlog_buf *wrep_entry_encode(const struct wrep_entry *e)
{
	struct rlog_buf *bare = encode_bare(e), *buf;

	if (bare == NULL || !e->precondition.is_set)
		return bare;
	buf = encode_envelope(&e->precondition, bare);
	rlog_buf_unref(bare);
	return buf;
}

/* Bytes of a PAGES or COMMIT entry. */
static size_t images_entry_bytes(const struct wrep_entry *e)
{
	return header_bytes(e) + (size_t)e->image_count * e->page_size +
	       ((size_t)e->image_count + e->dropped_count) * 4;
}

/* Writes the header of a PAGES or COMMIT entry at `p`, and points `e` at the places of its images and page numbers. */
static void put_images_entry(uint8_t *p, struct wrep_entry *e)
{
	size_t head = header_bytes(e);

	assert(!e->dropped_count || (e->type == WREP_ENTRY_COMMIT && !e->image_count));
	assert(e->type != WREP_ENTRY_COMMIT || e->plain == (e->commit_mode == WREP_COMMIT_PLAIN));
	put_common(p, e, head);
	rlog_put32(p + 4, e->part);
	rlog_put64(p + 16, e->origin);
	rlog_put64(p + 24, e->sequence);
	rlog_put32(p + 32, e->page_size);
	rlog_put32(p + 36, e->image_count);
	if (e->type == WREP_ENTRY_COMMIT) {
		rlog_put64(p + 40, e->base_version);
		rlog_put64(p + 48, e->checksum);
		rlog_put32(p + 56, e->page_count);
		rlog_put32(p + 60, e->total_pages);
		rlog_put16(p + 64, (uint16_t)e->commit_mode);
		rlog_put16(p + 66, e->joins);
		rlog_put32(p + 68, e->dropped_count);
	}
	if ((e->tail && !e->plain) || e->checks_directories) {
		p[1] = ENTRY_VERSION_NAMES;
		rlog_put16(p + 2, e->tail);
	}
	if (e->is_timed) {
		assert(e->type == WREP_ENTRY_COMMIT && !e->plain);
		if (p[1] == ENTRY_VERSION_NAMES)
			p[66] |= COMMIT_CHECKS_DIRECTORIES;
		p[1] = ENTRY_VERSION_TIMES;
	}
	if (e->plain)
		rlog_put16(p + 2, e->type == WREP_ENTRY_COMMIT ? e->tail : 1);
	if (head == COMMIT_TIMED_BYTES)
		rlog_put64(p + 72, (uint64_t)e->mtime_ns);
	e->images = p + head;
	e->pgnos = e->images + (size_t)e->image_count * e->page_size;
	e->dropped = e->pgnos + (size_t)e->image_count * 4;
}

struct rlog_buf *wrep_entry_alloc(struct wrep_entry *e)
{
	struct rlog_buf *buf = rlog_buf_new(images_entry_bytes(e));

	assert(e->type == WREP_ENTRY_PAGES || e->type == WREP_ENTRY_COMMIT);
	if (buf != NULL)
		put_images_entry(buf->data, e);
	return buf;
}

struct rlog_buf *wrep_entry_alloc_group(struct wrep_entry *members, uint32_t count)
{
	const struct wrep_entry group = {.type = WREP_ENTRY_GROUP};
	size_t len = GROUP_BYTES;
	struct rlog_buf *buf;
	uint8_t *p;

	assert(count >= 2 && count <= UINT16_MAX);
	for (uint32_t i = 0; i < count; i++) {
		assert(members[i].type == WREP_ENTRY_COMMIT && !members[i].plain);
		len += MEMBER_BYTES + padded(images_entry_bytes(&members[i]));
	}
	buf = rlog_buf_new(len);
	if (buf == NULL)
		return NULL;
	put_common(buf->data, &group, GROUP_BYTES);
	rlog_put16(buf->data + 2, (uint16_t)count);
	p = buf->data + GROUP_BYTES;
	for (uint32_t i = 0; i < count; i++) {
		size_t bytes = images_entry_bytes(&members[i]);

		rlog_put32(p, (uint32_t)bytes);
		rlog_put32(p + 4, 0);
		p += MEMBER_BYTES;
		put_images_entry(p, &members[i]);
		memset(p + bytes, 0, padded(bytes) - bytes);
		p += padded(bytes);
	}
	return buf;
}

void wrep_entry_set_pgno(struct wrep_entry *e, uint32_t i, uint32_t pgno)
{
	assert(i < e->image_count);
	rlog_put32((uint8_t *)e->pgnos + (size_t)i * 4, pgno);
}

void wrep_entry_set_dropped(struct wrep_entry *e, uint32_t i, uint32_t pgno)
{
	assert(i < e->dropped_count);
	rlog_put32((uint8_t *)e->dropped + (size_t)i * 4, pgno);
}

/* ---- decoding ---- */

#define ATTR_ALL (WREP_ATTR_MODE | WREP_ATTR_UID | WREP_ATTR_GID | WREP_ATTR_TIMES)
#define MODE_ALL 0177777u

/* Decodes the path in the bytes [from, len) into `e->name`. 0 or -EBADMSG. */
static int decode_name(const uint8_t *p, size_t from, size_t len, struct wrep_entry *e)
{
	size_t name_len = rlog_get16(p + 2);

	if (name_len > WREP_NAME_MAX || len != from + name_len ||
	    !wrep_names_path_valid((const char *)p + from, name_len))
		return -EBADMSG;
	memcpy(e->name, p + from, name_len);
	e->name[name_len] = '\0';
	return 0;
}

static int decode_link(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	size_t named = CREATE_LINK_BYTES + rlog_get16(p + 2);

	if (len <= named || len - named > WREP_LINK_MAX || memchr(p + named, '\0', len - named))
		return -EBADMSG;
	e->plain = true;
	e->mtime_ns = (int64_t)rlog_get64(p + 24);
	e->link.target = (const char *)p + named;
	e->link.bytes = (uint32_t)(len - named);
	return decode_name(p, CREATE_LINK_BYTES, named, e);
}

static int decode_hard_link(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	*e = (struct wrep_entry){.type = WREP_ENTRY_CREATE, .link_to = rlog_get64(p + 8)};
	if (p[1] != HARD_LINK_VERSION || rlog_get32(p + 4) != 0 || !e->link_to)
		return -EBADMSG;
	return decode_name(p, COMMON_BYTES, len, e);
}

static int decode(const uint8_t *p, size_t len, struct wrep_entry *out);

static int decode_content(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	const size_t named = CREATE_BYTES + rlog_get16(p + 2);
	struct wrep_entry c;

	if (len <= named || len > WREP_ENTRY_BYTES || p[named] != WREP_ENTRY_COMMIT ||
	    decode(p + named, len - named, &c) != 0 || !c.plain || c.db_id != WREP_CONTENT_ID ||
	    c.part || c.base_version || c.joins || c.image_count != c.page_count)
		return -EBADMSG;
	e->content = (struct wrep_entry_content){p + named, (uint32_t)(len - named)};
	return decode_name(p, CREATE_BYTES, named, e);
}

static int decode_create(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	if (len < CREATE_BYTES || e->db_id != 0)
		return -EBADMSG;
	e->mode = rlog_get32(p + 4);
	e->uid = rlog_get32(p + 16);
	e->gid = rlog_get32(p + 20);
	if (e->mode & ~MODE_ALL)
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_PLAIN)
		return decode_link(p, len, e);
	if (p[1] == ENTRY_VERSION_CONTENT)
		return decode_content(p, len, e);
	return decode_name(p, CREATE_BYTES, len, e);
}

static int decode_rename(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	e->exchanges = p[1] == ENTRY_VERSION_NAMES;
	if (e->exchanges ? rlog_get32(p + 4) != RENAME_EXCHANGES : rlog_get32(p + 4) & ~RENAME_KEEP)
		return -EBADMSG;
	e->keep = (rlog_get32(p + 4) & RENAME_KEEP) != 0;
	if (p[1] < ENTRY_VERSION_CONDITION)
		return decode_name(p, RENAME_BYTES, len, e);
	if (len < RENAME_CONDITION_BYTES)
		return -EBADMSG;
	e->condition = (struct wrep_rename_condition){true, rlog_get64(p + 16), rlog_get64(p + 24)};
	if (!e->condition.id && (e->condition.version || e->exchanges))
		return -EBADMSG;
	return decode_name(p, RENAME_CONDITION_BYTES, len, e);
}

static int decode_setattr(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	uint32_t omit;

	if (len != SETATTR_BYTES || rlog_get16(p + 2) != 0)
		return -EBADMSG;
	e->mode = rlog_get32(p + 4);
	e->uid = rlog_get32(p + 16);
	e->gid = rlog_get32(p + 20);
	e->setattr.valid = rlog_get32(p + 24);
	omit = rlog_get32(p + 28);
	e->setattr.atime_ns = (int64_t)rlog_get64(p + 32);
	e->mtime_ns = (int64_t)rlog_get64(p + 40);
	e->setattr.atime_omit = (omit & OMIT_ATIME) != 0;
	e->setattr.mtime_omit = (omit & OMIT_MTIME) != 0;
	if (e->mode & ~MODE_ALL || e->setattr.valid & ~ATTR_ALL ||
	    omit & ~(OMIT_ATIME | OMIT_MTIME))
		return -EBADMSG;
	return 0;
}

static int decode_xattr(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	size_t name_len = rlog_get16(p + 2), named = XATTR_BYTES + name_len;
	uint32_t flags = rlog_get32(p + 4), size;

	if (len < XATTR_BYTES)
		return -EBADMSG;
	size = rlog_get32(p + 16);
	if (!name_len || name_len > WREP_XATTR_NAME_MAX || size > WREP_XATTR_ROOM ||
	    len != named + size || memchr(p + XATTR_BYTES, '\0', name_len) ||
	    flags & ~XATTR_REMOVES || (flags && size) || rlog_get32(p + 20) != 0)
		return -EBADMSG;
	memcpy(e->name, p + XATTR_BYTES, name_len);
	e->name[name_len] = '\0';
	e->xattr.value = flags ? NULL : p + named;
	e->xattr.bytes = size;
	return 0;
}

static int decode_discard(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	if (len != DISCARD_BYTES || rlog_get16(p + 2) != 0 || rlog_get32(p + 4) != 0)
		return -EBADMSG;
	e->origin = rlog_get64(p + 16);
	e->sequence = rlog_get64(p + 24);
	e->is_query = p[1] == ENTRY_VERSION_NAMES;
	return e->is_query && e->origin ? -EBADMSG : 0;
}

/* Checks that page numbers ascend, skip a database's lock page, and stay within a COMMIT's size. 0 or -EBADMSG. */
static int check_pgnos(const struct wrep_entry *e, const uint8_t *pgnos, uint32_t count)
{
	uint32_t last = 0;

	for (uint32_t i = 0; i < count; i++) {
		uint32_t pgno = wrep_entry_number(pgnos, i);

		if (pgno <= last || (!e->plain && pgno == wrep_lock_page(e->page_size)))
			return -EBADMSG;
		last = pgno;
	}
	if (e->type == WREP_ENTRY_COMMIT && last > e->page_count)
		return -EBADMSG;
	return 0;
}

static int check_commit(const struct wrep_entry *e)
{
	if (e->plain ? e->commit_mode != WREP_COMMIT_PLAIN
		     : e->commit_mode < WREP_COMMIT_WAL || e->commit_mode > WREP_COMMIT_REPLACE)
		return -EBADMSG;
	if (e->tail && (!e->page_count || e->tail >= e->page_size))
		return -EBADMSG;
	if ((e->tail || e->joins) && !e->plain && e->commit_mode != WREP_COMMIT_REPLACE)
		return -EBADMSG;
	if (e->image_count > e->total_pages)
		return -EBADMSG;
	if (e->part == 0 && e->image_count != e->total_pages)
		return -EBADMSG;
	if (e->dropped_count && (e->part == 0 || e->image_count || !e->page_size))
		return -EBADMSG;
	return 0;
}

/* Decodes the extra fields of a regular file's PAGES or COMMIT, or of a COMMIT in version 7 or 9. 0 or -EBADMSG. */
static int decode_plain(const uint8_t *p, struct wrep_entry *e)
{
	uint16_t said = rlog_get16(p + 2);

	if (p[1] == ENTRY_VERSION_NAMES) {
		e->tail = said;
		e->checks_directories = true;
		return 0;
	}
	if (e->is_timed) {
		e->tail = said;
		e->checks_directories = p[66] & COMMIT_CHECKS_DIRECTORIES;
		e->mtime_ns = (int64_t)rlog_get64(p + 72);
		return said && !e->checks_directories ? -EBADMSG : 0;
	}
	if (!e->plain)
		return said ? -EBADMSG : 0;
	if (e->type == WREP_ENTRY_PAGES)
		return said == 1 ? 0 : -EBADMSG;
	e->tail = said;
	e->mtime_ns = (int64_t)rlog_get64(p + 72);
	return 0;
}

static int decode_images(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	size_t head;
	uint64_t images;
	int rc;

	e->plain = p[1] == ENTRY_VERSION_PLAIN;
	e->is_timed = p[1] == ENTRY_VERSION_TIMES;
	head = header_bytes(e);
	if (len < head || decode_plain(p, e))
		return -EBADMSG;
	e->part = rlog_get32(p + 4);
	e->origin = rlog_get64(p + 16);
	e->sequence = rlog_get64(p + 24);
	e->page_size = rlog_get32(p + 32);
	e->image_count = rlog_get32(p + 36);
	if (e->type == WREP_ENTRY_COMMIT) {
		const unsigned flags = COMMIT_JOINS | (e->is_timed ? COMMIT_CHECKS_DIRECTORIES : 0);

		e->base_version = rlog_get64(p + 40);
		e->checksum = rlog_get64(p + 48);
		e->page_count = rlog_get32(p + 56);
		e->total_pages = rlog_get32(p + 60);
		e->commit_mode = rlog_get16(p + 64);
		e->joins = rlog_get16(p + 66) & COMMIT_JOINS;
		e->dropped_count = rlog_get32(p + 68);
		if ((e->dropped_count && p[1] < 2) || (rlog_get16(p + 66) & ~flags))
			return -EBADMSG;
		rc = check_commit(e);
		if (rc != 0)
			return rc;
	} else if (e->image_count == 0) {
		return -EBADMSG;
	}
	/* A database that became empty has no page size. */
	if (!wrep_page_size_valid(e->page_size) &&
	    !(e->type == WREP_ENTRY_COMMIT && e->page_size == 0 && e->page_count == 0 &&
	      e->total_pages == 0))
		return -EBADMSG;
	if (e->plain && e->page_size && e->page_size != WREP_PLAIN_PAGE_BYTES)
		return -EBADMSG;
	images = (uint64_t)e->image_count * e->page_size;
	if (len != head + images + ((uint64_t)e->image_count + e->dropped_count) * 4)
		return -EBADMSG;
	if (len > WREP_ENTRY_BYTES && e->image_count != 1)
		return -EBADMSG;
	e->images = p + head;
	e->pgnos = e->images + images;
	e->dropped = e->pgnos + (size_t)e->image_count * 4;
	rc = check_pgnos(e, e->pgnos, e->image_count);
	return rc ? rc : check_pgnos(e, e->dropped, e->dropped_count);
}

static int decode_group(const uint8_t *p, size_t len, struct wrep_entry *e);

static int decode(const uint8_t *p, size_t len, struct wrep_entry *out)
{
	if (len >= COMMON_BYTES && p[0] == HARD_LINK_TYPE)
		return decode_hard_link(p, len, out);
	memset(out, 0, WREP_ENTRY_NAMELESS_BYTES);
	if (len < COMMON_BYTES || p[1] < 1 || p[1] > ENTRY_VERSION_TIMES ||
	    p[1] == ENTRY_VERSION_PRECONDITION)
		return -EBADMSG;
	out->type = p[0];
	if (p[1] == ENTRY_VERSION_PLAIN && out->type != WREP_ENTRY_PAGES &&
	    out->type != WREP_ENTRY_COMMIT && out->type != WREP_ENTRY_CREATE)
		return -EBADMSG;
	if ((p[1] == ENTRY_VERSION_XATTR) != (out->type == WREP_ENTRY_XATTR))
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_CONDITION && out->type != WREP_ENTRY_RENAME)
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_NAMES && out->type != WREP_ENTRY_RENAME &&
	    out->type != WREP_ENTRY_COMMIT && out->type != WREP_ENTRY_DISCARD)
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_CONTENT && out->type != WREP_ENTRY_CREATE)
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_TIMES && out->type != WREP_ENTRY_COMMIT)
		return -EBADMSG;
	out->db_id = rlog_get64(p + 8);
	if (out->type != WREP_ENTRY_CREATE && out->type != WREP_ENTRY_MKDIR &&
	    out->type != WREP_ENTRY_GROUP && out->type != WREP_ENTRY_XATTR && out->db_id == 0)
		return -EBADMSG;
	switch (out->type) {
	case WREP_ENTRY_CREATE:
	case WREP_ENTRY_MKDIR:
		return decode_create(p, len, out);
	case WREP_ENTRY_RENAME:
		return decode_rename(p, len, out);
	case WREP_ENTRY_UNLINK:
	case WREP_ENTRY_RMDIR:
		return len == COMMON_BYTES && rlog_get16(p + 2) == 0 && rlog_get32(p + 4) == 0
			       ? 0
			       : -EBADMSG;
	case WREP_ENTRY_SETATTR:
		return decode_setattr(p, len, out);
	case WREP_ENTRY_XATTR:
		return decode_xattr(p, len, out);
	case WREP_ENTRY_PAGES:
	case WREP_ENTRY_COMMIT:
		return decode_images(p, len, out);
	case WREP_ENTRY_DISCARD:
		return decode_discard(p, len, out);
	case WREP_ENTRY_GROUP:
		return decode_group(p, len, out);
	}
	return -EBADMSG;
}

/* Decodes the GROUP member at `*at`, and moves `*at` behind it. 0 or -EBADMSG. */
static int decode_member(const uint8_t *p, size_t len, size_t *at, struct wrep_entry *out)
{
	size_t start = *at + MEMBER_BYTES, bytes;

	if (len < start || rlog_get32(p + *at + 4) != 0)
		return -EBADMSG;
	bytes = rlog_get32(p + *at);
	if (bytes < COMMIT_BYTES || bytes > len - start || padded(bytes) > len - start ||
	    p[start] != WREP_ENTRY_COMMIT || p[start + 1] == ENTRY_VERSION_PLAIN ||
	    rlog_get16(p + start + 2))
		return -EBADMSG;
	for (size_t i = bytes; i < padded(bytes); i++)
		if (p[start + i] != 0)
			return -EBADMSG;
	*at = start + padded(bytes);
	return decode(p + start, bytes, out);
}

static int decode_group(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	uint64_t last = 0;
	size_t at = GROUP_BYTES;

	if (len > WREP_ENTRY_BYTES || e->db_id != 0 || rlog_get32(p + 4) != 0)
		return -EBADMSG;
	e->member_count = rlog_get16(p + 2);
	for (uint32_t i = 0; i < e->member_count; i++) {
		struct wrep_entry member;

		if (decode_member(p, len, &at, &member) != 0 || member.db_id <= last)
			return -EBADMSG;
		last = member.db_id;
	}
	return e->member_count >= 2 && at == len ? 0 : -EBADMSG;
}

/* Does the precondition have the parts that entries of this type have, and no others? */
static bool suits(const struct wrep_precondition *c, const struct wrep_entry *e)
{
	const enum wrep_entry_type type = e->type;
	const bool has_source =
		type == WREP_ENTRY_UNLINK || type == WREP_ENTRY_RMDIR || type == WREP_ENTRY_RENAME;
	const bool has_target =
		type == WREP_ENTRY_CREATE || type == WREP_ENTRY_MKDIR || type == WREP_ENTRY_RENAME;
	const bool has_version = type == WREP_ENTRY_UNLINK || wrep_entry_is_setting(e) ||
				 (type == WREP_ENTRY_RENAME && c->has_long_names);
	const uint32_t xattr_flags = type == WREP_ENTRY_XATTR ? XATTR_CREATE | XATTR_REPLACE : 0;

	return (has_source || has_target || xattr_flags) &&
	       has_source == (c->source_name[0] != 0) && (has_source || !c->source_dir) &&
	       (has_target || !c->target_dir) && (has_version || !c->version_below) &&
	       (c->version_below || !c->is_played) &&
	       (type == WREP_ENTRY_RENAME || !c->replaced_dir) && !(c->xattr_flags & ~xattr_flags);
}

static int decode_envelope(const uint8_t *p, size_t len, struct wrep_entry *out)
{
	const size_t source_len = rlog_get16(p + 2), head = PRECONDITION_BYTES + source_len;
	const uint8_t *source = p + PRECONDITION_BYTES;
	struct wrep_precondition *c = &out->precondition;

	if (len < head || source_len >= sizeof c->source_name || memchr(source, '\0', source_len) ||
	    memchr(source, '/', source_len) || decode(p + head, len - head, out) != 0 ||
	    p[head] != p[0] || p[6] > 1 || p[7] > p[6])
		return -EBADMSG;
	c->is_set = true;
	c->xattr_flags = rlog_get16(p + 4);
	c->has_long_names = p[6];
	c->is_played = p[7];
	c->version_below = rlog_get64(p + 8);
	c->source_dir = rlog_get64(p + 16);
	c->target_dir = rlog_get64(p + 24);
	c->replaced_dir = rlog_get64(p + 32);
	memcpy(c->source_name, source, source_len);
	return suits(c, out) ? 0 : -EBADMSG;
}

int wrep_entry_decode(const struct rlog_buf *buf, struct wrep_entry *out)
{
	if (buf->len >= PRECONDITION_BYTES && buf->data[1] == ENTRY_VERSION_PRECONDITION)
		return decode_envelope(buf->data, buf->len, out);
	return decode(buf->data, buf->len, out);
}

struct wrep_attr wrep_entry_attr(const struct wrep_entry *e)
{
	return (struct wrep_attr){
		.valid = e->setattr.valid,
		.mode = e->mode,
		.uid = e->uid,
		.gid = e->gid,
		.atime = wrep_attr_time(e->setattr.atime_ns, e->setattr.atime_omit),
		.mtime = wrep_attr_time(e->mtime_ns, e->setattr.mtime_omit),
	};
}

void wrep_entry_first_commit(const struct wrep_entry *create, uint64_t id, struct wrep_entry *out)
{
	if (decode(create->content.commit, create->content.bytes, out) != 0)
		assert(!"the content of a CREATE that was decoded");
	out->db_id = id;
}

bool wrep_entry_member(const struct rlog_buf *buf, size_t *at, struct wrep_entry *out)
{
	if (*at == 0)
		*at = GROUP_BYTES;
	if (*at == buf->len)
		return false;
	if (decode_member(buf->data, buf->len, at, out) != 0)
		assert(!"a member of a group that was decoded");
	return true;
}
