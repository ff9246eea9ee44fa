/* See remote_setup.h. */
#include "setup/remote_setup.h"

#include <string.h>
#include "base/escape.h"
#include "base/json.h"
#include "scope.h"
#include "setup/base/plan.h"
#include "setup/base/say.h"

/* The object that the remote `setup --json` has printed, or NULL. A login script may print before it. */
static json_t *result_of_json(const struct fsd_ssh *ssh)
{
	const char *start = strstr(ssh->output, "{\n  \"ok\"");

	return start ? json_loads(start, JSON_DISABLE_EOF_CHECK, NULL) : NULL;
}

bool fsd_remote_setup_run(struct fsd_remote_setup *remote, const char *arguments, const char *input)
{
	const bool is_good =
		fsd_ssh_run(&remote->ssh, fsd_setup_text("setup %s --json", arguments), input);

	json_decref(remote->result);
	remote->result = result_of_json(&remote->ssh);
	return is_good && remote->result;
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
