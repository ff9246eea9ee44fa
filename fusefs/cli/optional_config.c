#include "cli/optional_config.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "cli/cli.h"
#include "node/escape.h"

static bool is_missing(const char *path)
{
	struct stat st;

	return lstat(path, &st) && errno == ENOENT;
}

const char *fsd_optional_config_find(const char *path)
{
	static char plain[PATH_MAX];

	if (strlen(path) >= sizeof(plain))
		return path; /* reading it fails */
	snprintf(plain, sizeof(plain), "%s", path);
	if (fsd_unescape(plain))
		snprintf(plain, sizeof(plain), "%s", path);
	if (!is_missing(path)) {
		if (strcmp(path, plain) != 0 && !is_missing(plain))
			fsd_complain("ignoring %s, because %s exists too: remove one", plain, path);
		return path;
	}
	if (!is_missing(plain))
		return plain;
	fsd_complain(
		"there is no configuration file %s: without --join, a new node starts a cluster "
		"of its own",
		plain);
	return NULL;
}
