/* Gives raftlog the certificate directory and a function that reads the secret file.
 *
 * raftlog calls that function about every second, so an operator or Kubernetes can replace the file while the node
 * runs. A pipe or an inherited descriptor can be read only once, and its secrets stay.
 */
#include "daemon/encryption.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/log.h"
#include "base/paths.h"
#include "base/secret.h"
#include "daemon/daemon.h"
#include "daemon/plain.h"
#include "durable.h"

#define RANDOM_BYTES 32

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
		fsd_secret_unwrap(out, fsd_plain_may_meet_previous());
		return 0;
	}
	fd = fsd_secret_open(s->path, O_NONBLOCK, errmsg);
	if (fd < 0)
		return fd;
	rv = fsd_secret_read(fd, s->path, out, errmsg);
	close(fd);
	if (!rv)
		fsd_secret_unwrap(out, fsd_plain_may_meet_previous());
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

const char *fsd_encryption_secret(const struct fsd_options *options, const char *data,
				  char buffer[FSD_SECRET_PATH_SIZE])
{
	if (options->encryption.secret || options->encryption.insecure)
		return options->encryption.secret;
	(void)snprintf(buffer, FSD_SECRET_PATH_SIZE, "%s/" FSD_STATE_DIR "/" FSD_SECRET_FILE, data);
	/* A file that cannot be reached must not start the node without its secret. */
	return !access(buffer, F_OK) || errno != ENOENT ? buffer : NULL;
}

int fsd_encryption_open(struct fsd *fs, const struct fsd_options *options, const char *data,
			char errmsg[FSD_ERRMSG_SIZE])
{
	char path[FSD_SECRET_PATH_SIZE];
	const char *secret = fsd_encryption_secret(options, data, path);
	const struct rlog_tls_config config = {
		.dir = options->encryption.tls,
		.read_secrets = secret ? read_secrets : NULL,
		.also_plain = fsd_plain_open(fs, options, secret),
		.log = log_line,
		.ctx = &source,
	};
	char reason[RLOG_ERRMSG_SIZE];
	int rv;

	if (!options->encryption.tls && !secret)
		return 0;
	if (options->encryption.tls && access(options->encryption.tls, F_OK))
		return fsd_fail(errmsg, -errno, "--tls %s: %s", options->encryption.tls,
				strerror(errno));
	rv = secret ? open_source(fs, secret, errmsg) : 0;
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

int fsd_encryption_keep(struct fsd *fs, const struct fsd_options *options, const char *data,
			struct iovec text, char errmsg[FSD_ERRMSG_SIZE])
{
	const int rv = rlog_replace_file(fs->daemon->state_fd, FSD_SECRET_FILE ".new",
					 FSD_SECRET_FILE, text.iov_base, text.iov_len);

	if (rv)
		return fsd_fail(errmsg, rv,
				"cannot write %s/" FSD_STATE_DIR "/" FSD_SECRET_FILE ": %s", data,
				strerror(-rv));
	rlog_tls_free(fs->daemon->tls);
	fs->daemon->tls = NULL;
	return fsd_encryption_open(fs, options, data, errmsg);
}

int fsd_encryption_generate(struct fsd *fs, const struct fsd_options *options, const char *data,
			    char errmsg[FSD_ERRMSG_SIZE])
{
	unsigned char bytes[RANDOM_BYTES];
	char text[2 * RANDOM_BYTES + 1];
	int rv;

	if (RAND_priv_bytes(bytes, sizeof(bytes)) != 1)
		return fsd_fail(
			errmsg, -EIO,
			"OpenSSL has no random numbers for a secret: check its configuration");
	for (size_t i = 0; i < sizeof(bytes); i++)
		(void)snprintf(text + 2 * i, 3, "%02x", bytes[i]);
	text[sizeof(text) - 1] = '\n';
	rv = fsd_encryption_keep(fs, options, data, (struct iovec){text, sizeof(text)}, errmsg);
	explicit_bzero(bytes, sizeof(bytes));
	explicit_bzero(text, sizeof(text));
	return rv;
}

int fsd_encryption_of_token(const struct rlog_token *token, struct rlog_tls **out,
			    char errmsg[FSD_ERRMSG_SIZE])
{
	return rlog_tls_open(out, &(struct rlog_tls_config){.token = token, .log = log_line},
			     errmsg);
}
