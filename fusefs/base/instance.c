/* See instance.h. */
#include "base/instance.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/paths.h"

const char *fsd_units_instance(const char *path, char out[FSD_UNITS_INSTANCE_SIZE])
{
	char *to = out;

	for (const unsigned char *c = (const unsigned char *)path + 1; *c; c++) {
		if (*c == '/')
			*to++ = '-';
		else if ((isascii(*c) && isalnum(*c)) || strchr(":_", *c) ||
			 (*c == '.' && to > out))
			*to++ = (char)*c;
		else
			to += snprintf(to, sizeof("\\x00"), "\\x%02x", *c);
	}
	*to = '\0';
	return out;
}

char *fsd_units_word(const char *kind, const char *path)
{
	const char *instance = FSD_UNITS_INSTANCE(path);
	char *word;
	/* A message doubles each backslash, so an instance that has one could not be copied from it. */
	const int rv = strchr(instance, '\\') ? asprintf(&word, "%s@$(systemd-escape --path %s)",
							 kind, FSD_SHELL_WORD(path))
					      : asprintf(&word, "%s@%s", kind, instance);

	return rv < 0 ? NULL : word;
}

const char *fsd_directory_name(const char *path, char name[PATH_MAX])
{
	json_auto_t *record = NULL;
	const char *all;

	if (fsd_path_within(path, FSD_COMMON_MOUNTS) &&
	    snprintf(name, PATH_MAX, FSD_UNITS_ETC "/setup/%s.json", FSD_UNITS_INSTANCE(path)) <
		    PATH_MAX)
		record = json_load_file(name, 0, NULL);
	all = fsd_text_at(record, "directories");
	if (fsd_says_at(record, "stage", "planned") || fsd_says_at(record, "stage", "moving"))
		all = "";
	snprintf(name, PATH_MAX, "%.*s", (int)strcspn(all, "\n"), all);
	return name[0] ? name : path;
}

const char *fsd_directory_word(const char *path, char out[FSD_SHELL_WORD_SIZE])
{
	return fsd_shell_word(FSD_DIRECTORY_NAME(path), out);
}
