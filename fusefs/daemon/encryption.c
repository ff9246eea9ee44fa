/* Gives raftlog the certificate directory and a function that reads the secret file.
 *
 * raftlog calls that function about every second, so an operator or Kubernetes can replace the file while the node
 * runs. A pipe or an inherited descriptor can be read only once, and its secrets stay.
 */
#include "daemon/encryption.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/log.h"
#include "base/paths.h"
#include "base/secret.h"
#include "daemon/daemon.h"

/* Threads of raftlog use it until the process ends. */
static struct source {
	/* Absolute, because the daemon changes its directory. Links stay unresolved, because an update may swap one. */
	char path[2 * PATH_MAX];
	struct rlog_secret_list fixed; /* a count of 0: read `path` */
} source;

static void log_line(void *ctx, char level, const char *line)
{
	fsd_log(level, "%s", line);
}

static int read_secrets(void *ctx, struct rlog_secret_list *out, char errmsg[RLOG_ERRMSG_SIZE])
{
	const struct source *s = ctx;
	int fd, rv;

	if (s->fixed.count) {
		*out = s->fixed;
		return 0;
	}
	fd = fsd_secret_open(s->path, O_NONBLOCK, errmsg);
	if (fd < 0)
		return fd;
	rv = fsd_secret_read(fd, s->path, out, errmsg);
	close(fd);
	return rv;
}

static int follow_file(const struct fsd *fs, const char *path, char errmsg[FSD_ERRMSG_SIZE])
{
	char cwd[PATH_MAX] = "", resolved[PATH_MAX];

	if (!fsd_path_resolve(path, resolved) && fsd_path_within(resolved, fs->mountpoint))
		return fsd_fail(errmsg, -EINVAL,
				"--secret: the mount would hide %s: move the file out of %s", path,
				fs->mountpoint);
	if (path[0] != '/' && !getcwd(cwd, sizeof(cwd)))
		return fsd_fail(errmsg, -errno, "--secret: cannot find %s: %s", path,
				strerror(errno));
	snprintf(source.path, sizeof(source.path), "%s%s%s", cwd, cwd[0] ? "/" : "", path);
	explicit_bzero(&source.fixed, sizeof(source.fixed));
	return 0;
}

static int open_source(const struct fsd *fs, const char *path, char errmsg[FSD_ERRMSG_SIZE])
{
	char reason[RLOG_ERRMSG_SIZE];
	const int fd = fsd_secret_open(path, 0, reason);
	const int rv = fd < 0 ? fd : fsd_secret_read(fd, path, &source.fixed, reason);
	struct stat st;
	const bool is_file = !rv && !fstat(fd, &st) && S_ISREG(st.st_mode);

	if (fd >= 0)
		close(fd);
	if (rv)
		return fsd_fail(errmsg, rv, "--secret: %s", reason);
	/* No error, because that is how Kubernetes mounts a Secret by default. */
	if (is_file && (st.st_mode & S_IROTH))
		fsd_log('W', "every user can read the secret file: run 'chmod 600' on it file=%s",
			path);
	return is_file && !fsd_path_names_descriptor(path) ? follow_file(fs, path, errmsg) : 0;
}

int fsd_encryption_open(struct fsd *fs, const struct fsd_options *options,
			char errmsg[FSD_ERRMSG_SIZE])
{
	const struct rlog_tls_config config = {
		.dir = options->encryption.tls,
		.read_secrets = options->encryption.secret ? read_secrets : NULL,
		.also_plain = options->encryption.tls_also_plain,
		.log = log_line,
		.ctx = &source,
	};
	char reason[RLOG_ERRMSG_SIZE];
	int rv;

	if (!options->encryption.tls && !options->encryption.secret)
		return 0;
	if (options->encryption.tls && access(options->encryption.tls, F_OK))
		return fsd_fail(errmsg, -errno, "--tls %s: %s", options->encryption.tls,
				strerror(errno));
	rv = options->encryption.secret ? open_source(fs, options->encryption.secret, errmsg) : 0;
	if (rv)
		return rv;
	rv = rlog_tls_open(&fs->daemon->tls, &config, reason);
	if (!rv)
		return 0;
	if (!options->encryption.tls)
		return fsd_fail(errmsg, rv, "--secret: %s", reason);
	return fsd_fail(errmsg, rv,
			"--tls: %s; it needs ca.crt, node.crt and node.key (or tls.crt and "
			"tls.key): see 'dqlitefs help tls'",
			reason);
}
