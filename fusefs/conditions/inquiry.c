/* See inquiry.h. */
#include "conditions/inquiry.h"

#include <stdio.h>
#include <string.h>
#include "base/instance.h"
#include "base/values.h"
#include "conditions/starts.h"
#include "scope.h"

bool fsd_is_same_node(const json_t *a, const json_t *b)
{
	return json_equal(fsd_at(a, "node"), fsd_at(b, "node"));
}

json_t *fsd_entry_about(const json_t *list, const json_t *member)
{
	FSD_EACH(entry, list)
		if (fsd_is_same_node(entry, member))
			return entry;
	return NULL;
}

json_t *fsd_member_facts(const json_t *status, const json_t *member, const char *topic)
{
	return json_object_get(json_object_get(fsd_at(status, "facts"),
					       fsd_text_at(member, "node")),
			       topic);
}

json_t *fsd_member_in_exec(const json_t *status)
{
	FSD_EACH(member, fsd_at(status, "members"))
		if (fsd_member_facts(status, member, "exec"))
			return member;
	return NULL;
}

bool fsd_member_is_present(const json_t *status, const json_t *member)
{
	return fsd_is_same_node(status, member) || fsd_flag_at(member, "connected");
}

bool fsd_member_owes_report(const json_t *status, const json_t *member)
{
	return fsd_flag_at(status, "application_expected") &&
	       fsd_member_is_present(status, member) && !fsd_flag_at(member, "tiebreaker") &&
	       !fsd_entry_about(fsd_at(status, "application"), member);
}

/* Advances `*text` past `word` if it begins with that. Returns whether it did. */
static bool skips(const char **text, const char *word)
{
	if (strncmp(*text, word, strlen(word)) != 0)
		return false;
	*text += strlen(word);
	return true;
}

json_t *fsd_inquiry_expand(const struct fsd_inquiry *q, const json_t *entry, const char *command)
{
	AUTO_FREE char *text = NULL;
	size_t size;
	FILE *out = command ? open_memstream(&text, &size) : NULL;
	AUTO_FREE char *at_instance = fsd_units_word("", q->mountpoint);
	char word[FSD_SHELL_WORD_SIZE];

	if (!out)
		return json_null();
	while (*command) {
		if (skips(&command, "{dir}"))
			fputs(fsd_directory_word(q->mountpoint, word), out);
		else if (skips(&command, "{mountpoint}"))
			fputs(fsd_shell_word(q->mountpoint, word), out);
		else if (skips(&command, "@{instance}"))
			fputs(at_instance ? at_instance : "@", out);
		else if (skips(&command, "{node}"))
			fputs(fsd_shell_word(fsd_text_at(entry, "node"), word), out);
		else
			fputc(*command++, out);
	}
	return fclose(out) ? json_null() : fsd_bytes_json(text);
}

void fsd_found_remedy(const struct fsd_inquiry *q, json_t *entry, const char *remedy,
		      const char *command)
{
	json_auto_t *escaped = json_string(remedy);
	AUTO_FREE char *bytes = fsd_bytes_of(escaped);
	json_t *fitted = command ? fsd_start_command(q, entry, command) : NULL;
	struct fsd_inquiry there = *q;

	json_object_set_new(entry, "remedy", fsd_inquiry_expand(q, entry, bytes));
	there.mountpoint = fsd_start_mountpoint(q, entry);
	json_object_set_new(entry, "command",
			    fitted ? fitted : fsd_inquiry_expand(&there, entry, command));
}

json_t *fsd_found(struct fsd_inquiry *q, const json_t *member, const char *format, ...)
{
	static const char *const severities[] = {"warning", "critical", "notice"};
	const struct fsd_condition *row = q->row;
	json_t *message, *entry;
	va_list arguments;

	va_start(arguments, format);
	message = json_vsprintf(format, arguments);
	va_end(arguments);
	if (!member && row->scope == FSD_OF_NODE)
		member = q->status;
	entry = json_pack("{s:s, s:s, s:s, s:O?, s:O?, s:n, s:o, s:b, s:b}", "name", row->name,
			  "severity", severities[row->severity], "scope",
			  row->scope == FSD_OF_NODE ? "node" : "cluster", "node",
			  fsd_at(member, "node"), "address", fsd_at(member, "address"), "since",
			  "message", message ? message : json_string(row->summary),
			  "blocks_failover", row->effect == FSD_BLOCKS_FAILOVER, "disables_node",
			  row->effect == FSD_DISABLES_NODE);
	fsd_found_remedy(q, entry, row->remedy, row->command);
	return json_array_append_new(q->found, entry) ? NULL : entry;
}

void fsd_found_if(struct fsd_inquiry *q, bool holds)
{
	if (holds)
		fsd_found(q, NULL, "%s", q->row->summary);
}
