/* See duplicates.h. */
#include "cli/duplicates.h"

#include <string.h>
#include <xxhash.h>
#include "client/cli.h"

void fsd_duplicates_note(struct fsd_duplicates *d, int option, const char *value)
{
	const uint64_t hash = value ? XXH64(value, strlen(value), 0) : 1;

	d->differs[option] |= d->hash[option] && d->hash[option] != hash;
	d->hash[option] = hash;
}

void fsd_duplicates_warn(struct fsd_duplicates *d, const struct fsd_command *command)
{
	for (const int *id = command->single; id && *id; id++)
		for (const struct option *option = command->options; option->name; option++)
			if (option->val == *id && d->differs[*id])
				fsd_complain(
					"warning: --%s is given more than once, and only the last one counts: remove the others",
					option->name);
	*d = (struct fsd_duplicates){0};
}
