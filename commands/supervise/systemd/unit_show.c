/* Asks systemd for the properties of units, for `run` and for setup. See unit.h. */
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/systemd/unit.h"

int fsd_unit_show(struct fsd_workload *w, const char *properties, const char *const *names,
		  json_t **out)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV("systemctl", "show", "--property", properties, "--"),
				names);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_strv_length(names)
			       ? fsd_step_ask(w, (struct fsd_call){.words = words}, &text)
			       : 0;

	if (rv)
		return rv;
	*out = fsd_unit_parse(text);
	if (json_array_size(*out) != fsd_strv_length(names))
		return fsd_step_fail(w, -EINVAL, "systemd does not describe %s",
				     fsd_strv_get(names, 0));
	return 0;
}
