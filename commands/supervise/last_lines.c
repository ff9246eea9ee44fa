/* See last_lines.h. */
#include "supervise/last_lines.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "client/client.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"

#define LINES "12"     /* of each unit or container */
#define LINE_SIZE 300  /* a longer line is cut */
#define ALL_BYTES 8000 /* no line is added beyond that */
#define CALL_MS 5000
#define AGE_S 3600 /* of the oldest line, if the order names no time */
/* With --since, the --lines of some releases of journalctl are the first ones. */
#define JOURNAL "journalctl --quiet --output=cat --since \"@$1\" --unit \"$2\" | tail -n " LINES
/* A container's standard error is that of the engine's client. */
#define MERGED "exec \"$@\" 2>&1"

/* Appends the output of the program `words`. */
static void add_output(struct fsd_workload *w, const char *const *words, const char *source,
		       json_t *lines)
{
	AUTO_FREE char *output = NULL;
	char line[LINE_SIZE], *rest;

	if (fsd_step_ask(w, (struct fsd_call){.words = words, .limit_ms = CALL_MS}, &output))
		return;
	for (const char *text = strtok_r(output, "\r\n", &rest);
	     text && json_dumpb(lines, NULL, 0, JSON_COMPACT) < ALL_BYTES;
	     text = strtok_r(NULL, "\r\n", &rest)) {
		snprintf(line, sizeof(line), "%s%s%s", source, source[0] ? ": " : "", text);
		json_array_append_new(lines, fsd_bytes_json(line));
	}
}

static void add_unit(struct fsd_workload *unit, const char *since, json_t *lines)
{
	const char *name = unit->service[0] ? unit->service : unit->id;

	fsd_step_ask(unit,
		     (struct fsd_call){.words = FSD_STRV("journalctl", "--sync"),
				       .limit_ms = CALL_MS},
		     NULL);
	add_output(unit, FSD_STRV("/bin/sh", "-c", (JOURNAL), "sh", since, name),
		   unit->membership == FSD_ALONE ? "" : name, lines);
}

static void add_containers(struct fsd_workload *w, const char *since, json_t *lines)
{
	struct fsd_instance_state unused;

	if (fsd_workload_look(w, &unused))
		return;
	FSD_EACH(container, fsd_engine_containers(w))
		add_output(w,
			   FSD_STRV("/bin/sh", "-c", MERGED, "sh", w->engine, "logs",
				    ("--tail=" LINES), "--since", since,
				    fsd_text_at(container, "Id")),
			   fsd_engine_name(container), lines);
}

/* Returns the Unix time from which lines are ordered, or 0 if none are. */
static uint64_t ask_node(struct fsd_query *q, json_t *lines)
{
	json_auto_t *answer =
		fsd_query_ask(q, json_pack("{s:s, s:O*}", "command", "last_lines", "lines", lines));
	const uint64_t since_s = fsd_number_at(answer, "since_s");

	if (!fsd_flag_at(answer, "ordered"))
		return 0;
	return since_s ? since_s : (uint64_t)time(NULL) - AGE_S;
}

void fsd_last_lines_deliver(struct fsd_workload *w)
{
	json_auto_t *lines = json_array();
	struct fsd_query q;
	uint64_t since_s;
	char since[24];

	fsd_query_prepare(&q, w->mountpoint, CALL_MS);
	since_s = w->is_found && fsd_query_finds_node(&q) ? ask_node(&q, NULL) : 0;
	if (since_s) {
		snprintf(since, sizeof(since), "%" PRIu64, since_s);
		FSD_EACH_MEMBER(member, w)
			(member->kind->is_container ? add_containers : add_unit)(member, since,
										 lines);
		ask_node(&q, lines);
	}
	fsd_query_close(&q);
}
