/* See selinux.h. */
#include "base/selinux.h"

#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include "scope.h"

#define SELINUXFS "/sys/fs/selinux"
#define ATTRIBUTE "security.selinux"

enum fsd_selinux_mode fsd_selinux_mode(void)
{
	AUTO_CLOSE const int fd = open(SELINUXFS "/enforce", O_RDONLY | O_CLOEXEC);
	struct statvfs about;
	char digit;

	if (fd < 0 || fstatvfs(fd, &about) || about.f_flag & ST_RDONLY || read(fd, &digit, 1) != 1)
		return FSD_SELINUX_OFF;
	return digit == '1' ? FSD_SELINUX_ENFORCING : FSD_SELINUX_PERMISSIVE;
}

bool fsd_selinux_has_policy(void)
{
	AUTO_CLOSE const int fd = open("/proc/self/attr/current", O_RDONLY | O_CLOEXEC);
	char own[FSD_SELINUX_LABEL_SIZE] = ""; /* "kernel" without a policy */

	return fsd_selinux_mode() != FSD_SELINUX_OFF ||
	       (fd >= 0 && read(fd, own, sizeof(own) - 1) > 0 && strchr(own, ':'));
}

bool fsd_selinux_label_of(const char *path, char out[FSD_SELINUX_LABEL_SIZE])
{
	const ssize_t len = lgetxattr(path, ATTRIBUTE, out, FSD_SELINUX_LABEL_SIZE - 1);

	out[len > 0 ? len : 0] = '\0';
	return out[0];
}

bool fsd_selinux_knows(const char *label)
{
	AUTO_CLOSE const int fd = open(SELINUXFS "/context", O_RDWR | O_CLOEXEC);

	return fd >= 0 && write(fd, label, strlen(label) + 1) > 0;
}

void fsd_selinux_copy_label(const char *model, int fd)
{
	char label[FSD_SELINUX_LABEL_SIZE];

	if (fsd_selinux_mode() != FSD_SELINUX_OFF && fsd_selinux_label_of(model, label) &&
	    !strstr(label, ":fusefs_t"))
		fsetxattr(fd, ATTRIBUTE, label, strlen(label) + 1, 0);
}
