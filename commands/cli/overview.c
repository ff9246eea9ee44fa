/* See overview.h. It runs `status MOUNTPOINT --json` for all clusters at once, so a hung node delays no other, and a check
 * means the same with and without a mount point. */
#include "cli/overview.h"

#include <stdio.h>
#include <string.h>
#include "base/child.h"
#include "base/instance.h"
#include "base/json.h"
#include "base/text.h"
#include "cli/status.h"
#include "client/clusters.h"
#include "client/conditions.h"
#include "scope.h"

#define STATUS_TIMEOUT_MS 120000 /* `status` gives up on a hung node much earlier */

/* Exit codes, from the worst to 0. */
static const int strict_order[] = {FSD_STRICT_CRITICAL, FSD_STRICT_UNKNOWN, FSD_STRICT_WARNING, 0};
static const int usual_order[] = {FSD_EXIT_FAILED,
				  FSD_REMOVED,
				  FSD_NO_LEADER,
				  FSD_NOT_READY,
				  FSD_STUCK,
				  FSD_DAMAGED,
				  FSD_CANNOT_OPEN,
				  FSD_REVOKED,
				  FSD_AT_RISK,
				  FSD_APPLICATION_DOWN,
				  FSD_BEHIND,
				  FSD_EXPIRES,
				  0};
static const char *const strict_words[] = {"OK", "WARNING", "CRITICAL", "UNKNOWN"};

struct result {
	const char *path;
	struct fsd_child child;
	int code;
	json_t *status;		   /* NULL: the node has not answered */
	char line[FSD_SHOWN_SIZE]; /* escaped for people */
};

static bool is_strict(const char *scope)
{
	return scope && !strcmp(scope, "strict");
}

static int failure_code(const char *scope)
{
	return is_strict(scope) ? FSD_STRICT_UNKNOWN : FSD_EXIT_FAILED;
}

/* The rank of a check's exit code, where lower is worse; -1 for a code that `status` does not have. */
static int rank(int code, const char *scope)
{
	const int *order = is_strict(scope) ? strict_order : usual_order;
	int i = 0;

	while (order[i] && order[i] != code)
		i++;
	return order[i] == code ? i : -1;
}

static void begin(struct result *r, const char *scope)
{
	char check[32];
	const char *const argv[] = {"dqlitefs",		  "status", "--json",
				    scope ? check : "--", r->path,  NULL};

	snprintf(check, sizeof(check), "--check=%s", scope ? scope : "");
	r->child = (struct fsd_child){.argv = argv,
				      .program = "/proc/self/exe",
				      .timeout_ms = STATUS_TIMEOUT_MS};
	fsd_child_start(&r->child);
}

static void summarize(json_t *status, const char *mountpoint, char line[FSD_SHOWN_SIZE])
{
	const json_t *conditions = fsd_conditions_of(status, mountpoint);
	char verdict[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];

	snprintf(line, FSD_SHOWN_SIZE, "%.20s: %.20s", fsd_client_text(status, "verdict", verdict),
		 fsd_flag_at(status, "tiebreaker") ? "tiebreaker"
						   : fsd_client_text(status, "role", text));
	if (fsd_says_at(status, "application_state", "running"))
		fsd_text_append(line, FSD_SHOWN_SIZE, "; the application runs");
	if (json_array_size(conditions))
		fsd_text_append(line, FSD_SHOWN_SIZE, "; %.2000s",
				fsd_condition_line(status, json_array_get(conditions, 0), text));
	else if (fsd_text_at(status, "unknown_because")[0])
		fsd_text_append(line, FSD_SHOWN_SIZE, "; %.2000s",
				fsd_client_text(status, "unknown_because", text));
	if (json_array_size(conditions) > 1)
		fsd_text_append(line, FSD_SHOWN_SIZE, " (and %zu more)",
				json_array_size(conditions) - 1);
}

static void finish(struct result *r, const char *scope)
{
	const int rv = r->child.pid ? fsd_child_wait(&r->child) : -ECHILD;
	json_auto_t *answer = json_loads(r->child.output, 0, NULL);
	AUTO_FREE char *message = fsd_bytes_of(fsd_at(answer, "check.message"));
	const char *cause = strchr(r->child.errors, ' '); /* after "dqlitefs:" */

	r->code = rank(r->child.code, scope) >= 0 ? r->child.code : failure_code(scope);
	r->status = json_object_get(answer, "node") ? json_incref(answer) : NULL;
	if (message)
		snprintf(r->line, sizeof(r->line), "%s", message);
	else if (r->status)
		summarize(r->status, r->path, r->line);
	else if (cause && rv == -EIO)
		snprintf(r->line, sizeof(r->line), "no answer:%.*s", (int)strcspn(cause, "\n"),
			 cause);
	else
		snprintf(r->line, sizeof(r->line),
			 "no answer: 'dqlitefs status' %s: run it with this mount point",
			 r->child.failure);
	fsd_child_free(&r->child);
}

static int worst_first(const void *left, const void *right, void *scope)
{
	const struct result *a = left, *b = right;
	const int difference = rank(a->code, scope) - rank(b->code, scope);

	return difference ? difference : strcmp(a->path, b->path);
}

/* The one line of a check, as a new string. `results` has the worst first. */
static char *join(const struct result *results, size_t count, const char *scope)
{
	const int code = count ? results->code : failure_code(scope);
	char *line = NULL, shown[FSD_SHOWN_SIZE];
	size_t size;
	FILE *out = open_memstream(&line, &size);

	if (!out)
		abort();
	fprintf(out, "%s: ", is_strict(scope) ? strict_words[code] : code ? "failed" : "ok");
	for (size_t i = 0; i < count; i++)
		fprintf(out, "%s%s (%s)", i ? ", " : "",
			fsd_shown(FSD_DIRECTORY_NAME(results[i].path), shown), results[i].line);
	if (!count)
		fputs(FSD_NO_CLUSTER, out);
	if (fclose(out))
		abort();
	/* Nagios reads what follows a bar as performance data. */
	for (char *bar = line; is_strict(scope) && (bar = strchr(bar, '|'));)
		*bar = '?';
	return line;
}

static void print_json(const struct result *results, size_t count, int code, const char *check)
{
	json_t *list = json_array();
	json_auto_t *all = json_pack("{s:o}", "clusters", list);

	for (const struct result *r = results; r < results + count; r++)
		json_array_append_new(list,
				      json_pack("{s:o, s:i, s:o, s:O?}", "mountpoint",
						fsd_bytes_json(r->path), "code", r->code, "message",
						fsd_bytes_json(r->line), "status", r->status));
	if (check)
		json_object_set_new(all, "check",
				    json_pack("{s:i, s:o}", "code", code, "message",
					      fsd_bytes_json(check)));
	json_dumpf(all, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	putchar('\n');
}

static void print_lines(const struct result *results, size_t count)
{
	char shown[FSD_SHOWN_SIZE];
	size_t width = 0;

	for (size_t i = 0; i < count; i++)
		if (strlen(fsd_shown(FSD_DIRECTORY_NAME(results[i].path), shown)) > width)
			width = strlen(shown);
	for (size_t i = 0; i < count; i++)
		printf("%-*s  %s\n", (int)width,
		       fsd_shown(FSD_DIRECTORY_NAME(results[i].path), shown), results[i].line);
}

int fsd_overview_print(const char *scope, bool as_json)
{
	AUTO_STRV const char **all = NULL;
	AUTO_FREE struct result *results = NULL;
	AUTO_FREE char *check = NULL;
	size_t count;
	int code;

	if (fsd_clusters_find(&all))
		return is_strict(scope) ? (int)fsd_status_fail_strictly(FSD_STRICT_UNKNOWN, as_json)
					: FSD_EXIT_FAILED;
	if (!all && !is_strict(scope)) {
		fsd_clusters_complain_of_none();
		return FSD_EXIT_USAGE;
	}
	count = fsd_strv_length(all);
	results = calloc(count + 1, sizeof(*results));
	if (!results)
		abort();
	for (size_t i = 0; i < count; i++) {
		results[i].path = fsd_strv_get(all, i);
		begin(&results[i], scope);
	}
	for (size_t i = 0; i < count; i++)
		finish(&results[i], scope);
	qsort_r(results, count, sizeof(*results), worst_first, (void *)scope);
	code = count ? results->code : FSD_STRICT_UNKNOWN;
	check = scope ? join(results, count, scope) : NULL;
	if (as_json)
		print_json(results, count, code, check);
	else if (check)
		puts(check);
	else
		print_lines(results, count);
	for (size_t i = 0; i < count; i++)
		json_decref(results[i].status);
	return fflush(stdout) ? failure_code(scope) : code;
}
