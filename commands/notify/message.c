/* See message.h. Other nodes' texts are escaped, and never begin a line, where mail(1) would obey a "~". */
#include "notify/message.h"

#include <stdio.h>
#include "base/instance.h"
#include "client/client.h"
#include "client/conditions.h"
#include "conditions/labels.h"
#include "scope.h"

#define CONDITIONS_BYTES 16000 /* Linux limits an environment variable to 128 KiB */
#define SHOWN(object, key) fsd_client_text(object, key, (char[FSD_SHOWN_SIZE]){0})

static const struct {
	const char *name, *prefix;
} reasons[] = {
	[FSD_NOTIFY_PROBLEM] = {"problem", ""},
	[FSD_NOTIFY_RECOVERY] = {"recovery", "now "},
	[FSD_NOTIFY_REMINDER] = {"reminder", "still "},
	[FSD_NOTIFY_TEST] = {"test", "test message, "},
};

static json_t *worst_that_fit(const json_t *conditions)
{
	json_t *list = json_array(), *c;
	size_t i, bytes = 0;

	json_array_foreach(conditions, i, c)
	{
		bytes += json_dumpb(c, NULL, 0, JSON_COMPACT);
		if (!i || bytes <= CONDITIONS_BYTES)
			json_array_append(list, c);
	}
	return list;
}

/* Prints an escaped command so that it can be pasted: its backslashes are not doubled. */
static void print_command(FILE *out, const char *escaped)
{
	fputs("    ", out);
	for (const char *c = escaped; *c; c += c[0] == '\\' && c[1] == '\\' ? 2 : 1)
		fputc(*c, out);
	fputc('\n', out);
}

static void print_condition(FILE *out, json_t *c)
{
	fprintf(out, "\n* %s: %s", SHOWN(c, "severity"), SHOWN(c, "name"));
	if (json_is_string(json_object_get(c, "address")))
		fprintf(out, " on %s", SHOWN(c, "address"));
	if (json_is_string(json_object_get(c, "machine")) &&
	    !fsd_label_is_in_address(fsd_text_at(c, "machine"), fsd_text_at(c, "address")))
		fprintf(out, " (%s)", SHOWN(c, "machine"));
	fprintf(out, "\n  %s\n  %s\n", SHOWN(c, "message"), SHOWN(c, "remedy"));
	if (json_is_string(json_object_get(c, "command")))
		print_command(out, SHOWN(c, "command"));
	FSD_EACH(machine, fsd_at(c, "machines"))
		fprintf(out, "  - %s\n", SHOWN(machine, "message"));
}

static json_t *text_json(const char *subject, const char *host, const json_t *list, size_t count)
{
	AUTO_FREE char *text = NULL;
	size_t size;
	FILE *out = open_memstream(&text, &size);

	if (!out)
		return NULL;
	fprintf(out, "%s\nSent by %s.\n", subject, fsd_shown(host, (char[FSD_SHOWN_SIZE]){0}));
	for (size_t i = 0; i < json_array_size(list); i++)
		print_condition(out, json_array_get(list, i));
	if (count > json_array_size(list))
		fprintf(out, "\n'dqlitefs status' shows %zu more.\n",
			count - json_array_size(list));
	return fclose(out) ? NULL : json_string(text);
}

json_t *fsd_notify_message(enum fsd_notify_reason reason, const char *mountpoint,
			   const json_t *conditions)
{
	json_auto_t *list = worst_that_fit(conditions);
	json_t *worst = fsd_conditions_worst(list);
	const char *verdict = worst ? SHOWN(worst, "severity") : "ok";
	json_auto_t *subject =
		json_sprintf("dqlitefs %s: %s%s%s%s",
			     fsd_shown(FSD_DIRECTORY_NAME(mountpoint), (char[FSD_SHOWN_SIZE]){0}),
			     reasons[reason].prefix, verdict, worst ? ": " : "",
			     worst ? SHOWN(worst, "message") : "");
	char host[HOST_NAME_MAX + 1] = "";

	if (!subject)
		return NULL;
	gethostname(host, HOST_NAME_MAX);
	return json_pack("{s:s, s:s, s:O, s:o, s:o, s:o, s:O}", "reason", reasons[reason].name,
			 "verdict", verdict, "subject", subject, "text",
			 text_json(json_string_value(subject), host, list,
				   json_array_size(conditions)),
			 "directory", fsd_bytes_json(mountpoint), "host", fsd_bytes_json(host),
			 "conditions", list);
}
