/* See owners.h. */
#include "base/owners.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/json.h"
#include "base/values.h"

#define DIGITS "0123456789"

struct fsd_owners fsd_node_owners;

/* The index of `id` in the column, or `count` if it is absent. */
static unsigned index_of(const uint32_t *column, unsigned count, uint32_t id)
{
	unsigned i = 0;

	while (i < count && column[i] != id)
		i++;
	return i;
}

const char *fsd_ids_add(struct fsd_ids *ids, uint32_t cluster, uint32_t local)
{
	const unsigned at = index_of(ids->cluster, ids->count, cluster);

	if (!cluster || !local)
		return "ID 0 cannot be mapped";
	if (cluster == UINT32_MAX || local == UINT32_MAX)
		return "an ID is at most 4294967294";
	if (at != index_of(ids->local, ids->count, local))
		return "one of these IDs is mapped already";
	if (at == FSD_IDS_MAX)
		return "at most 256 IDs can be mapped";
	ids->cluster[at] = cluster;
	ids->local[at] = local;
	ids->count += at == ids->count;
	return NULL;
}

static uint32_t parse_id(const char *digits)
{
	const unsigned long long id = strtoull(digits, NULL, 10);

	return (uint32_t)MIN(id, UINT32_MAX);
}

const char *fsd_ids_parse(struct fsd_ids *ids, const char *text)
{
	const char *colon = text + strspn(text, DIGITS);

	if (colon == text || *colon != ':' || !colon[1] || colon[1 + strspn(colon + 1, DIGITS)])
		return "that is no pair of numbers";
	return fsd_ids_add(ids, parse_id(text), parse_id(colon + 1));
}

/* Maps `id` by the pairs. A displaced ID ends a chain of pairs, and gets the ID with which that chain begins. */
static uint32_t translate(const uint32_t *from, const uint32_t *to, unsigned count, uint32_t id)
{
	unsigned at = index_of(from, count, id);

	if (at < count)
		return to[at];
	while ((at = index_of(to, count, id)) < count)
		id = from[at];
	return id;
}

uint32_t fsd_id_to_local(const struct fsd_ids *ids, uint32_t cluster)
{
	return translate(ids->cluster, ids->local, ids->count, cluster);
}

uint32_t fsd_id_to_cluster(const struct fsd_ids *ids, uint32_t local)
{
	return translate(ids->local, ids->cluster, ids->count, local);
}

void fsd_owners_to_local(const struct fsd_owners *owners, struct stat *st)
{
	st->st_uid = fsd_id_to_local(&owners->users, st->st_uid);
	st->st_gid = fsd_id_to_local(&owners->groups, st->st_gid);
}

void fsd_owners_to_cluster(const struct fsd_owners *owners, struct stat *st)
{
	st->st_uid = fsd_id_to_cluster(&owners->users, st->st_uid);
	st->st_gid = fsd_id_to_cluster(&owners->groups, st->st_gid);
}

static json_t *pairs_json(const struct fsd_ids *ids)
{
	json_t *pairs = json_array();

	for (unsigned i = 0; i < ids->count; i++)
		json_array_append_new(pairs, json_pack("{s:I, s:I}", "cluster",
						       (json_int_t)ids->cluster[i], "local",
						       (json_int_t)ids->local[i]));
	return pairs;
}

void fsd_owners_add_to_status(const struct fsd_owners *owners, json_t *status)
{
	if (owners->users.count || owners->groups.count)
		json_object_set_new(status, "owners",
				    json_pack("{s:o, s:o}", "users", pairs_json(&owners->users),
					      "groups", pairs_json(&owners->groups)));
}

static void read_pairs(const json_t *pairs, struct fsd_ids *out)
{
	out->count = 0;
	FSD_EACH(pair, pairs) {
		fsd_ids_add(out, (uint32_t)fsd_number_at(pair, "cluster"),
			    (uint32_t)fsd_number_at(pair, "local"));
	}
}

void fsd_owners_of_status(const json_t *status, struct fsd_owners *out)
{
	const json_t *owners = json_object_get(status, "owners");

	read_pairs(json_object_get(owners, "users"), &out->users);
	read_pairs(json_object_get(owners, "groups"), &out->groups);
}
