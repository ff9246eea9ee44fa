/* See kind.h. */
#include "kind/kind.h"

#include <assert.h>
#include "sqlite/names.h"

#define TO(kind) (1u << WREP_IS_##kind)

/* SQLite never writes a regular file, and nothing that is replicated becomes local. */
static const unsigned allowed[] = {
	[WREP_IS_UNDECIDED] = TO(LOCAL) | TO(EMPTY) | TO(REGULAR) | TO(COPY) | TO(DATABASE),
	[WREP_IS_LOCAL] = 0,
	[WREP_IS_EMPTY] = TO(REGULAR) | TO(COPY) | TO(DATABASE),
	[WREP_IS_REGULAR] = TO(COPY),
	[WREP_IS_COPY] = TO(REGULAR),
	[WREP_IS_DATABASE] = TO(REGULAR) | TO(COPY),
};

bool wrep_kind_may_change(enum wrep_content_kind from, enum wrep_content_kind to)
{
	assert(from <= WREP_IS_DATABASE);
	return from == to || (allowed[from] & 1u << to);
}

static enum wrep_content_kind from_undecided(const struct wrep_kind_facts *f)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind suffix;
	const bool is_valid = wrep_names_split(f->name, &suffix, base);
	const bool is_side = !f->has_free_name && wrep_names_is_side(f->name);
	const bool may_be_database =
		is_valid && (suffix == WREP_DB || f->has_free_name) && !f->must_be_local;
	const bool may_be_regular = may_be_database && f->replicates_files;

	if (f->event == WREP_ON_SIDE_FILE)
		return may_be_database ? WREP_IS_DATABASE : WREP_IS_UNDECIDED;
	if (f->event != WREP_ON_WRITE)
		return may_be_regular && !is_side ? WREP_IS_EMPTY : WREP_IS_UNDECIDED;
	if (may_be_database && !f->is_short && !f->lacks_lock)
		return WREP_IS_UP_TO_LOCK;
	if (may_be_database && f->content == WREP_CONTENT_DATABASE)
		return WREP_IS_COPY;
	/* A reader of a local database makes a -shm, which may begin with anything. A -wal may be copied before its database. */
	if (is_side && (suffix == WREP_SHM || f->content == WREP_CONTENT_SIDE_FILE ||
			f->content == WREP_CONTENT_ZEROS))
		return WREP_IS_LOCAL;
	if (may_be_regular)
		return WREP_IS_REGULAR;
	return f->may_be_local ? WREP_IS_LOCAL : WREP_IS_REFUSED;
}

/* The next kind of an empty file. A COPY whose writer holds the lock begins as SQLite's transaction (txn/writer.c). */
static enum wrep_content_kind from_empty(const struct wrep_kind_facts *f)
{
	if (f->event != WREP_ON_WRITE)
		return f->event == WREP_ON_SIDE_FILE ? WREP_IS_DATABASE : WREP_IS_EMPTY;
	if (!f->replicates_files)
		return WREP_IS_COPY;
	if (f->content == WREP_CONTENT_DATABASE)
		return f->is_upload ? WREP_IS_REGULAR : WREP_IS_COPY;
	return f->lacks_lock ? WREP_IS_REGULAR : WREP_IS_UP_TO_LOCK;
}

static bool becomes_copy(const struct wrep_kind_facts *f)
{
	return f->event == WREP_ON_COMMIT && f->is_image && !f->keeps_lock_page;
}

/* Does a copy become a regular file at its commit? Not if it begins with zeros, which may be a copy that was given up. */
static bool becomes_regular(const struct wrep_kind_facts *f)
{
	return f->replicates_files && !f->has_failed && f->event == WREP_ON_COMMIT &&
	       (f->content == WREP_CONTENT_OTHER || (f->is_upload && !f->is_image));
}

enum wrep_content_kind wrep_kind_decide(const struct wrep_kind_facts *facts)
{
	enum wrep_content_kind kind = facts->kind;

	if (kind == WREP_IS_UNDECIDED)
		kind = from_undecided(facts);
	else if (kind == WREP_IS_EMPTY)
		kind = from_empty(facts);
	else if (kind == WREP_IS_REGULAR && becomes_copy(facts))
		kind = WREP_IS_COPY;
	else if (kind == WREP_IS_COPY && becomes_regular(facts))
		kind = WREP_IS_REGULAR;
	assert(kind > WREP_IS_DATABASE || wrep_kind_may_change(facts->kind, kind));
	return kind;
}
