/* See joining.h. */
#include "daemon/joining.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/split.h"
#include "base/text.h"
#include "daemon/daemon.h"
#include "daemon/encryption.h"
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "daemon/tokens.h"
#include "scope.h"
#include "tls.h"

#define JOIN_TIMEOUT_MS 15000
#define CONFIRM_TIMEOUT_MS 1000

static bool has_token(const struct fsd_start *st)
{
	return st->options->member.token.ticket.expires;
}

static struct rlog_joiner joiner_of(const struct fsd_start *st)
{
	const struct fsd_identity *identity = &st->fs->daemon->identity;

	return (struct rlog_joiner){.id = identity->node,
				    .address = identity->address,
				    .cluster_id = identity->cluster,
				    .tls = st->token_tls ? st->token_tls : st->fs->daemon->tls,
				    .claim = identity->claim};
}

bool fsd_joining_lacks_credential(const struct fsd_start *st)
{
	return !st->fs->daemon->tls && !st->options->encryption.insecure;
}

/* ---- a new node ---- */

const char *fsd_joining_default_address(const struct fsd_options *options,
					char buffer[FSD_ADDRESS_SIZE])
{
	const char *first = options->member.join[0];
	char host[FSD_ADDRESS_SIZE];

	/* With the member's port, one firewall rule serves all machines of a cluster. */
	for (const char *const *peer = options->member.join; *peer; peer++) {
		if (!fsd_addr_seen_from(*peer, host))
			continue;
		(void)snprintf(buffer, FSD_ADDRESS_SIZE,
			       strchr(host, ':') ? "[%.64s]%.6s" : "%.64s%.6s", host,
			       strrchr(*peer, ':'));
		return buffer;
	}
	if (!first || !fsd_addr_is_own(first) || fsd_addr_is_loopback(first))
		return "127.0.0.1:0";
	/* The member runs on this machine, and other machines reach both at its host. */
	(void)snprintf(buffer, FSD_ADDRESS_SIZE, "%.*s:0", (int)(strrchr(first, ':') - first),
		       first);
	return buffer;
}

int fsd_joining_refuse(struct fsd_start *st, const char *peer)
{
	AUTO_FREE char *mount = fsd_mount_command(st->mountpoint, st->data);
	char host[FSD_ADDRESS_SIZE] = "", port[FSD_ADDRESS_SIZE];

	(void)fsd_addr_split(peer, host, port); /* the options have been checked */
	return fsd_fail(
		st->errmsg, -ENOKEY,
		"a new node needs a token to join %s; with the member's mount point and your "
		"other options, run: ssh %s dqlitefs member token %s | %s --token - (or give "
		"--secret, --tls or --insecure, if the members have that)",
		peer, FSD_SHELL_WORD(host), FSD_SHELL_WORD(st->mountpoint), mount);
}

/* A node that is asked to join a cluster that does not exist says no. */
static int try_peer(struct fsd_start *st, const char *peer)
{
	struct rlog_joiner nobody = joiner_of(st);
	int rv;

	nobody.id = fsd_identity_random32();
	nobody.cluster_id = fsd_identity_random64();
	nobody.address = "check:0";
	rv = rlog_join(peer, &nobody, JOIN_TIMEOUT_MS, st->errmsg);
	rlog_buf_unref(nobody.secrets);
	if (rv == -EXDEV)
		return 0;
	return rv ? rv : -EPROTO;
}

int fsd_joining_check(struct fsd_start *st, const char *peer)
{
	const struct fsd_encryption_options *given = &st->options->encryption;
	struct rlog_token token = st->options->member.token;
	int rv = 0;

	/* A secret in the data directory may be left from an interrupted start in another cluster. */
	if (!fsd_joining_lacks_credential(st)) {
		rv = try_peer(st, peer);
		if (rv != -ECONNRESET || given->secret || given->tls || given->insecure)
			return rv;
	}
	rv = has_token(st) ? 0 : fsd_tokens_ask(peer, JOIN_TIMEOUT_MS, &token, st->errmsg);
	if (rv == -ENOENT)
		return fsd_joining_refuse(st, peer);
	if (!rv)
		rv = fsd_encryption_of_token(&token, &st->token_tls, st->errmsg);
	return rv ? rv : try_peer(st, peer);
}

int fsd_joining_join(struct fsd_start *st)
{
	struct rlog_joiner self = joiner_of(st);
	int rv = rlog_join(st->peer, &self, JOIN_TIMEOUT_MS, st->errmsg);

	st->fs->daemon->identity.cluster = self.cluster_id;
	if (!rv && self.secrets)
		rv = fsd_encryption_keep(st->fs, st->options, st->data,
					 (struct iovec){self.secrets->data, self.secrets->len},
					 st->errmsg);
	rlog_buf_unref(self.secrets);
	rlog_tls_free(st->token_tls);
	st->token_tls = NULL;
	return rv;
}

/* ---- a member ---- */

static int find_peers_in_snapshot(void *found, const struct rlog_dump_node *node)
{
	*(bool *)found |= node->snapshot_payload && node->snapshot_member_count > 1;
	return 0;
}

static int find_peers_in_entry(void *found, const struct rlog_dump_entry *entry)
{
	*(bool *)found |= entry->type == RLOG_DUMP_MEMBERS && entry->member_count > 1;
	return 0;
}

/* A node that has joined has a claim, unless an earlier release has set it up. `setup` writes --join only after a join. */
static bool has_had_peers(const struct fsd_start *st)
{
	static const struct rlog_dump_ops ops = {.node = find_peers_in_snapshot,
						 .entry = find_peers_in_entry};
	bool found = st->fs->daemon->identity.claim || st->options->is_of_setup ||
		     !faccessat(st->fs->daemon->state_fd, FSD_RECOVERED_FILE, F_OK, 0);
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_dump_end end;

	if (!found)
		rlog_dump(st->raft, &ops, &found, &end, errmsg); /* opening it reports any damage */
	return found;
}

/* No node of --join answers. The others may just be down, unless this node has always been alone. */
static int confirm_alone(struct fsd_start *st)
{
	if (!st->peers[0] || st->is_listed)
		return 0;
	if (!has_had_peers(st))
		return fsd_fail(
			st->errmsg, -EHOSTUNREACH,
			"no node answers at --join %s, and %s holds a cluster of its own: to "
			"keep that, leave out --join and --token; to join another, give "
			"another --data DIR, or move this one aside",
			st->peers[0], st->data);
	if (!st->peer)
		fsd_log('I',
			"no node of --join answers, and this node stays in its cluster address=%s",
			st->peers[0]);
	return 0;
}

/* A configuration file or a list of nodes outlasts a recovery, and another cluster at one of its addresses must not keep a
 * node from starting. A token's list does not count, because nobody has typed it. */
static bool may_be_outdated(const struct fsd_start *st)
{
	return st->options->config || (st->options->member.join[1] && !has_token(st));
}

int fsd_joining_confirm(struct fsd_start *st)
{
	const struct fsd_encryption_options *given = &st->options->encryption;
	struct rlog_joiner self = joiner_of(st);
	int rv;

	if (!st->peer)
		return confirm_alone(st);
	rv = rlog_join(st->peer, &self, CONFIRM_TIMEOUT_MS, st->errmsg);
	if (rv != -EXDEV && rv != -ECONNRESET)
		return rv ? confirm_alone(st) : 0;
	/* Options may differ while the operator changes them node by node. The status shows such a refusal. */
	if (rv == -ECONNRESET && (given->secret || given->tls || given->insecure) &&
	    !has_token(st) && has_had_peers(st))
		return 0;
	if (may_be_outdated(st) && has_had_peers(st)) {
		fsd_notice(
			st->options, 'W',
			"--join %s belongs to another cluster%s, and this node stays in its own: "
			"see 'dqlitefs status'",
			st->peer, rv == -EXDEV ? "" : " or has another secret");
		return 0;
	}
	return fsd_fail(
		st->errmsg, -EXDEV,
		"the data directory %s belongs to one cluster, %s to another%s: leave out "
		"--join and --token, or give another --data DIR; if that cluster was "
		"recovered without this node, move the data directory aside and join again; "
		"do the same if you first mounted this node without --join by mistake",
		st->data, st->peer, rv == -EXDEV ? "" : ", or their secrets differ");
}
