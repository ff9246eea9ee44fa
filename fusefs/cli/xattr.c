#include "cli/xattr.h"

#include <errno.h>
#include <linux/limits.h>
#include <stdbool.h>
#include <string.h>
#include <sys/xattr.h>
#include "cli/cli.h"
#include "cli/client.h"

int fsd_xattr_each(const char *path,
		   int (*each)(void *arg, const char *name, const void *value, size_t size),
		   void *arg)
{
	static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
	ssize_t len = llistxattr(path, names, sizeof(names)), size;
	int rv = 0;

	if (len < 0)
		return errno == EOPNOTSUPP ? 0 : -errno;
	for (const char *name = names; name < names + len && !rv; name += strlen(name) + 1) {
		if (strncmp(name, "user.", 5))
			continue;
		size = lgetxattr(path, name, value, sizeof(value));
		if (size >= 0)
			rv = each(arg, name, value, (size_t)size);
		else if (errno != ENODATA) /* else it has gone meanwhile */
			rv = -errno;
	}
	return rv;
}

static int set(void *to, const char *name, const void *value, size_t size)
{
	return lsetxattr(to, name, value, size, 0) ? -errno : 0;
}

int fsd_xattr_copy(const char *from, const char *to)
{
	return fsd_xattr_each(from, set, (void *)to);
}

void fsd_xattr_hidden(const char *data)
{
	json_t *status = fsd_client_call(data, fsd_client_brief_status());

	if (json_is_true(json_object_get(status, "hidden_xattrs")))
		fsd_complain("extended attributes are left out: this node is mounted without "
			     "--xattrs; run the command on a node that has that option");
	json_decref(status);
}

void fsd_xattr_lost(const char *path, int error)
{
	static bool told;

	if (error != -EOPNOTSUPP)
		fsd_complain("%s has lost its extended attributes: %s", path, strerror(-error));
	else if (!told)
		fsd_complain(
			"extended attributes are lost, such as those of %s: mount with --xattrs to "
			"keep them",
			path);
	told = told || error == -EOPNOTSUPP;
}
