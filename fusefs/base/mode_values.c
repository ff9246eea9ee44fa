/* See mode_values.h. */
#include "base/mode_values.h"

#include <stdlib.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"

const char *const fsd_mode_names[] = {FSD_MODE_FOLLOW, FSD_MODE_LOCKS, FSD_MODE_XATTRS,
				      FSD_MODE_ELECTION, NULL};

bool fsd_mode_is_part(const char *name)
{
	return !strcmp(name, FSD_MODE_FOLLOW) || !strcmp(name, FSD_MODE_LOCKS);
}

static bool is_valid(const char *name, const char *text)
{
	const unsigned long ms = strtoul(text, NULL, 10);

	if (!strcmp(name, FSD_MODE_ELECTION))
		return text[0] != '0' && !text[strspn(text, "0123456789")] &&
		       ms >= FSD_ELECTION_MIN_MS && ms <= FSD_ELECTION_MAX_MS;
	if (!strcmp(name, FSD_MODE_LOCKS))
		return !strcmp(text, "node") || !strcmp(text, "cluster");
	return !strcmp(text, "on") || !strcmp(text, "off");
}

json_t *fsd_mode_valid(const json_t *any)
{
	json_t *values = json_object();

	for (const char *const *name = fsd_mode_names; *name; name++)
		if (is_valid(*name, fsd_text_at(any, *name)))
			json_object_set_new(values, *name, json_string(fsd_text_at(any, *name)));
	return values;
}

bool fsd_mode_conflicts_in(const json_t *a, const json_t *b, const char *name)
{
	return is_valid(name, fsd_text_at(a, name)) && is_valid(name, fsd_text_at(b, name)) &&
	       !fsd_says_at(a, name, fsd_text_at(b, name));
}

bool fsd_mode_conflicts(const json_t *a, const json_t *b)
{
	return fsd_mode_conflicts_in(a, b, FSD_MODE_FOLLOW) ||
	       fsd_mode_conflicts_in(a, b, FSD_MODE_LOCKS);
}

static const char *mode_as_options(const json_t *values)
{
	const bool has_cluster_locks = fsd_says_at(values, FSD_MODE_LOCKS, "cluster");

	if (fsd_says_at(values, FSD_MODE_FOLLOW, "off"))
		return has_cluster_locks ? "--mode=single --locks=cluster" : "--mode=single";
	if (fsd_at(values, FSD_MODE_FOLLOW))
		return "--mode=all";
	return has_cluster_locks ? "--locks=cluster" : "--locks=node";
}

struct fsd_mode_words fsd_mode_words(const json_t *values, const json_t *other)
{
	struct fsd_mode_words words = {};

	if (fsd_mode_conflicts(values, other))
		FSD_APPEND(words.text, "%s", mode_as_options(values));
	for (const char *const *name = fsd_mode_names; *name; name++)
		if (!fsd_mode_is_part(*name) && fsd_mode_conflicts_in(values, other, *name))
			FSD_APPEND(words.text, "%s--%s=%s", words.text[0] ? " " : "", *name,
				   fsd_text_at(values, *name));
	return words;
}
