/* See replaced.h. */
#include "supervise/run/replaced.h"

#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/values.h"
#include "supervise/base/packages.h"

#define PART_SIZE 512
#define MINORS_MAX 24 /* of one command; any one of them shows a machine that has not repeated it */

/* The key that follows `part`, which is one of the keys; the first for NULL. Returns NULL at the end. */
static const char *next(json_t *parts, const char *part)
{
	return json_object_iter_key(
		part ? json_object_iter_next(parts, json_object_key_to_iter(part))
		     : json_object_iter(parts));
}

/* ---- this machine's software -------------------------------------------------------------------- */

struct fsd_software fsd_software_read(const json_t *proof)
{
	return (struct fsd_software){.parts = fsd_version_parts(proof),
				     .packages = json_incref(
					     json_object_get(fsd_packages_read(), "all"))};
}

void fsd_software_close(struct fsd_software *s)
{
	json_decref(s->parts);
	json_decref(s->packages);
	*s = (struct fsd_software){0};
}

/* The installed packages that `replaced` has, as the keys of a borrowed object. It is kept until the packages or `replaced` change. */
static json_t *marked_packages(const char *replaced)
{
	static json_t *marked;
	static uint64_t judged;
	const json_t *installed = replaced[0] ? fsd_packages_installed() : NULL;
	const uint64_t stamp = XXH64(replaced, strlen(replaced), fsd_number_at(installed, "stamp"));

	if (stamp != judged) {
		json_t *packages = json_object_get(installed, "all");

		json_decref(marked);
		marked = json_object();
		for (const char *part = NULL; (part = next(packages, part));)
			if (fsd_replaced_standing(replaced, part) != FSD_PART_ALLOWED)
				json_object_set_new_nocheck(marked, part, json_true());
		judged = stamp;
	}
	return marked;
}

const char *fsd_replaced_package(const char *list)
{
	return next(marked_packages(fsd_outdated_replaced(list)), NULL);
}

const char *fsd_replaced_here(const char *list, const json_t *proof)
{
	static char found[PART_SIZE];
	const char *version = fsd_string_at(proof, "version");
	const char *replaced = fsd_outdated_replaced(list);
	json_auto_t *parts = replaced[0] ? fsd_version_parts(proof) : NULL;
	const char *part = fsd_replaced_find(replaced, parts);

	if (!part && fsd_outdated_has(list, version))
		part = version;
	if (!part)
		return fsd_replaced_find_own(replaced, marked_packages(replaced));
	snprintf(found, sizeof(found), "%s", part);
	return found;
}

/* ---- what a command has replaced ---------------------------------------------------------------- */

static json_t *without(json_t *parts, const json_t *others)
{
	json_t *rest = json_object();

	for (const char *part = NULL; (part = next(parts, part));)
		if (!json_object_get(others, part))
			json_object_set_new_nocheck(rest, part, json_true());
	return rest;
}

/* The packages of `one` that `other` has in another version. The value is true if either proof names the package. */
static json_t *changed_packages(const struct fsd_software *one, const struct fsd_software *other)
{
	json_auto_t *only_one = without(one->packages, other->packages);
	json_auto_t *only_other = without(other->packages, one->packages);
	json_t *changed = json_object();

	for (const char *package = NULL; (package = next(only_one, package));)
		for (const char *successor = NULL; (successor = next(only_other, successor));)
			if (!strncmp(package, successor, strcspn(package, " ") + 1))
				json_object_set_new_nocheck(
					changed, package,
					json_boolean(json_object_get(one->parts, package) ||
						     json_object_get(other->parts, successor)));
	return changed;
}

/* The parts of `one` that `other` has exchanged. The value is true for a part of the proof, and false for any other package.
 * A part that was only added or removed says nothing about the data. Nor does a package that the unit has given up, but that stays
 * installed. */
static json_t *exchanged(const struct fsd_software *one, const struct fsd_software *other)
{
	json_auto_t *unused = without(one->parts, other->parts);
	json_auto_t *only_one = without(unused, other->packages);
	json_auto_t *only_other = without(other->parts, one->parts);
	json_t *parts = changed_packages(one, other);

	if (json_object_size(only_other))
		json_object_update(parts, only_one);
	return parts;
}

static bool has_standing(const char *replaced, json_t *parts, enum fsd_standing standing)
{
	for (const char *part = NULL; (part = next(parts, part));)
		if (fsd_replaced_standing(replaced, part) == standing)
			return true;
	return false;
}

/* Marks the allowed parts among `r->old`. The next ordinary update installs a withdrawn library again, so a rollback notes minor parts
 * only if it has exchanged no own part. */
static void mark_old(char replaced[FSD_REPLACED_SIZE], struct fsd_replacement *r, uint32_t schemas)
{
	const bool withdraws = r->is_rollback || r->follows_rollback;
	const enum fsd_standing standing = withdraws ? FSD_PART_WITHDRAWN : FSD_PART_REPLACED;
	unsigned room = MINORS_MAX;

	for (const char *part = NULL; (part = next(r->old, part));) {
		if (json_is_false(json_object_get(r->old, part)))
			continue;
		if (fsd_replaced_standing(replaced, part) == FSD_PART_ALLOWED)
			fsd_replaced_set(replaced, part, standing, false);
		if (withdraws)
			room = 0;
	}
	for (const char *part = NULL; room && (part = next(r->old, part));) {
		if (fsd_replaced_standing(replaced, part) != FSD_PART_ALLOWED)
			continue;
		if (!r->minor) {
			r->minor = part;
			fsd_replaced_note_schemas(replaced, schemas);
		}
		fsd_replaced_set(replaced, part, standing, true);
		room--;
	}
}

struct fsd_replacement fsd_replaced_update(char replaced[FSD_REPLACED_SIZE],
					   const struct fsd_software *before,
					   const struct fsd_software *after, bool was_current,
					   bool is_downgrade)
{
	json_auto_t *new = exchanged(after, before);
	struct fsd_replacement r = {.old = exchanged(before, after)};

	r.is_rollback = was_current && !has_standing(replaced, r.old, FSD_PART_REPLACED) &&
			(has_standing(replaced, new, FSD_PART_REPLACED) ||
			 (is_downgrade && !has_standing(replaced, new, FSD_PART_WITHDRAWN)));
	r.follows_rollback = has_standing(replaced, r.old, FSD_PART_WITHDRAWN);
	for (const char *part = NULL; r.is_rollback && (part = next(after->parts, part));)
		fsd_replaced_allow_minors_since(replaced, part);
	for (const char *part = NULL; (part = next(new, part));)
		if (r.is_rollback || r.follows_rollback ||
		    (was_current && fsd_replaced_standing(replaced, part) == FSD_PART_WITHDRAWN))
			fsd_replaced_set(replaced, part, FSD_PART_ALLOWED, false);
	r.stays_outdated = fsd_replaced_find(replaced, after->parts) ||
			   fsd_replaced_find_own(replaced, after->packages);
	if (was_current || !r.stays_outdated)
		mark_old(replaced, &r, before->schemas);
	return r;
}
