#include "db/name.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

const char *wrep_name_add(struct wrep_name **names, const char *text)
{
	struct wrep_name *n = malloc(sizeof *n + strlen(text) + 1);

	if (!n)
		return NULL;
	strcpy(n->text, text);
	n->former = *names;
	*names = n;
	return n->text;
}

struct wrep_name *wrep_name_of(const char *text)
{
	return (struct wrep_name *)(text - offsetof(struct wrep_name, text));
}

void wrep_names_free(struct wrep_name *names)
{
	while (names) {
		struct wrep_name *former = names->former;

		free(names);
		names = former;
	}
}
