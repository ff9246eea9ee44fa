/* See outdated.h. */
#include "base/outdated.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "base/json.h"

#define HASH_LEN (FSD_REPLACED_MARK_LEN - 1)
#define USER_PART "user ID "
#define IMAGE_PART "image "
#define PROGRAM_PART "program "

/* ---- versions ----------------------------------------------------------------------------------- */

enum fsd_version_kind fsd_version_kind(const char *version)
{
	if (!strncmp(version, IMAGE_PART, strlen(IMAGE_PART)) || strstr(version, " " IMAGE_PART))
		return FSD_VERSION_OF_IMAGES;
	return strncmp(version, PROGRAM_PART, strlen(PROGRAM_PART)) ? FSD_VERSION_OF_PACKAGES
								    : FSD_VERSION_OF_PROGRAM;
}

const char *fsd_versions_key(const json_t *a, const json_t *b)
{
	return json_object_get(a, "release") && json_object_get(b, "release") ? "release"
									      : "version";
}

static bool differ(const json_t *a, const json_t *b, const char *key)
{
	const json_t *of_a = json_object_get(a, key), *of_b = json_object_get(b, key);

	return json_string_length(of_a) && json_string_length(of_b) && !json_equal(of_a, of_b);
}

bool fsd_versions_differ(const json_t *a, const json_t *b)
{
	return differ(a, b, fsd_versions_key(a, b)) && !differ(a, b, "platform");
}

/* The length of the part that ends at `end`, without its plug-ins. */
static size_t bare_length(const char *part, const char *end)
{
	const char *plugins = strstr(part, " + ");

	return (size_t)((plugins && plugins < end ? plugins : end) - part);
}

json_t *fsd_version_parts(const json_t *proof)
{
	const char *part = fsd_string_at(proof, "release");
	json_t *parts = json_object();

	while (part && *part) {
		const char *end = strchrnul(part, ',');

		if (strncmp(part, USER_PART, strlen(USER_PART)) != 0)
			json_object_setn_new_nocheck(parts, part, bare_length(part, end),
						     json_true());
		part = end + strspn(end, ", ");
	}
	return parts;
}

/* ---- the half UPGRADE --------------------------------------------------------------------------- */

const char *fsd_outdated_mark(const char *version, char out[FSD_OUTDATED_MARK_LEN + 1])
{
	unsigned long long hash = 0;

	for (const char *part = version; *part;) {
		const char *end = strchrnul(part + 1, ',');

		hash = XXH64(part, bare_length(part, end), hash);
		part = end;
	}
	snprintf(out, FSD_OUTDATED_MARK_LEN + 1, "%016llx ", hash);
	return out;
}

bool fsd_outdated_has(const char *list, const char *version)
{
	char mark[FSD_OUTDATED_MARK_LEN + 1];

	return version && strstr(list, fsd_outdated_mark(version, mark));
}

bool fsd_outdated_is_upgrading(const char *list)
{
	return list[0] && list[0] != '|';
}

bool fsd_outdated_has_own(const char *list)
{
	return strpbrk(list, " rw");
}

/* ---- the half REPLACED -------------------------------------------------------------------------- */

const char *fsd_outdated_replaced(const char *list)
{
	const char *bar = strchr(list, '|');

	return bar ? bar + 1 : "";
}

/* Writes the part's hash to `hash`, and returns its mark in `replaced`, or NULL. The letters keep a match from spanning two marks. */
static char *find_mark(const char *replaced, const char *part, char hash[HASH_LEN + 1])
{
	char *mark;

	snprintf(hash, HASH_LEN + 1, "%08x", (unsigned)XXH64(part, strlen(part), 0));
	mark = strstr(replaced, hash);
	return mark && mark[HASH_LEN] ? mark : NULL;
}

enum fsd_standing fsd_replaced_standing(const char *replaced, const char *part)
{
	char hash[HASH_LEN + 1];
	const char *mark = find_mark(replaced, part, hash);

	if (!mark)
		return FSD_PART_ALLOWED;
	return strchr("wW", mark[HASH_LEN]) ? FSD_PART_WITHDRAWN : FSD_PART_REPLACED;
}

const char *fsd_replaced_find(const char *replaced, json_t *parts)
{
	for (void *at = json_object_iter(parts); at; at = json_object_iter_next(parts, at))
		if (fsd_replaced_standing(replaced, json_object_iter_key(at)) != FSD_PART_ALLOWED)
			return json_object_iter_key(at);
	return NULL;
}

const char *fsd_replaced_find_own(const char *replaced, json_t *parts)
{
	char hash[HASH_LEN + 1];

	for (void *at = json_object_iter(parts); at; at = json_object_iter_next(parts, at)) {
		const char *mark = find_mark(replaced, json_object_iter_key(at), hash);

		if (mark && strchr("rw", mark[HASH_LEN]))
			return json_object_iter_key(at);
	}
	return NULL;
}

const char *fsd_replaced_find_ban(const char *replaced, json_t *parts, const char *node,
				  const uint32_t *schemas)
{
	char hash[HASH_LEN + 1];
	const char *run = find_mark(replaced, node, hash);

	for (void *at = json_object_iter(parts); at; at = json_object_iter_next(parts, at)) {
		const char *mark = find_mark(replaced, json_object_iter_key(at), hash);
		const char *letter = mark && schemas ? strchr(mark, 'S') : NULL;

		if (mark && (!run || mark < run) &&
		    (!letter || strtoul(letter - HASH_LEN, NULL, 16) != *schemas))
			return json_object_iter_key(at);
	}
	return NULL;
}

static void drop(char *mark)
{
	memmove(mark, mark + FSD_REPLACED_MARK_LEN, strlen(mark + FSD_REPLACED_MARK_LEN) + 1);
}

/* Drops one mark of a full list. An S stays as long as a minor part needs it. */
static void make_room(char replaced[FSD_REPLACED_SIZE])
{
	const size_t count = strlen(replaced) / FSD_REPLACED_MARK_LEN;
	size_t minors = 0, oldest[2] = {0}; /* of the own parts, and of the other marks */
	char newer = 'S';

	if (strlen(replaced) + FSD_REPLACED_MARK_LEN < FSD_REPLACED_SIZE)
		return;
	for (size_t i = 0; i < count; i++) {
		const char letter = replaced[i * FSD_REPLACED_MARK_LEN + HASH_LEN];
		const bool is_minor = isupper((unsigned char)letter);

		minors += is_minor;
		if (letter != 'S' || !strchr("RW", newer))
			oldest[is_minor] = i;
		newer = letter;
	}
	drop(replaced + oldest[2 * minors >= count] * FSD_REPLACED_MARK_LEN);
}

static void prepend(char replaced[FSD_REPLACED_SIZE], const char *hash, char letter)
{
	make_room(replaced);
	memmove(replaced + FSD_REPLACED_MARK_LEN, replaced, strlen(replaced) + 1);
	memcpy(replaced, hash, HASH_LEN);
	replaced[HASH_LEN] = letter;
}

void fsd_replaced_set(char replaced[FSD_REPLACED_SIZE], const char *part,
		      enum fsd_standing standing, bool is_minor)
{
	char hash[HASH_LEN + 1];
	char *mark = find_mark(replaced, part, hash);

	if (mark)
		drop(mark);
	if (standing != FSD_PART_ALLOWED)
		prepend(replaced, hash, (is_minor ? "RW" : "rw")[standing == FSD_PART_WITHDRAWN]);
}

void fsd_replaced_note_schemas(char replaced[FSD_REPLACED_SIZE], uint32_t schemas)
{
	char hash[HASH_LEN + 1];

	snprintf(hash, sizeof(hash), "%08x", schemas);
	prepend(replaced, hash, 'S');
}

void fsd_replaced_note_run(char replaced[FSD_REPLACED_SIZE], const char *node)
{
	fsd_replaced_set(replaced, node, FSD_PART_REPLACED, true);
	replaced[HASH_LEN] = 'N';
}

void fsd_replaced_allow_minors_since(char replaced[FSD_REPLACED_SIZE], const char *part)
{
	char hash[HASH_LEN + 1];
	char *mark = find_mark(replaced, part, hash);

	if (!mark || mark[HASH_LEN] != 'r')
		return;
	while (mark - replaced >= FSD_REPLACED_MARK_LEN) {
		mark -= FSD_REPLACED_MARK_LEN;
		if (mark[HASH_LEN] == 'R')
			drop(mark);
	}
}
