/* See remote_setup.h. */
#include "setup/remote_setup.h"

#include <string.h>
#include "base/escape.h"
#include "base/json.h"
#include "client/cli.h"
#include "scope.h"
#include "setup/base/plan.h"
#include "setup/base/result.h"
#include "setup/base/say.h"

/* ---- the output of release 0.6.0 ---------------------------------------------------------------- */

#define WARNING "Warning: "
#define OWN_FILES "This machine's own files are in "

static const char *after(const char *line, const char *start)
{
	return strncmp(line, start, strlen(start)) ? NULL : line + strlen(start);
}

static void add(json_t *result, const char *key, const char *text)
{
	json_array_append_new(json_object_get(result, key), json_string(text));
}

/* Fills `result` from the text of a setup without --json. A warning continues up to the next one, or up to an empty line. */
static void read_lines(json_t *result, const char *output)
{
	char *rest = fsd_setup_text("%s\n", output);
	const char *warning = NULL, *value;

	for (const char *line; (line = strsep(&rest, "\n"));) {
		if (warning && (!line[0] || after(line, WARNING))) {
			add(result, "warnings", warning);
			warning = NULL;
		}
		if (warning)
			warning = fsd_setup_text("%s\n%s", warning, line);
		else if (after(line, WARNING))
			warning = after(line, WARNING);
		else if (after(line, "- "))
			add(result, "steps", after(line, "- "));
		else if ((value = after(line, "listen           ")) ||
			 (value = after(line, "advertise        ")))
			json_object_set_new(result, "address", json_string(value));
		else if ((value = after(line, OWN_FILES)) && strrchr(value, ','))
			add(result, "unused_files",
			    fsd_setup_text("%.*s", (int)(strrchr(value, ',') - value), value));
		else if (line[0])
			add(result, "messages", line);
	}
}

static const char *reason_in(const char *errors)
{
	static const char *const reasons[][2] = {
		{"another 'dqlitefs setup' runs", FSD_REASON_BUSY},
		{"command of --health", FSD_REASON_HEALTH},
		{"setup has not set up", FSD_REASON_NOT_SET_UP},
		{"another cluster than the invitation", FSD_REASON_OTHER_CLUSTER},
	};

	for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++)
		if (strstr(errors, reasons[i][0]))
			return reasons[i][1];
	return NULL;
}

static const char *state_in(const char *output)
{
	if (strstr(output, "This machine has left the cluster") ||
	    strstr(output, "This machine has already left"))
		return "left";
	if (!output[0] || strstr(output, " as before setup.") ||
	    strstr(output, " may start here again"))
		return "plain";
	return strstr(output, "\n- write the cluster's secret") && !strstr(output, " set up.\n")
		       ? "plain"
		       : "member";
}

static json_t *result_of_prose(const struct fsd_ssh *ssh)
{
	json_t *result = json_pack("{s:s?, s:s, s:[], s:[], s:[], s:[]}", "reason",
				   reason_in(ssh->errors), "state", state_in(ssh->output),
				   "warnings", "steps", "messages", "unused_files");

	read_lines(result, ssh->output);
	json_object_set_new(result, "changed",
			    json_boolean(json_array_size(json_object_get(result, "steps"))));
	return result;
}

/* ---- the call ----------------------------------------------------------------------------------- */

/* The object that the remote `setup --json` has printed, or NULL. A login script may print before it. */
static json_t *result_of_json(const struct fsd_ssh *ssh)
{
	const char *start = strstr(ssh->output, "{\n  \"ok\"");

	return start ? json_loads(start, JSON_DISABLE_EOF_CHECK, NULL) : NULL;
}

bool fsd_remote_setup_run(struct fsd_remote_setup *remote, const char *arguments, const char *input)
{
	struct fsd_ssh *ssh = &remote->ssh;
	bool is_good;

	json_decref(remote->result);
	if (remote->answers != FSD_REMOTE_PROSE) {
		is_good = fsd_ssh_run(ssh, fsd_setup_text("setup %s --json", arguments), input);
		remote->result = result_of_json(ssh);
		if (remote->result)
			remote->answers = FSD_REMOTE_JSON;
		/* Only a release without --json refuses the command line. After any other failure, the release is still unknown. */
		if (remote->answers == FSD_REMOTE_JSON || ssh->code != FSD_EXIT_USAGE)
			return is_good && remote->result;
	}
	is_good = fsd_ssh_run(ssh, fsd_setup_text("setup %s", arguments), input);
	if (is_good) /* otherwise the other arguments may have been refused, both times */
		remote->answers = FSD_REMOTE_PROSE;
	remote->result = result_of_prose(ssh);
	return is_good;
}

static const char *made_safe(const char *text)
{
	char *rest = fsd_setup_text("%s", text);
	const char *lines = NULL;

	for (const char *line; (line = strsep(&rest, "\n"));) {
		AUTO_FREE char *shown =
			fsd_plan_is_text(line) ? strdup(line) : fsd_escaped(FSD_FOR_PEOPLE, line);

		lines = fsd_setup_text("%s%s%s", lines ? lines : "", lines ? "\n" : "",
				       shown ? shown : "");
	}
	return lines;
}

const char *const *fsd_remote_setup_texts(const struct fsd_remote_setup *remote, const char *key)
{
	const char **texts = NULL;

	FSD_EACH_TEXT(text, fsd_at(remote->result, key))
		fsd_strv_add(&texts, made_safe(text));
	return fsd_setup_list(texts);
}

void fsd_remote_setup_close(struct fsd_remote_setup *remote)
{
	fsd_ssh_close(&remote->ssh);
	json_decref(remote->result);
	remote->result = NULL;
}
