/* Entries of the Raft log, decoded and checked: see the diagram in entry_format.h. */
#include "base/attr.h"
#include "record/entry.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "bytes.h"
#include "record/entry_format.h"
#include "sqlite/file_format.h"
#include "sqlite/names.h"
#include "walrepl.h"

#define ATTR_ALL (WREP_ATTR_MODE | WREP_ATTR_UID | WREP_ATTR_GID | WREP_ATTR_TIMES)
#define MODE_ALL 0177777u

/* A path from `from` to the end. */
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
	e->target = (const char *)p + named;
	e->target_bytes = (uint32_t)(len - named);
	return decode_name(p, CREATE_LINK_BYTES, named, e);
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
	return decode_name(p, CREATE_BYTES, len, e);
}

static int decode_rename(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	if (rlog_get32(p + 4) & ~RENAME_KEEP)
		return -EBADMSG;
	e->keep = (rlog_get32(p + 4) & RENAME_KEEP) != 0;
	if (p[1] != ENTRY_VERSION_CONDITION)
		return decode_name(p, RENAME_BYTES, len, e);
	if (len < RENAME_CONDITION_BYTES)
		return -EBADMSG;
	e->condition = (struct wrep_rename_condition){true, rlog_get64(p + 16), rlog_get64(p + 24)};
	if (!e->condition.id && e->condition.version)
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
	e->attr_valid = rlog_get32(p + 24);
	omit = rlog_get32(p + 28);
	e->atime_ns = (int64_t)rlog_get64(p + 32);
	e->mtime_ns = (int64_t)rlog_get64(p + 40);
	e->atime_omit = (omit & OMIT_ATIME) != 0;
	e->mtime_omit = (omit & OMIT_MTIME) != 0;
	if (e->mode & ~MODE_ALL || e->attr_valid & ~ATTR_ALL || omit & ~(OMIT_ATIME | OMIT_MTIME))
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
	e->value = flags ? NULL : p + named;
	e->value_bytes = size;
	return 0;
}

static int decode_discard(const uint8_t *p, size_t len, struct wrep_entry *e)
{
	if (len != DISCARD_BYTES || rlog_get16(p + 2) != 0 || rlog_get32(p + 4) != 0)
		return -EBADMSG;
	e->origin = rlog_get64(p + 16);
	e->sequence = rlog_get64(p + 24);
	return 0;
}

/* Page numbers: ascending, and within what the entry says of the database. */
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
	if (e->image_count > e->total_pages)
		return -EBADMSG;
	if (e->part == 0 && e->image_count != e->total_pages)
		return -EBADMSG;
	if (e->dropped_count && (e->part == 0 || e->image_count || !e->page_size))
		return -EBADMSG;
	return 0;
}

/* What those of ordinary files say in addition. */
static int decode_plain(const uint8_t *p, struct wrep_entry *e)
{
	uint16_t said = rlog_get16(p + 2);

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
	head = header_bytes(e);
	if (len < head || decode_plain(p, e))
		return -EBADMSG;
	e->part = rlog_get32(p + 4);
	e->origin = rlog_get64(p + 16);
	e->sequence = rlog_get64(p + 24);
	e->page_size = rlog_get32(p + 32);
	e->image_count = rlog_get32(p + 36);
	if (e->type == WREP_ENTRY_COMMIT) {
		e->base_version = rlog_get64(p + 40);
		e->checksum = rlog_get64(p + 48);
		e->page_count = rlog_get32(p + 56);
		e->total_pages = rlog_get32(p + 60);
		e->commit_mode = rlog_get32(p + 64);
		e->dropped_count = rlog_get32(p + 68);
		if (e->dropped_count && p[1] < 2)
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
	memset(out, 0, sizeof(*out));
	if (len < COMMON_BYTES || p[1] < 1 || p[1] > ENTRY_VERSION_CONDITION)
		return -EBADMSG;
	out->type = p[0];
	if (p[1] == ENTRY_VERSION_PLAIN && out->type != WREP_ENTRY_PAGES &&
	    out->type != WREP_ENTRY_COMMIT && out->type != WREP_ENTRY_CREATE)
		return -EBADMSG;
	if ((p[1] == ENTRY_VERSION_XATTR) != (out->type == WREP_ENTRY_XATTR))
		return -EBADMSG;
	if (p[1] == ENTRY_VERSION_CONDITION && out->type != WREP_ENTRY_RENAME)
		return -EBADMSG;
	out->db_id = rlog_get64(p + 8);
	if (out->type != WREP_ENTRY_CREATE && out->type != WREP_ENTRY_MKDIR &&
	    out->type != WREP_ENTRY_GROUP && out->db_id == 0)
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

/* The member at `*at`, which moves on behind it. */
static int decode_member(const uint8_t *p, size_t len, size_t *at, struct wrep_entry *out)
{
	size_t start = *at + MEMBER_BYTES, bytes;

	if (len < start || rlog_get32(p + *at + 4) != 0)
		return -EBADMSG;
	bytes = rlog_get32(p + *at);
	if (bytes < COMMIT_BYTES || bytes > len - start || padded(bytes) > len - start ||
	    p[start] != WREP_ENTRY_COMMIT || p[start + 1] == ENTRY_VERSION_PLAIN)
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
static bool suits(const struct wrep_precondition *c, enum wrep_entry_type type)
{
	const bool has_source =
		type == WREP_ENTRY_UNLINK || type == WREP_ENTRY_RMDIR || type == WREP_ENTRY_RENAME;
	const bool has_target =
		type == WREP_ENTRY_CREATE || type == WREP_ENTRY_MKDIR || type == WREP_ENTRY_RENAME;
	const uint32_t xattr_flags = type == WREP_ENTRY_XATTR ? XATTR_CREATE | XATTR_REPLACE : 0;

	return (has_source || has_target || xattr_flags) && has_source == (c->source_name[0] != 0) &&
	       (has_source || !c->source_dir) && (has_target || !c->target_dir) &&
	       (type == WREP_ENTRY_UNLINK || !c->version_below) &&
	       (type == WREP_ENTRY_RENAME || !c->replaced_dir) && !(c->xattr_flags & ~xattr_flags);
}

static int decode_envelope(const uint8_t *p, size_t len, struct wrep_entry *out)
{
	const size_t source_len = rlog_get16(p + 2), head = PRECONDITION_BYTES + source_len;
	const uint8_t *source = p + PRECONDITION_BYTES;
	struct wrep_precondition *c = &out->precondition;

	if (len < head || source_len >= sizeof c->source_name || memchr(source, '\0', source_len) ||
	    memchr(source, '/', source_len) || decode(p + head, len - head, out) != 0 ||
	    out->type != p[0])
		return -EBADMSG;
	c->is_set = true;
	c->xattr_flags = rlog_get32(p + 4);
	c->version_below = rlog_get64(p + 8);
	c->source_dir = rlog_get64(p + 16);
	c->target_dir = rlog_get64(p + 24);
	c->replaced_dir = rlog_get64(p + 32);
	memcpy(c->source_name, source, source_len);
	return suits(c, out->type) ? 0 : -EBADMSG;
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
		.valid = e->attr_valid,
		.mode = e->mode,
		.uid = e->uid,
		.gid = e->gid,
		.atime = wrep_attr_time(e->atime_ns, e->atime_omit),
		.mtime = wrep_attr_time(e->mtime_ns, e->mtime_omit),
	};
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
