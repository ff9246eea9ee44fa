/* dqlitefs secret FILE [--add|--retire]: creates the file of `--secret`, or takes it through a rotation.
 *
 * A running node reads the file at any moment, so a change replaces it atomically.
 */
#include <fcntl.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/secret.h"
#include "cli/command.h"
#include "client/cli.h"
#include "durable.h"
#include "scope.h"

#define RANDOM_BYTES 32

/* Appends a new secret to a list that has room. Returns false after an error message. */
static bool generate(struct rlog_secret_list *list)
{
	unsigned char bytes[RANDOM_BYTES];

	if (RAND_priv_bytes(bytes, sizeof(bytes)) != 1) {
		fsd_complain("OpenSSL has no random numbers: check its configuration");
		return false;
	}
	for (size_t i = 0; i < sizeof(bytes); i++)
		snprintf(list->texts[list->count] + 2 * i, 3, "%02x", bytes[i]);
	list->count++;
	explicit_bzero(bytes, sizeof(bytes));
	return true;
}

/* Writes the secrets from `first` on, one to a line. Returns 0 or -errno. */
static int write_secrets(int fd, const struct rlog_secret_list *list, unsigned first)
{
	for (unsigned i = first; i < list->count; i++)
		if (dprintf(fd, "%s\n", list->texts[i]) < 0)
			return -errno;
	return 0;
}

static int create_file(const char *path, const struct rlog_secret_list *list)
{
	const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	int rv;

	if (fd < 0)
		return -errno;
	rv = rlog_sync_and_close(fd, write_secrets(fd, list, 0));
	if (!rv)
		rv = rlog_sync_parent(AT_FDCWD, path);
	if (rv)
		unlink(path);
	return rv;
}

static int create(const char *path, struct rlog_secret_list *list)
{
	const bool prints = !strcmp(path, "-");
	char shown[FSD_SHOWN_SIZE];
	int rv;

	if (!generate(list))
		return FSD_EXIT_FAILED;
	rv = prints ? write_secrets(STDOUT_FILENO, list, 0) : create_file(path, list);
	if (rv == -EEXIST)
		fsd_complain("%s exists, and a cluster may depend on it: give another name, or "
			     "start a rotation with --add",
			     path);
	else if (rv)
		fsd_complain("cannot write %s: %s%s", path, strerror(-rv),
			     rv == -ENOENT ? "; create its directory first" : "");
	else if (!prints)
		printf("created %s: copy it to every node, and mount each with --secret\n",
		       fsd_shown(path, shown));
	return rv ? FSD_EXIT_FAILED : 0;
}

/* Replaces the file that `path` leads to by the secrets from `first` on, with the owner and mode in `st`. */
static int replace_file(const char *path, const struct stat *st,
			const struct rlog_secret_list *list, unsigned first)
{
	char target[PATH_MAX], aside[PATH_MAX + 8];
	int fd, rv;

	if (!realpath(path, target))
		return -errno;
	snprintf(aside, sizeof(aside), "%s.XXXXXX", target);
	fd = mkostemp(aside, O_CLOEXEC);
	if (fd < 0)
		return -errno;
	rv = write_secrets(fd, list, first);
	if (!rv && (fchown(fd, st->st_uid, st->st_gid) || fchmod(fd, st->st_mode & 0777)))
		rv = -errno;
	return rlog_draft_finish(AT_FDCWD, aside, target, fd, rv);
}

/* Reads the secrets of a regular file, and its status into `st`. Returns false after an error message. */
static bool read_file(const char *path, struct rlog_secret_list *list, struct stat *st)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	AUTO_CLOSE const int fd = fsd_secret_open(path, O_NONBLOCK, errmsg);

	if (fd >= 0 && (fstat(fd, st) || !S_ISREG(st->st_mode)))
		fsd_complain(
			"%s is not a regular file: give the file of --secret, or for a generated "
			"secret DATA/.dqlitefs/secret",
			path);
	else if (fd < 0 || fsd_secret_read(fd, path, list, errmsg))
		fsd_complain("%s", errmsg);
	else
		return true;
	return false;
}

static int rotate(const char *path, bool adds, struct rlog_secret_list *list)
{
	char shown[FSD_SHOWN_SIZE];
	struct stat st;
	int rv;

	if (!read_file(path, list, &st))
		return FSD_EXIT_FAILED;
	if (adds && list->count == RLOG_SECRETS_MAX) {
		fsd_complain("%s already holds %d secrets: finish the rotation with --retire first",
			     path, RLOG_SECRETS_MAX);
		return FSD_EXIT_FAILED;
	}
	if (!adds && list->count == 1) {
		printf("%s holds only one secret, which stays\n", fsd_shown(path, shown));
		return 0;
	}
	if (adds && !generate(list))
		return FSD_EXIT_FAILED;
	rv = replace_file(path, &st, list, adds ? 0 : list->count - 1);
	if (rv)
		fsd_complain("cannot replace %s: %s", path, strerror(-rv));
	else if (adds)
		printf("added a secret to %s: copy the file to every node, check that "
		       "'dqlitefs status' shows the same fingerprints there, and only then run "
		       "--retire\n",
		       fsd_shown(path, shown));
	else
		printf("kept only the newest secret in %s: copy the file to every node\n",
		       fsd_shown(path, shown));
	return rv ? FSD_EXIT_FAILED : 0;
}

int fsd_cmd_secret(int argc, char **argv)
{
	struct rlog_secret_list list = {0};
	bool adds = false, retires = false;
	const char *path;
	int c, code;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		adds = adds || c == FSD_OPT_ADD;
		retires = retires || c == FSD_OPT_RETIRE;
	}
	if (adds && retires) {
		fsd_complain("--add and --retire are two rounds: copy the file to every node "
			     "between them");
		return FSD_EXIT_USAGE;
	}
	path = fsd_only_argument(argc, argv, "FILE");
	if (!path)
		return FSD_EXIT_USAGE;
	code = adds || retires ? rotate(path, adds, &list) : create(path, &list);
	explicit_bzero(&list, sizeof(list));
	return code;
}
