/* See traits.h. */
#include "supervise/base/traits.h"

#include <stdio.h>
#include <string.h>
#include "base/strv.h"

#define COUNT_DIGITS_MAX 4

static bool is_name(const char *value)
{
	return value[0] && value[0] != '-' && value[0] != '=' && strlen(value) <= NAME_MAX;
}

static bool is_path(const char *value)
{
	return value[0] == '/' && strlen(value) < PATH_MAX;
}

static bool is_service(const char *value)
{
	const char *equals = strchr(value, '=');
	const size_t digits = equals ? strspn(equals + 1, "0123456789") : 0;

	return is_name(value) &&
	       (!equals || (digits && digits <= COUNT_DIGITS_MAX && !equals[1 + digits]));
}

bool fsd_bind_parse(const char *text, struct fsd_bind *out)
{
	const size_t service_len = text[0] == '/' ? 0 : strcspn(text, ":");
	const char *source = text + service_len + (text[service_len] == ':');
	const char *colon = strstr(source, ":/");

	if (source[0] != '/' || !colon || service_len > NAME_MAX || strlen(source) >= PATH_MAX)
		return false;
	snprintf(out->service, sizeof(out->service), "%.*s", (int)service_len, text);
	snprintf(out->source, sizeof(out->source), "%.*s", (int)(colon - source), source);
	snprintf(out->target, sizeof(out->target), "%s", colon + 1);
	return true;
}

static bool is_bind(const char *value)
{
	return !strcmp(value, "none") || fsd_bind_parse(value, &(struct fsd_bind){0});
}

static const struct rule {
	const char *name;
	bool (*is_valid)(const char *value);
	const char *remedy;
} rules[] = {
	{FSD_TRAIT_NAME, is_name, "give a name"},
	{FSD_TRAIT_DIRECTORY, is_path, "give an absolute path"},
	{FSD_TRAIT_FILE, is_path, "give an absolute path"},
	{FSD_TRAIT_ENV_FILE, is_path, "give an absolute path"},
	{FSD_TRAIT_PROFILE, is_name, "give a name"},
	{FSD_TRAIT_SERVICE, is_service, "give NAME or NAME=COUNT"},
	{FSD_TRAIT_BIND, is_bind, "give [SERVICE:]SOURCE:TARGET with absolute paths, or none"},
	{NULL, NULL, "this release does not know it, so install that of the other machines"},
};

const char *fsd_trait(const json_t *traits, const char *name)
{
	const json_t *values = json_object_get(traits, name);

	return json_string_value(json_array_get(values, json_array_size(values) - 1));
}

void fsd_trait_set(json_t *traits, const char *name, const char *const *values)
{
	json_object_set_new(traits, name, fsd_strv_json(values));
}

const char *fsd_trait_add(json_t **traits, const char *name, const char *value)
{
	const struct rule *rule = rules;

	while (rule->name && strcmp(rule->name, name) != 0)
		rule++;
	if (!rule->name || !rule->is_valid(value))
		return rule->remedy;
	if (!*traits)
		*traits = json_object();
	if (!json_object_get(*traits, name))
		json_object_set_new(*traits, name, json_array());
	json_array_append_new(json_object_get(*traits, name), json_string_nocheck(value));
	return NULL;
}
