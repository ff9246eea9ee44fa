/* Entries of the Raft log, encoded, and how much fits into one: see the diagram in entry_format.h. */
#include "record/entry.h"

#include <assert.h>
#include <string.h>
#include "bytes.h"
#include "record/entry_format.h"

uint32_t wrep_entry_images_max(uint32_t page_size)
{
	uint32_t count = (WREP_ENTRY_BYTES - COMMIT_BYTES) / (page_size + 4);

	return count > 0 ? count : 1;
}

/* Bytes behind the head of each COMMIT in a group. */
static uint32_t member_room(uint32_t count)
{
	uint32_t each = (WREP_ENTRY_BYTES - GROUP_BYTES) / count / 8 * 8;

	if (each < MEMBER_BYTES + COMMIT_BYTES + 8)
		return 0;
	return each - MEMBER_BYTES - COMMIT_BYTES - 8;
}

uint32_t wrep_entry_group_images_max(uint32_t page_size, uint32_t count)
{
	return member_room(count) / (page_size + 4);
}

uint32_t wrep_entry_group_dropped_max(uint32_t count)
{
	return member_room(count) / 4;
}

/* Zeros up to `zeroed` bytes, with the common part filled in. */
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

/* A zeroed buffer up to `zeroed` bytes, with the common part filled in. */
static struct rlog_buf *new_entry(const struct wrep_entry *e, size_t len, size_t zeroed)
{
	struct rlog_buf *buf = rlog_buf_new(len);

	if (buf == NULL)
		return NULL;
	put_common(buf->data, e, zeroed);
	return buf;
}

static struct rlog_buf *encode_create(const struct wrep_entry *e)
{
	size_t name_len = strnlen(e->name, sizeof(e->name));
	size_t head = e->plain ? CREATE_LINK_BYTES : CREATE_BYTES;
	struct rlog_buf *buf = new_entry(e, head + name_len + e->target_bytes, head);

	assert(name_len > 0 && name_len <= WREP_NAME_MAX);
	assert(e->plain == (e->target_bytes > 0));
	if (buf == NULL)
		return NULL;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put32(buf->data + 4, e->mode);
	rlog_put32(buf->data + 16, e->uid);
	rlog_put32(buf->data + 20, e->gid);
	if (e->plain) {
		rlog_put64(buf->data + 24, (uint64_t)e->mtime_ns);
		memcpy(buf->data + head + name_len, e->target, e->target_bytes);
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
	rlog_put32(buf->data + 4, e->keep ? RENAME_KEEP : 0);
	if (e->condition.is_set) {
		buf->data[1] = ENTRY_VERSION_CONDITION;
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
	rlog_put32(buf->data + 24, e->attr_valid);
	rlog_put32(buf->data + 28,
		   (e->atime_omit ? OMIT_ATIME : 0) | (e->mtime_omit ? OMIT_MTIME : 0));
	rlog_put64(buf->data + 32, (uint64_t)e->atime_ns);
	rlog_put64(buf->data + 40, (uint64_t)e->mtime_ns);
	return buf;
}

static struct rlog_buf *encode_xattr(const struct wrep_entry *e)
{
	size_t name_len = strnlen(e->name, sizeof(e->name));
	struct rlog_buf *buf = new_entry(e, XATTR_BYTES + name_len + e->value_bytes, XATTR_BYTES);

	assert(name_len > 0 && name_len <= WREP_XATTR_NAME_MAX);
	if (buf == NULL)
		return NULL;
	rlog_put16(buf->data + 2, (uint16_t)name_len);
	rlog_put32(buf->data + 4, e->value ? 0 : XATTR_REMOVES);
	rlog_put32(buf->data + 16, e->value_bytes);
	memcpy(buf->data + XATTR_BYTES, e->name, name_len);
	if (e->value_bytes)
		memcpy(buf->data + XATTR_BYTES + name_len, e->value, e->value_bytes);
	return buf;
}

static struct rlog_buf *encode_discard(const struct wrep_entry *e)
{
	struct rlog_buf *buf = new_entry(e, DISCARD_BYTES, DISCARD_BYTES);

	if (buf == NULL)
		return NULL;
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
		return encode_create(e);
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
	rlog_put32(buf->data + 4, c->xattr_flags);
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

/* All of it at `p` but the images and page numbers, to whose places the pointers in `e` are set. */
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
		rlog_put32(p + 64, e->commit_mode);
		rlog_put32(p + 68, e->dropped_count);
	}
	if (e->plain)
		rlog_put16(p + 2, e->type == WREP_ENTRY_COMMIT ? e->tail : 1);
	if (e->plain && e->type == WREP_ENTRY_COMMIT)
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
