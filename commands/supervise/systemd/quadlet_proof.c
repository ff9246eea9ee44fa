/* Could a Quadlet start? Podman generates its service from a .container file, and creates the container at each start. See proof.h. */
#include <stdio.h>
#include <string.h>
#include "base/text.h"
#include "scope.h"
#include "supervise/base/release.h"
#include "supervise/base/step.h"
#include "supervise/containers/replicated_volumes.h"
#include "supervise/systemd/unit_state.h"

#define FILE_MAX_BYTES (1 << 20)

static int need_image(struct fsd_workload *w, const char *image, struct fsd_fingerprint *f)
{
	const struct fsd_call call =
		FSD_CALL("podman", "image", "inspect", "--format={{.Id}}", image);
	AUTO_FREE char *id = NULL;
	const int rv = fsd_step_ask(w, call, &id);

	if (rv == -EIO)
		return fsd_step_fail(w, -ENOENT, "the image %s is missing: run 'podman pull %s'",
				     image, image);
	return rv ? rv : fsd_release_add_image(w, f, "", fsd_text_trim(id));
}

static int need_source(struct fsd_workload *w, const char *source)
{
	return source[0] == '/' ? fsd_proof_need_path(w, "bind source", source)
				: fsd_replicated_volumes_prove(w, source);
}

/* Fails if a start would pull the image. The hold sets Pull=never in a drop-in (unit.c), which Podman before version 5 ignores. */
static int need_no_pull(struct fsd_workload *w, const char *source, const char *policy)
{
	char drop_in[PATH_MAX];

	snprintf(drop_in, sizeof(drop_in), FSD_QUADLET_DROP_IN, basename(source));
	if ((strcmp(policy, "always") != 0 && strcmp(policy, "newer") != 0) ||
	    access(drop_in, F_OK))
		return 0;
	return fsd_step_fail(w, -EINVAL, "a start would pull its image: remove Pull=%s from %s",
			     policy, source);
}

int fsd_quadlet_prove(struct fsd_workload *w, const char *generated, struct fsd_fingerprint *f)
{
	AUTO_FREE char *text = NULL;
	const char *image = "", *source = "", *policy = "";
	int rv = fsd_text_read_file(generated, FILE_MAX_BYTES, &text);

	if (rv)
		return fsd_step_fail(w, rv, "cannot read %s: %s", generated, fsd_text_strerror(rv));
	for (char *rest = text, *value; !rv && (value = strsep(&rest, "\n"));) {
		const char *key = strsep(&value, "=");

		if (!value || strpbrk(value, "%$\"\\")) /* only systemd knows what that becomes */
			continue;
		if (!strcmp(key, "Image"))
			image = value;
		else if (f->is_version_only)
			continue;
		else if (!strcmp(key, "SourcePath"))
			source = value;
		else if (!strcmp(key, "Pull"))
			policy = value;
		else if (!strcmp(key, "Volume") && strchr(value, ':'))
			rv = need_source(w, strsep(&value, ":"));
		else if (!strcmp(key, "EnvironmentFile"))
			rv = fsd_proof_need_path(w, "environment file", value);
	}
	if (!rv)
		rv = need_no_pull(w, source, policy);
	if (rv || !image[0] || fsd_unit_is(image, ".image") || fsd_unit_is(image, ".build"))
		return rv;
	return need_image(w, image, f);
}
