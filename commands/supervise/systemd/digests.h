/* The keyed digests of one configuration file: configuration.h says which there are. [main thread] */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_DIGESTS_H
#define COMMANDS_SUPERVISE_SYSTEMD_DIGESTS_H

#include <jansson.h>
#include <sys/types.h>

struct fsd_digester {
	char *secrets; /* the text of their file */
	const char *key;
	const char **own_names; /* this machine's host names and addresses, the longest first */
};

/* Reads the secret that setup has made for the mount point. The `floating` addresses, as in its record, are not this machine's.
 * False: there is no such secret, or OpenSSL refuses it; then there is nothing to close. */
bool fsd_digester_open(struct fsd_digester *d, const char *mountpoint, const char *floating);
void fsd_digester_close(struct fsd_digester *d);

/* A new list like a digester's `own_names`. `floating` may be NULL. */
const char **fsd_digests_own_names(const char *floating);

/* Cuts each of the `names` out of `text` where it is a whole word. */
void fsd_digests_cut_names(char *text, const char *const *names);

/* Reads the first MiB of a regular file with a resolved path into a new `*text`, which ends with a zero. Returns the length without
 * that, or -errno. */
ssize_t fsd_digests_read_file(const char *path, char **text);

/* A new string of one or two digests, each of FSD_USES_DIGEST_LEN characters. `text` has a zero after its `len` bytes. */
json_t *fsd_digests_of(const struct fsd_digester *d, const char *path, const char *text,
		       size_t len);

#endif
