/* See plan.h. */
#include "setup/base/plan.h"

#include <string.h>
#include "base/escape.h"
#include "scope.h"
#include "setup/base/say.h"

#define ROW(key, name, parser, ...) {name, FSD_KEY_TRAITS(__VA_ARGS__)},
static const struct {
	const char *name;
	int traits;
} keys[] = {FSD_SETUP_KEYS(ROW)};

bool fsd_plan_is(enum fsd_plan_key key, int traits)
{
	return keys[key].traits & traits;
}

const char *fsd_plan_name(enum fsd_plan_key key)
{
	return keys[key].name;
}

bool fsd_plan_says(const struct fsd_plan *plan, enum fsd_plan_key key, const char *text)
{
	return plan->of[key] && text ? !strcmp(plan->of[key], text) : plan->of[key] == text;
}

static const char *separator_of(enum fsd_plan_key key)
{
	return fsd_plan_is(key, FSD_KEY_COMMAS) ? "," : "\n";
}

const char *const *fsd_plan_list(const struct fsd_plan *plan, enum fsd_plan_key key)
{
	return fsd_setup_list(fsd_strv_split(plan->of[key], separator_of(key)));
}

bool fsd_plan_has(const struct fsd_plan *plan, enum fsd_plan_key key, const char *item)
{
	AUTO_STRV const char **list = fsd_strv_split(plan->of[key], separator_of(key));

	return fsd_strv_contains(list, item);
}

void fsd_plan_set_list(struct fsd_plan *plan, enum fsd_plan_key key, const char *const *list)
{
	plan->of[key] = fsd_strv_length(list) ? fsd_setup_join(list, separator_of(key)) : NULL;
}

void fsd_plan_add(struct fsd_plan *plan, enum fsd_plan_key key, const char *const *items)
{
	AUTO_STRV const char **list = fsd_strv_union(fsd_plan_list(plan, key), items);

	fsd_plan_set_list(plan, key, list);
}

void fsd_plan_remove(struct fsd_plan *plan, enum fsd_plan_key key, const char *item)
{
	AUTO_STRV const char **list = fsd_strv_difference(fsd_plan_list(plan, key), FSD_STRV(item));

	fsd_plan_set_list(plan, key, list);
}

bool fsd_plan_removes_group(const struct fsd_plan *given, enum fsd_plan_key key)
{
	return (fsd_plan_is(key, FSD_KEY_OF_HEALTH) && fsd_plan_says(given, FSD_PLAN_HEALTH, "")) ||
	       (fsd_plan_is(key, FSD_KEY_OF_ARCHIVE) && fsd_plan_says(given, FSD_PLAN_ARCHIVE, ""));
}

bool fsd_plan_is_text(const char *text)
{
	AUTO_FREE char *shown = fsd_escaped(FSD_FOR_PEOPLE, text);
	size_t len = 0;

	for (; *text; text++)
		len += *text == '\\' ? 2 : 1;
	return shown && strlen(shown) == len;
}

json_t *fsd_plan_json(const struct fsd_plan *plan, int traits)
{
	json_t *object = json_object();

	FSD_EACH_KEY(key, traits)
		if (plan->of[key] &&
		    json_object_set_new(object, keys[key].name, json_string(plan->of[key])))
			abort(); /* all values are texts, so memory has run out */
	return object;
}

static bool is_valid(enum fsd_plan_key key, const char *value)
{
	char *copy = fsd_setup_text("%s", value);

	for (char *end; fsd_plan_is(key, FSD_KEY_LINES) && (end = strchr(copy, '\n'));)
		*end = ' ';
	return fsd_plan_is_text(copy);
}

bool fsd_plan_of_json(const json_t *object, int traits, struct fsd_plan *out)
{
	*out = (struct fsd_plan){0};
	FSD_EACH_KEY(key, traits) {
		const json_t *value = json_object_get(object, keys[key].name);

		if (!value)
			continue;
		if (!json_is_string(value) || !is_valid(key, json_string_value(value)))
			return false;
		out->of[key] = fsd_setup_text("%s", json_string_value(value));
	}
	return out->of[FSD_PLAN_ID] && out->of[FSD_PLAN_MODE] && out->of[FSD_PLAN_DIRECTORY] &&
	       out->of[FSD_PLAN_DIRECTORY][0] == '/';
}
