/* See volumes.h. */
#include "supervise/containers/volumes.h"

#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/step.h"

#define ROOT "volume_root" /* in the workload's answers, or else in its memory */

int fsd_volume_path(struct fsd_workload *w, const char *name, char out[PATH_MAX])
{
	const char *format = strcmp(w->engine, "docker") ? "--format={{.Store.VolumePath}}"
							 : "--format={{.DockerRootDir}}/volumes";
	json_t *known = w->answers ? w->answers : w->memory;
	AUTO_FREE char *text = NULL;

	if (!json_object_get(known, ROOT)) {
		const int rv = fsd_step_ask(w, FSD_CALL(w->engine, "info", format), &text);

		if (rv)
			return rv;
		if (!strcmp(fsd_text_trim(text), "/volumes")) /* an old client still exits with 0 */
			return fsd_step_fail(w, -EIO, "%s does not answer: start it", w->engine);
		json_object_set_new(known, ROOT, json_string(text));
	}
	snprintf(out, PATH_MAX, "%s/%s/_data", fsd_text_at(known, ROOT), name);
	return 0;
}

int fsd_volume_inspect(struct fsd_workload *w, const char *name, json_t **volume)
{
	const struct fsd_call call = FSD_CALL(w->engine, "volume", "inspect", "--", name);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_step_ask(w, call, &text);
	json_auto_t *list = rv ? NULL : json_loads(text, 0, NULL);

	*volume = json_incref(json_array_get(list, 0));
	/* Podman also accepts the beginning of a name. */
	if (!rv && !fsd_says_at(*volume, "Name", name))
		return fsd_step_fail(w, -EIO, "%s has no volume %s", w->engine, name);
	return rv;
}

const char *fsd_volume_directory(const json_t *volume)
{
	const char *driver = fsd_text_at(volume, "Driver");
	const char *device = fsd_text_at(volume, "Options.device");

	if (driver[0] && strcmp(driver, "local") != 0)
		return "";
	if (strstr(fsd_text_at(volume, "Options.o"), "bind"))
		return device;
	return !device[0] || !strncmp(device, "/dev/", strlen("/dev/"))
		       ? fsd_text_at(volume, "Mountpoint")
		       : "";
}

int fsd_volume_create(struct fsd_workload *w, const char *name, const json_t *labels)
{
	json_auto_t *present = NULL;
	const int rv = fsd_volume_inspect(w, name, &present);
	AUTO_STRV const char **words = NULL;

	if (rv != -EIO)
		return rv;
	fsd_strv_extend(&words, FSD_STRV(w->engine, "volume", "create"));
	FSD_EACH_TEXT(label, labels)
		fsd_strv_addf(&words, "--label=%s", label);
	fsd_strv_add(&words, name);
	return fsd_step_run(w, (struct fsd_call){.words = words});
}
