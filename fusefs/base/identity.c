/* The node's identity, a JSON object in DATA/.dqlitefs/node, mode 0600:
 *
 *   {"version": 1, "node": "1f00ba42", "cluster": "00c0ffee00c0ffee",
 *    "address": "127.0.0.1:4001", "state": "member", "claim": "5ca1ab1e5ca1ab1e", "lead_follows": true}
 *
 * Numbers are hexadecimal strings, since JSON's own are doubles. "listen" is there with --advertise only. "had_secret": true
 * is there after a mount with a secret, and "tiebreaker": true marks that role. The early 0.1.0 wrote no "lead_follows".
 *
 * A node chooses its number itself and saves it before it asks to join: if it dies in between, the
 * next start asks again under the same number, which is harmless. In the good case the file is
 * written two or three times in a life: with state "starting" or "joining", with the cluster it
 * joined, and with "member" once the log directory exists. Should its cluster lose its majority for good,
 * two times more: with the new cluster and the state "recovering", and with "member".
 */
#include "base/identity.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/text.h"
#include "durable.h"
#include "whole.h"

#define VERSION 1
#define FILE_MAX 4096

static const char *const state_names[] = {"starting", "joining", "member", "recovering"};

uint64_t fsd_identity_random64(void)
{
	uint64_t value = 0;

	while (!value) {
		if (getrandom(&value, sizeof(value), 0) >= 0 || errno == EINTR)
			continue;
		fprintf(stderr, "dqlitefs: getrandom() failed (%s): allow that system call\n",
			strerror(errno));
		_exit(EXIT_FAILURE);
	}
	return value;
}

uint32_t fsd_identity_random32(void)
{
	uint32_t value;

	do
		value = (uint32_t)fsd_identity_random64();
	while (!value);
	return value;
}

bool fsd_identity_is_local(const struct fsd_identity *identity)
{
	return identity->listens_on_loopback &&
	       (!identity->listen[0] || fsd_addr_is_loopback(identity->address));
}

static int parse_hex(const char *text, size_t digits, uint64_t *out)
{
	if (!text || strlen(text) != digits || strspn(text, "0123456789abcdef") != digits)
		return -EINVAL;
	*out = strtoull(text, NULL, 16);
	return 0;
}

static int parse(const char *text, size_t len, struct fsd_identity *out)
{
	json_t *root = json_loadb(text, len, 0, NULL);
	const char *node, *cluster, *address, *state, *listen = NULL, *claim = NULL;
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	uint64_t number;
	int version, follows = 0, had_secret = 0, is_tiebreaker = 0, rv = -EINVAL;

	memset(out, 0, sizeof(*out));
	if (!root ||
	    json_unpack(root, "{s:i, s:s, s:s, s:s, s:s, s?s, s?b, s?s, s?b, s?b}", "version", &version,
			"node", &node, "cluster", &cluster, "address", &address, "state", &state,
			"claim", &claim, "lead_follows", &follows, "listen", &listen, "had_secret",
			&had_secret, "tiebreaker", &is_tiebreaker))
		goto out;
	if (version != VERSION) {
		rv = -EPROTONOSUPPORT;
		goto out;
	}
	if (parse_hex(node, 8, &number) || !number || parse_hex(cluster, 16, &out->cluster) ||
	    (claim && parse_hex(claim, 16, &out->claim)) ||
	    fsd_addr_split(address, host, port) || (listen && fsd_addr_split(listen, host, port)))
		goto out;
	out->node = (uint32_t)number;
	out->lead_follows = follows;
	out->had_secret = had_secret;
	out->is_tiebreaker = is_tiebreaker;
	strcpy(out->address, address);
	if (listen)
		strcpy(out->listen, listen);
	for (size_t i = 0; i < sizeof(state_names) / sizeof(state_names[0]); i++) {
		if (!strcmp(state, state_names[i])) {
			out->state = (enum fsd_identity_state)i;
			rv = 0;
		}
	}
out:
	json_decref(root);
	return rv;
}

int fsd_identity_read(int state_fd, struct fsd_identity *out, char errmsg[FSD_ERRMSG_SIZE])
{
	char *text = NULL;
	int rv, fd = openat(state_fd, FSD_NODE_FILE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0) {
		rv = -errno;
		return fsd_fail(errmsg, rv, "cannot open %s/%s: %s", FSD_STATE_DIR, FSD_NODE_FILE,
				strerror(-rv));
	}
	rv = fsd_text_read(fd, FILE_MAX, &text);
	close(fd);
	if (rv == -EILSEQ || rv == -EFBIG)
		rv = -EINVAL;
	if (!rv)
		rv = parse(text, strlen(text), out);
	free(text);
	if (rv == -EPROTONOSUPPORT)
		return fsd_fail(errmsg, rv, "%s/%s was written by a newer dqlitefs: use that "
					    "version",
				FSD_STATE_DIR, FSD_NODE_FILE);
	if (rv)
		return fsd_fail(
			errmsg, rv,
			"%s/%s is damaged (%s): restore it from a backup, or keep this data "
			"directory and join again with --join and a new one",
			FSD_STATE_DIR, FSD_NODE_FILE, strerror(-rv));
	return 0;
}

static int replace(int state_fd, const char *text)
{
	static const char draft[] = FSD_NODE_FILE ".new";
	const int fd = rlog_draft_open(state_fd, draft);

	if (fd < 0)
		return fd;
	return rlog_draft_finish(state_fd, draft, FSD_NODE_FILE, fd,
				 fchmod(fd, 0600) ? -errno : rlog_write_all(fd, text, strlen(text), 0));
}

int fsd_identity_write(int state_fd, const struct fsd_identity *identity,
		       char errmsg[FSD_ERRMSG_SIZE])
{
	char text[FILE_MAX];
	int rv;

	/* An address that parsed has no character that JSON would want escaped. */
	snprintf(text, sizeof(text),
		 "{\"version\": %d, \"node\": \"%08" PRIx32 "\", \"cluster\": \"%016" PRIx64
		 "\",\n \"address\": \"%s\", \"state\": \"%s\", \"claim\": \"%016" PRIx64
		 "\", \"lead_follows\": %s%s%s%s%s%s}\n",
		 VERSION, identity->node, identity->cluster, identity->address,
		 state_names[identity->state], identity->claim,
		 identity->lead_follows ? "true" : "false",
		 identity->had_secret ? ", \"had_secret\": true" : "",
		 identity->is_tiebreaker ? ", \"tiebreaker\": true" : "",
		 identity->listen[0] ? ", \"listen\": \"" : "", identity->listen,
		 identity->listen[0] ? "\"" : "");
	errno = 0;
	rv = replace(state_fd, text);
	if (rv)
		return fsd_fail(errmsg, rv, "cannot write %s/%s: %s", FSD_STATE_DIR, FSD_NODE_FILE,
				strerror(-rv));
	return 0;
}

int fsd_identity_lock(int state_fd, bool create, pid_t *owner)
{
	char text[32] = "";
	int rv, fd = openat(state_fd, FSD_LOCK_FILE,
			    O_RDWR | O_CLOEXEC | O_NOFOLLOW | (create ? O_CREAT : 0), 0600);

	*owner = 0;
	if (fd < 0)
		return -errno;
	if (flock(fd, LOCK_EX | LOCK_NB)) {
		rv = -errno;
		if (rv == -EWOULDBLOCK && read(fd, text, sizeof(text) - 1) > 0)
			*owner = atoi(text);
		close(fd);
		return rv;
	}
	return fd;
}

int fsd_identity_sign_lock(int lock_fd)
{
	char text[32];

	snprintf(text, sizeof(text), "%d\n", getpid());
	if (ftruncate(lock_fd, 0) || pwrite(lock_fd, text, strlen(text), 0) < 0)
		return -errno;
	return 0;
}
