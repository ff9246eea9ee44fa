/* See labels.h. */
#include "conditions/labels.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/addr.h"
#include "base/json.h"
#include "scope.h"

json_t *fsd_label_name(const json_t *status, const char *address)
{
	const json_t *members = json_object_get(status, "members");

	FSD_EACH(member, members) {
		if (fsd_says_at(member, "address", address) && fsd_text_at(member, "machine")[0])
			return json_object_get(member, "machine");
	}
	return NULL;
}

bool fsd_label_is_in_address(const char *name, const char *address)
{
	const size_t length = strlen(name);

	return !strncmp(address, name, length) && address[length] && strchr(".:", address[length]);
}

static bool begins_with_label(const char *text, const char *name)
{
	const size_t length = strlen(name);

	return !strncmp(text, " (", 2) && !strncmp(text + 2, name, length) &&
	       text[2 + length] == ')';
}

static void print_word(FILE *out, const json_t *status, const char *word, size_t length)
{
	const size_t bare = length - (length && strchr(",;:", word[length - 1]));
	char address[FSD_ADDRESS_SIZE] = "";
	const char *name;

	if (bare < sizeof(address))
		memcpy(address, word, bare);
	name = address[0] ? json_string_value(fsd_label_name(status, address)) : NULL;
	fwrite(word, 1, bare, out);
	if (name && !fsd_label_is_in_address(name, address) &&
	    !begins_with_label(word + bare, name))
		fprintf(out, " (%s)", name);
	fwrite(word + bare, 1, length - bare, out);
}

json_t *fsd_label_addresses(const json_t *status, const char *text)
{
	AUTO_FREE char *labelled = NULL;
	size_t size;
	FILE *out = open_memstream(&labelled, &size);

	if (!out)
		return NULL;
	while (*text) {
		const size_t length = strcspn(text, " ");

		print_word(out, status, text, length);
		text += length;
		if (*text)
			fputc(*text++, out);
	}
	return fclose(out) ? NULL : json_string(labelled);
}
