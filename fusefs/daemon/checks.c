#include "daemon/checks.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/carry.h"
#include "base/json.h"
#include "base/log.h"
#include "base/paths.h"
#include "base/space.h"
#include "base/split.h"
#include "base/systemd.h"
#include "base/text.h"
#include "base/values.h"
#include "daemon/bare.h"
#include "daemon/daemon.h"
#include "daemon/data_disk.h"
#include "daemon/encryption.h"
#include "daemon/joining.h"
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "daemon/plain.h"
#include "daemon/probe.h"
#include "daemon/tokens.h"
#include "migrate/migration.h"
#include "mount/connection.h"
#include "mount/guard.h"
#include "mount/mountinfo.h"
#include "mount/place.h"
#include "mount/session.h"
#include "mount/users.h"
#include "ops/ops.h"
#include "ops/strict.h"
#include "scope.h"
#include "tls.h"

#define LOCK_PATIENCE_MS 10000
#define PORT_PATIENCE_MS 5000
#define PROBE_TIMEOUT_MS 3000
#define GATHER_TIMEOUT_MS 60000
#define SILENT_MS 500 /* who has not answered then does not */

static bool is_tiebreaker(const struct fsd_start *st)
{
	return st->options->member.role == FSD_ROLE_TIEBREAKER;
}

/* A tiebreaker with --data is known by that directory too, as in a container whose root is read-only. */
static bool needs_mountpoint(const struct fsd_start *st)
{
	return !is_tiebreaker(st) || !st->options->data;
}

static int refuse_mountpoint(struct fsd_start *st, int rv)
{
	const char *given = st->options->mountpoint;

	if (rv == -ENOENT)
		return fsd_fail(st->errmsg, rv,
				"the mount point %s does not exist: make it with mkdir", given);
	return fsd_fail(st->errmsg, rv, "cannot use the mount point %s: %s", given, strerror(-rv));
}

static int check_mountpoint(struct fsd_start *st)
{
	const char *given = st->options->mountpoint;
	struct fsd_mountinfo mount;
	struct statx stat_buf;
	const int rv = fsd_path_resolve(given, st->mountpoint);

	if (rv)
		return refuse_mountpoint(st, rv);
	fsd_guard_stand_in(st->mountpoint);
	/* The daemon is asked, if there is one, and not what the kernel remembers. */
	if (statx(AT_FDCWD, st->mountpoint, AT_STATX_FORCE_SYNC, STATX_TYPE, &stat_buf)) {
		const int error = errno;

		if (error == ENOENT && !needs_mountpoint(st))
			return 0;
		if (!fsd_path_error_is_dead(error) || fsd_mountinfo_at(st->mountpoint, &mount))
			return refuse_mountpoint(st, -error);
		if (strcmp(mount.fstype, FSD_FSTYPE) || is_tiebreaker(st))
			return fsd_fail(st->errmsg, -ENOTCONN,
					"a dead mount of type %s is at %s: remove it with umount",
					mount.fstype, given);
		/* Left by a daemon of ours that was killed: fsd_place_mount() takes its place. */
		fsd_place_replaces_dead(st->fs->place);
		return 0;
	}
	if (!S_ISDIR(stat_buf.stx_mode))
		return fsd_fail(st->errmsg, -ENOTDIR,
				"the mount point %s is not a directory: give one", given);
	if (!fsd_mountinfo_at(st->mountpoint, &mount) && !strcmp(mount.fstype, FSD_FSTYPE))
		return fsd_fail(
			st->errmsg, -EBUSY,
			"%s is mounted already (data directory %s): 'dqlitefs umount' it first",
			given, mount.source);
	return 0;
}

/* Where a disk is not mounted, or a name is mistyped, no new node shall begin. */
static int check_parent(struct fsd_start *st)
{
	char parent[PATH_MAX];
	char *slash;

	strcpy(parent, st->data);
	slash = strrchr(parent, '/');
	slash[slash == parent] = '\0';
	if (access(parent, F_OK))
		return fsd_fail(
			st->errmsg, -errno,
			"cannot make the data directory %s: %s: %s (make it with mkdir -p, or "
			"mount the disk that holds it)",
			st->data, parent, strerror(errno));
	return 0;
}

/* Options without --data meant the default directory before the mount point had another. */
static int check_one_candidate(struct fsd_start *st, const char *fallback)
{
	char resolved[PATH_MAX];

	if (st->options->is_repeated || !fsd_data_disk_has_node(fallback) ||
	    fsd_path_resolve(fallback, resolved) || !strcmp(resolved, st->note.data))
		return 0;
	return fsd_fail(st->errmsg, -EINVAL,
			"%s was last mounted with the data directory %s, and the default one, %s, "
			"holds a node too: name the right one with --data DIR",
			st->mountpoint, st->note.data, fallback);
}

static int check_paths(struct fsd_start *st)
{
	char fallback[PATH_MAX], link[PATH_MAX];
	const char *data = st->options->data;
	int rv;

	/* Other commands accept that name. Here it would start a second cluster. */
	if (fsd_data_disk_has_tiebreaker(st->mountpoint))
		return fsd_fail(st->errmsg, -EINVAL,
				"%s is the data directory of a tiebreaker: give its mount point, and "
				"name this directory with --data",
				st->mountpoint);
	fsd_data_disk_recall(st->mountpoint, &st->note);
	fsd_data_disk_default(st->mountpoint, fallback);
	if (!data && st->note.data[0] && (rv = check_one_candidate(st, fallback)))
		return rv;
	if (!data)
		data = st->note.data[0] ? st->note.data : fallback;
	if (fsd_path_strange_link(data, link))
		return fsd_fail(
			st->errmsg, -ELOOP,
			"the path to the data directory %s passes through %s, a link that root "
			"does not own: its owner could redirect the daemon; name the directory "
			"itself",
			data, link);
	rv = fsd_path_resolve(data, st->data);
	if (rv)
		return fsd_fail(st->errmsg, rv, "cannot use the data directory %s: %s", data,
				strerror(-rv));
	if (!strcmp(st->data, st->mountpoint))
		return fsd_fail(
			st->errmsg, -EINVAL,
			"the data directory is the mount point %s: give another with --data DIR",
			st->data);
	if (fsd_path_within(st->mountpoint, st->data))
		return fsd_fail(
			st->errmsg, -EINVAL,
			"the mount point %s lies inside the data directory %s: give another "
			"mount point",
			st->mountpoint, st->data);
	if (fsd_path_within(st->data, st->mountpoint))
		return fsd_fail(
			st->errmsg, -EINVAL,
			"the data directory %s lies inside the mount point %s: give another "
			"with --data DIR",
			st->data, st->mountpoint);
	if (!fsd_data_disk_has_node(st->data) && fsd_data_disk_has_node(st->mountpoint))
		return fsd_fail(
			st->errmsg, -EINVAL,
			"%s is the data directory of a node: give its mount point, and name "
			"this directory with --data",
			st->mountpoint);
	snprintf(st->raft, sizeof(st->raft), "%s/%s/%s", st->data, FSD_STATE_DIR, FSD_LOG_DIR);
	return st->options->data ? check_parent(st) : 0;
}

/* A daemon that was just unmounted, or killed, holds its lock until it has ended: wait for it, not
 * for one whose mount is there and alive. */
static int check_lock(struct fsd_start *st)
{
	struct fsd_mountinfo mount;
	pid_t owner;

	for (int waited_ms = 0;; waited_ms += 100) {
		st->fs->daemon->lock_fd =
			fsd_identity_lock(st->fs->daemon->state_fd, false, &owner);
		if (st->fs->daemon->lock_fd >= 0 || st->fs->daemon->lock_fd == -ENOENT)
			return 0;
		if (st->fs->daemon->lock_fd != -EWOULDBLOCK)
			return fsd_fail(st->errmsg, st->fs->daemon->lock_fd,
					"cannot lock the data directory %s: %s", st->data,
					strerror(-st->fs->daemon->lock_fd));
		if (!fsd_mountinfo_of_data(st->data, &mount) &&
		    !(fsd_place_is_dead(st->fs->place) &&
		      !strcmp(mount.mountpoint, st->mountpoint)))
			return fsd_fail(
				st->errmsg, -EBUSY,
				"the data directory %s is in use by the daemon of %s, pid %d: "
				"'dqlitefs umount' it first; a second node needs its own --data DIR",
				st->data, mount.mountpoint, owner);
		if (waited_ms >= LOCK_PATIENCE_MS && fsd_data_disk_has_tiebreaker(st->data))
			return fsd_fail(st->errmsg, -EBUSY,
					"the data directory %s is in use by a tiebreaker, pid %d: "
					"'dqlitefs umount' it first",
					st->data, owner);
		if (waited_ms >= LOCK_PATIENCE_MS) {
			char why[FSD_USERS_SIZE];

			fsd_users_explain_daemon(owner, why, sizeof(why));
			return fsd_fail(st->errmsg, -EBUSY, "the data directory %s is in use: %s",
					st->data, why);
		}
		usleep(100000);
	}
}

/* Another node's data directory must stay its own. */
static int check_nesting(struct fsd_start *st)
{
	char parent[PATH_MAX], node[PATH_MAX + 32];
	char *slash;

	strcpy(parent, st->data);
	while ((slash = strrchr(parent, '/')) && slash != parent) {
		*slash = '\0';
		snprintf(node, sizeof(node), "%s/%s/%s", parent, FSD_STATE_DIR, FSD_NODE_FILE);
		if (!access(node, F_OK))
			return fsd_fail(
				st->errmsg, -EINVAL,
				"the data directory %s lies inside that of another node (%s): "
				"give another with --data DIR",
				st->data, parent);
	}
	return 0;
}

/* Only a new file system's lost+found may lie in a directory that is to become ours. */
static int check_foreign(struct fsd_start *st)
{
	DIR *dir = opendir(st->data);
	struct dirent *entry;
	int rv = 0;

	if (!dir)
		return fsd_fail(st->errmsg, -errno, "cannot read the data directory %s: %s",
				st->data, strerror(errno));
	while (!rv && (entry = readdir(dir))) {
		const char *name = entry->d_name;

		if (strcmp(name, ".") && strcmp(name, "..") && strcmp(name, FSD_STATE_DIR) &&
		    strcmp(name, "lost+found"))
			rv = fsd_fail(
				st->errmsg, -ENOTEMPTY,
				"the data directory %s holds other files (%s) and no node: give an "
				"empty or a new one with --data DIR",
				st->data, name);
	}
	closedir(dir);
	return rv;
}

static int check_data(struct fsd_start *st)
{
	struct fsd *fs = st->fs;
	struct stat stat_buf;
	int rv;

	fs->data_fd = fsd_path_open(st->data, O_RDONLY | O_DIRECTORY);
	if (fs->data_fd < 0 && errno == ENOENT)
		return 0;
	if (fs->data_fd < 0)
		return fsd_fail(
			st->errmsg, -errno,
			"cannot use the data directory %s (%s): give another with --data DIR",
			st->data, strerror(errno));
	fs->daemon->state_fd =
		openat(fs->data_fd, FSD_STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (fs->daemon->state_fd >= 0) {
		rv = check_lock(st);
		if (!rv)
			rv = fsd_bare_discard_unfinished(st);
		if (rv)
			return rv;
		rv = fsd_identity_read(fs->daemon->state_fd, &fs->daemon->identity, st->errmsg);
		if (rv && rv != -ENOENT)
			return rv;
		st->has_identity = !rv;
		st->has_raft = !stat(st->raft, &stat_buf);
	}
	return st->has_identity ? 0 : check_foreign(st);
}

static void read_rejoin(struct fsd_start *st)
{
	const int fd = openat(st->fs->daemon->state_fd, FSD_REJOIN_FILE, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return;
	if (read(fd, st->rejoin, sizeof(st->rejoin) - 1) < 0)
		st->rejoin[0] = '\0';
	close(fd);
}

/* It may read the whole Raft log. */
static int check_migration(void *start)
{
	struct fsd_start *st = start;

	return fsd_migration_check_start(st->data, &st->fs->daemon->identity, st->errmsg);
}

static int check_identity(struct fsd_start *st)
{
	const struct fsd_options *options = st->options;
	struct fsd_identity *identity = &st->fs->daemon->identity;

	if (!st->has_identity)
		return 0;
	if (identity->state == FSD_RECOVERING)
		return fsd_fail(st->errmsg, -EINPROGRESS,
				"the recovery of the node in %s was interrupted: run 'dqlitefs "
				"recover --data DIR --yes' again",
				st->data);
	if (st->has_raft)
		identity->state = FSD_MEMBER;
	else if (identity->state == FSD_MEMBER)
		return fsd_fail(
			st->errmsg, -ENOENT,
			"the log %s is gone: keep this data directory, and join again with --join and "
			"a new one; if there is no other node, mount a new one and 'dqlitefs "
			"import' this directory",
			st->raft);
	if (identity->state == FSD_JOINING)
		read_rejoin(st);
	if (identity->state == FSD_JOINING && !options->member.join[0] && !st->rejoin[0])
		return fsd_fail(st->errmsg, -EINVAL,
				"this node had not finished joining its cluster: mount it with "
				"--join HOST:PORT again");
	if (identity->state == FSD_STARTING && options->member.join[0]) {
		/* Its own cluster was never made: it may as well join one. */
		identity->state = FSD_JOINING;
		identity->cluster = 0;
	}
	return fsd_systemd_extend_during(check_migration, st);
}

/* A forgotten option must not open the node to hosts without the secret. */
static int check_secret_kept(const struct fsd_start *st)
{
	const struct fsd_options *options = st->options;
	AUTO_FREE char *command = NULL, *words = NULL;
	struct fsd_last_mount last;

	if (!st->has_raft || !st->fs->daemon->identity.had_secret || options->encryption.tls ||
	    options->encryption.insecure ||
	    fsd_encryption_secret(options, st->data, (char[FSD_SECRET_PATH_SIZE]){}))
		return 0;
	if (!options->is_repeated && fsd_last_mount_read(st->data, &last)) {
		command = fsd_mount_command(st->mountpoint, st->data);
		words = fsd_words_quoted(last.words);
		fsd_last_mount_free(&last);
	}
	return fsd_fail(st->errmsg, -ENOKEY,
			"the node in %s has run with a secret: mount it with --secret FILE again, "
			"or give --insecure to use plain TCP and let any host join%s%s%s",
			st->data, words ? "; its last mount was: " : "", words ? command : "",
			words ? words : "");
}

/* Two nodes with one identity would vote twice. A copy of a node's data directory is noticed by who listens at the
 * address that is in it. */
static int check_moved(struct fsd_start *st)
{
	const struct fsd_identity *identity = &st->fs->daemon->identity;
	const struct rlog_joiner asks = {.id = identity->node,
					 .address = identity->address,
					 .cluster_id = identity->cluster,
					 .tls = st->fs->daemon->tls};
	const struct fsd_options *options = st->options;
	const bool moves = options->member.listen && strcmp(options->member.listen, identity->address) != 0;

	/* Two cannot listen at one address of a machine. What is advertised says nothing of that. */
	if (!st->has_identity || (!moves && (options->member.listen || !identity->listen[0])) ||
	    rlog_who_listens(identity->address, &asks, PROBE_TIMEOUT_MS) != identity->node)
		return 0;
	return fsd_fail(
		st->errmsg, -EEXIST,
		"the node in %s runs already, at %s: stop that one first; if this is a copy "
		"of its data directory, join as a new node with another directory",
		st->data, identity->address);
}

static int listen_at(struct fsd_start *st)
{
	const struct fsd_options *options = st->options;
	struct fsd_identity *identity = &st->fs->daemon->identity;
	const bool apart = options->member.advertise || (!options->member.listen && identity->listen[0]);
	char actual[FSD_ADDRESS_SIZE], found[FSD_ADDRESS_SIZE];
	const char *address = options->member.listen	 ? options->member.listen
			      : apart		 ? identity->listen
			      : st->has_identity ? identity->address
						 : fsd_joining_default_address(options, found);

	st->listen_fd = fsd_addr_listen("listen", address, !apart, actual, st->errmsg);
	/* The kernel takes io_uring's files away from a daemon that was killed a moment after it has
	 * ended: wait for the former one's port. That daemon may have had no time to save an identity. */
	for (int waited_ms = 0; st->listen_fd == -EADDRINUSE && waited_ms < PORT_PATIENCE_MS;
	     waited_ms += 50) {
		usleep(50000);
		st->listen_fd = fsd_addr_listen("listen", address, !apart, actual, st->errmsg);
	}
	if (st->listen_fd < 0) {
		if (st->listen_fd == -EADDRINUSE && st->has_identity)
			snprintf(st->errmsg, FSD_ERRMSG_SIZE,
				 "the node's address %s is in use: stop the program that uses it, "
				 "or give the node another with --listen",
				 address);
		return st->listen_fd;
	}
	fsd_tokens_offer(st->listen_fd, st->data);
	identity->listens_on_loopback = fsd_addr_listens_on_loopback(st->listen_fd);
	strcpy(identity->listen, apart ? actual : "");
	if (!apart)
		strcpy(identity->address, actual);
	else if (options->member.advertise)
		strcpy(identity->address, options->member.advertise);
	return 0;
}

/* Is the node on the loopback interface only because of how this machine resolves the name `*given`? */
static bool listens_at_misleading_name(const struct fsd_identity *identity, const char **given,
				       char why[FSD_LOOPBACK_WHY_SIZE])
{
	*given = identity->listen[0] ? identity->listen : identity->address;
	return identity->listens_on_loopback && fsd_addr_is_loopback_here(*given, why);
}

/* The others dial a member: it would be one that nobody reaches. */
static int check_reachable(struct fsd_start *st)
{
	const struct fsd_identity *identity = &st->fs->daemon->identity;
	char host[FSD_ADDRESS_SIZE], why[FSD_LOOPBACK_WHY_SIZE];
	const char *given;
	const bool is_misled = listens_at_misleading_name(identity, &given, why);

	if (st->has_raft || (!is_misled && !fsd_addr_is_loopback(identity->address)))
		return 0;
	for (const char *const *peer = st->peers; *peer; peer++) {
		bool is_six;

		if (!fsd_addr_seen_from(*peer, host))
			continue;
		is_six = strchr(host, ':');
		return fsd_fail(st->errmsg, -EADDRNOTAVAIL,
				"the nodes at --join %s cannot dial this one at %s%s%s: give its "
				"address with --listen %s%s%s:%s",
				*peer, identity->address, is_misled ? ", because " : "",
				is_misled ? why : "", is_six ? "[" : "", host, is_six ? "]" : "",
				is_misled ? strrchr(given, ':') + 1 : "PORT");
	}
	return 0;
}

/* All nodes may be on this machine, and other machines may resolve an advertised name correctly. So this refuses nothing. */
void fsd_start_warn_of_loopback(const struct fsd_start *st)
{
	const struct fsd_identity *identity = &st->fs->daemon->identity;
	char why[FSD_LOOPBACK_WHY_SIZE];
	const char *given;

	if (listens_at_misleading_name(identity, &given, why))
		fsd_notice(st->options, 'W',
			   "no other machine can reach this node at %s, because %s: unmount, and give "
			   "this machine's IP address with --listen",
			   given, why);
	else if (identity->listen[0] && !st->has_raft &&
		 fsd_addr_is_loopback_here(identity->address, why))
		fsd_notice(st->options, 'I',
			   "--advertise %s: %s, so the other machines must resolve that name to its "
			   "real address",
			   identity->address, why);
}

/* The first of --join that answers, but this node itself. */
static int find_peer(struct fsd_start *st)
{
	char probe_error[FSD_ERRMSG_SIZE] = "";
	unsigned count = 0;
	int rv = 0;

	while (st->peers[count])
		count++;
	for (unsigned i = 0; i < count && !st->peer; i++) {
		rv = fsd_addr_probe(st->peers[i], PROBE_TIMEOUT_MS / (int)count, probe_error);
		if (rv == -EINVAL)
			break;
		if (!rv)
			st->peer = st->peers[i];
	}
	if (count && !st->peer && !st->has_raft && st->options->member.token.ticket.expires &&
	    fsd_addr_is_loopback(st->peers[0]))
		return fsd_fail(st->errmsg, rv,
				"no node answers at %s, and no other machine can reach that address: "
				"unmount the member that made the token, mount it with --listen and its "
				"machine's IP address, and make a new token",
				st->peers[0]);
	/* A member finds its cluster by itself; those that --join names may be down then. */
	if (rv == -EINVAL || (count && !st->peer && !st->has_raft))
		return fsd_fail(st->errmsg, rv, "%s", probe_error);
	return 0;
}

/* Signals are blocked until the node serves. */
static bool is_stopped(void)
{
	sigset_t pending;

	return !sigpending(&pending) &&
	       (sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1);
}

#define NAMES_SIZE 1024

/* The other nodes of the list, or only those that do not answer. */
static void name_peers(const struct fsd_start *st, bool silent, char out[NAMES_SIZE])
{
	char errmsg[FSD_ERRMSG_SIZE];

	out[0] = '\0';
	for (unsigned i = 0; st->peers[i]; i++)
		if (!silent || fsd_addr_probe(st->peers[i], SILENT_MS, errmsg))
			fsd_text_append(out, NAMES_SIZE, "%s%s", out[0] ? ", " : "", st->peers[i]);
}

static int gather(struct fsd_start *st, const struct rlog_gathering *gathering)
{
	char names[NAMES_SIZE];
	int rv;

	name_peers(st, false, names);
	fsd_log('I',
		"looking for the other nodes of --join for %d s, %s; unless one of them is in a "
		"cluster, they form one when all have started",
		GATHER_TIMEOUT_MS / 1000, names);
	rv = rlog_gather(gathering, &st->peer, st->errmsg);
	if (rv != -ETIMEDOUT)
		return rv;
	name_peers(st, true, names);
	return !names[0] ? rv
			 : fsd_fail(st->errmsg, rv,
				    "no node in --join belongs to a cluster, and forming one needs "
				    "all of them: no answer from %s within %d s; start the missing "
				    "nodes and this one again, or remove them from all --join lists",
				    names, GATHER_TIMEOUT_MS / 1000);
}

/* Empty nodes of one machine find each other in plain TCP. The founder generates the secret, and the others ask it for a token. */
static bool gathers_without_credential(const struct fsd_options *options)
{
	for (const char *const *join = options->member.join; *join; join++)
		if (!fsd_addr_is_own(*join))
			return false;
	return !options->encryption.secret && !options->encryption.tls && !options->encryption.insecure;
}

/* Nodes of several machines have no safe way to tell each other from strangers. */
static int check_list_credential(struct fsd_start *st)
{
	if (st->has_raft || st->options->member.token.ticket.expires ||
	    !fsd_joining_lacks_credential(st) || gathers_without_credential(st->options))
		return 0;
	return fsd_fail(st->errmsg, -ENOKEY,
			"machines that form a cluster from one --join list need one secret: run "
			"'dqlitefs secret FILE', copy the file to each, and give --secret FILE; if the "
			"cluster runs already, pipe 'dqlitefs member token' from a member into "
			"--token - instead");
}

/* All nodes may be given the same list, with themselves in it: then it says which nodes the cluster is to have, and they
 * begin it together. */
static int find_cluster(struct fsd_start *st)
{
	struct rlog_gathering gathering = {
		.id = st->has_identity ? st->fs->daemon->identity.node : fsd_identity_random32(),
		.listen_fd = st->listen_fd,
		.all = st->options->member.join,
		.tls = st->fs->daemon->tls,
		.stop = is_stopped,
		.timeout_ms = GATHER_TIMEOUT_MS,
	};
	const char *own = st->fs->daemon->identity.address;
	unsigned count = 0;
	int rv;

	if (st->rejoin[0]) {
		st->peers[0] = st->rejoin;
		return find_peer(st);
	}
	for (const char *const *join = gathering.all; *join; join++) {
		if (fsd_addr_same(*join, own) || fsd_addr_is_own_name(*join, own))
			gathering.address = *join;
		else
			st->peers[count++] = *join;
	}
	if (!count && gathering.address)
		return fsd_fail(
			st->errmsg, -EINVAL,
			"--join %s is this node's own address: give that of a running member",
			gathering.address);
	rv = check_reachable(st);
	if (rv)
		return rv;
	st->is_listed = gathering.address;
	if (!gathering.address || st->has_raft || st->options->member.token.ticket.expires)
		return find_peer(st);
	if (gathers_without_credential(st->options))
		gathering.tls = NULL;
	rv = check_list_credential(st);
	return rv ? rv : gather(st, &gathering);
}

static int listen_for_http(struct fsd_start *st)
{
	struct fsd_daemon *d = st->fs->daemon;
	const char *address = st->options->http;

	return address ? fsd_http_start(&d->monitor, address, &d->http_fd, st->errmsg) : 0;
}

static int check_network(struct fsd_start *st)
{
	int rv = fsd_plain_check(st, true);

	if (!rv)
		rv = fsd_encryption_open(st->fs, st->options, st->data, st->errmsg);
	if (!rv)
		rv = listen_for_http(st);
	if (!rv)
		rv = check_moved(st);
	if (!rv)
		rv = listen_at(st);
	if (!rv)
		rv = find_cluster(st);
	if (!rv && st->has_raft)
		return fsd_joining_confirm(st);
	return rv || !st->peer ? rv : fsd_joining_check(st, st->peer);
}

/* A cached -shm needs the thread pool of /dev/fuse (core/shm.h). */
static int choose_paths(struct fsd_start *st, const char *no_passthrough)
{
	const struct fsd_options *o = st->options;
	struct fsd *fs = st->fs;

	if (no_passthrough && o->passthrough == FSD_USE_ON)
		return fsd_fail(st->errmsg, -EOPNOTSUPP, "%s: or leave --passthrough=on out",
				no_passthrough);
	fs->cached_shm = no_passthrough || o->passthrough == FSD_USE_OFF;
	if (fs->cached_shm && o->uring == FSD_USE_ON)
		return fsd_fail(st->errmsg, -EOPNOTSUPP,
				"--fuse-uring=on needs FUSE passthrough (%s): leave it out",
				no_passthrough ? no_passthrough : "--passthrough=off was given");
	fs->needs_uring = o->uring == FSD_USE_ON;
	return fsd_kernel_uring(fs->cached_shm ? FSD_USE_OFF : o->uring, &fs->uring, st->errmsg);
}

/* Refuses by the first finding that rules a node out, and empties the list. With `tolerates`, each is a warning. */
static int judge(struct fsd_start *st, struct fsd_findings *f, bool tolerates)
{
	const unsigned count = f->count;

	f->count = 0;
	for (const struct fsd_finding *one = f->all; one < f->all + count; one++) {
		if (one->verdict != FSD_FOUND_MISSING)
			continue;
		if (!tolerates)
			return fsd_fail(st->errmsg, -EOPNOTSUPP, "%s: %s", one->found, one->remedy);
		fsd_log('W', "%s: %s", one->found, one->remedy);
	}
	return 0;
}

static int check_machine(struct fsd_start *st, struct fsd_findings *f)
{
	struct fsd_fuse_support fuse = {0};
	int rv;

	if (is_tiebreaker(st))
		fsd_probe_tiebreaker_needs(f);
	else
		fsd_probe_needs(f, &fuse);
	if ((rv = judge(st, f, false)) || (rv = check_mountpoint(st)) || (rv = check_paths(st)))
		return rv;
	fsd_probe_data_place(f, st->data);
	if ((rv = judge(st, f, false)) || (rv = check_nesting(st)) || (rv = check_data(st)) ||
	    (rv = check_identity(st)) || (rv = check_secret_kept(st)))
		return rv;
	rv = st->has_identity ? 0 : fsd_data_disk_check(st->options, st->mountpoint, st->data, st->errmsg);
	if (rv)
		return rv;
	/* A node that has run here before still starts: it may hold the only copy of its data. */
	fsd_probe_capabilities(f);
	fsd_probe_data_features(f, st->data);
	rv = judge(st, f, st->has_raft);
	return rv || is_tiebreaker(st) ? rv : choose_paths(st, fuse.no_passthrough);
}

static int prepare_session(struct fsd_start *st)
{
	return fsd_session_prepare(
		st->fs, st->options->replica.strict_reads ? fsd_strict_ops(&fsd_ops) : &fsd_ops,
		st->options->mount_options, st->errmsg);
}

/* The network comes last: asking the cluster can already make this node a member again. */
int fsd_start_check(struct fsd_start *st)
{
	struct fsd_findings *findings = calloc(1, sizeof(*findings));
	struct fsd *fs = st->fs;
	int rv = findings ? check_machine(st, findings)
			  : fsd_fail(st->errmsg, -ENOMEM, "out of memory");

	free(findings);
	if (rv)
		return rv;
	fs->mountpoint = strdup(st->mountpoint);
	fs->data_path = strdup(st->data);
	if (!fs->mountpoint || !fs->data_path)
		return fsd_fail(st->errmsg, -ENOMEM, "out of memory");
	if (is_tiebreaker(st))
		return check_network(st);
	fs->shm_fd = fsd_kernel_tmpfs(st->errmsg);
	if (fs->shm_fd < 0)
		return fs->shm_fd;
	rv = prepare_session(st);
	return rv ? rv : check_network(st);
}

static int inherit_session(struct fsd_start *st)
{
	const json_t *node = fsd_carried("node");
	struct fsd *fs = st->fs;

	fs->mountpoint = fsd_bytes_of(fsd_at(node, "mountpoint"));
	fs->data_path = fsd_bytes_of(fsd_at(node, "data"));
	fs->uring = fsd_flag_at(node, "uring");
	fs->cached_shm = fsd_flag_at(node, "cached_shm");
	return fs->mountpoint && fs->data_path ? prepare_session(st)
					       : fsd_fail(st->errmsg, -ENOMEM, "out of memory");
}

static bool keeps_http(const struct fsd_start *st)
{
	return st->options->http && fsd_says_at(fsd_carried("node"), "http", st->options->http);
}

/* A successor opens these files before it serves the mount, so it would wait for itself. Even "MOUNTPOINT/.." is a request. */
static int check_outside_mount(struct fsd_start *st)
{
	const struct fsd_options *o = st->options;
	const char *const paths[] = {o->config, o->log, o->encryption.secret, o->encryption.tls};
	struct stat mount, step;

	if (stat(st->mountpoint, &mount))
		return refuse_mountpoint(st, -errno);
	for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
		for (const char *end = paths[i]; end && *end;) {
			end = strchrnul(end + 1, '/');
			AUTO_FREE char *part = strndup(paths[i], (size_t)(end - paths[i]));

			if (part && !stat(part, &step) && step.st_dev == mount.st_dev)
				return fsd_fail(st->errmsg, -EDEADLK,
						"%s leads through the mount, which the daemon cannot "
						"use while it reloads: give a path outside %s",
						paths[i], st->mountpoint);
		}
	}
	return 0;
}

/* Fails if a member refuses the new secret or certificate, or plain TCP, and none accepts it: the successor could not catch up. */
static int check_members_admit(struct fsd_start *st)
{
	struct rlog_tls *tls = st->fs->daemon->tls;
	bool is_refused = false;

	FSD_EACH(peer, fsd_carried("peers")) {
		const int rv =
			rlog_tls_try(tls, json_string_value(peer), PROBE_TIMEOUT_MS, st->errmsg);

		if (!rv)
			return 0;
		is_refused |= rv == -EACCES;
	}
	return is_refused && !(tls && rlog_tls_admits_plain(tls)) ? -EACCES : 0;
}

/* A successor serves nothing before it has applied its log, which may take room. */
static int check_room(struct fsd_start *st)
{
	AUTO_CLOSE const int fd = fsd_path_open(st->data, O_RDONLY | O_DIRECTORY);
	struct statvfs disk;

	if (fd < 0 || fstatvfs(fd, &disk))
		return fsd_fail(st->errmsg, -errno, "cannot read %s: %s", st->data, strerror(errno));
	if (fsd_space_is_low(rlog_free_bytes(fd), (uint64_t)disk.f_blocks * disk.f_frsize))
		return fsd_fail(st->errmsg, -ENOSPC,
				"the disk of %s is nearly full, so the new daemon might not catch "
				"up: free some space",
				st->data);
	return 0;
}

int fsd_start_check_successor(struct fsd_start *st)
{
	int rv;

	if ((rv = check_outside_mount(st)) || (rv = check_room(st)) ||
	    (rv = check_members_admit(st)) || (rv = inherit_session(st)))
		return rv;
	if (fsd_connection_check(st->fs, fsd_carried_fd("connection"), st->errmsg))
		return FSD_NEEDS_RESTART;
	return keeps_http(st) ? 0 : listen_for_http(st);
}

int fsd_start_inherit(struct fsd_start *st)
{
	struct fsd *fs = st->fs;
	struct fsd_daemon *d = fs->daemon;
	AUTO_CLOSE int http_fd = fsd_carried_fd("http");
	int rv = inherit_session(st);

	if (rv)
		return rv;
	snprintf(st->mountpoint, sizeof(st->mountpoint), "%s", fs->mountpoint);
	snprintf(st->data, sizeof(st->data), "%s", fs->data_path);
	snprintf(st->raft, sizeof(st->raft), "%s/%s/%s", st->data, FSD_STATE_DIR, FSD_LOG_DIR);
	st->has_identity = st->has_raft = true;
	fs->data_fd = fsd_carried_fd("data");
	fs->shm_fd = fsd_carried_fd("shm");
	d->state_fd = fsd_carried_fd("state");
	d->lock_fd = fsd_carried_fd("lock");
	if (keeps_http(st))
		d->http_fd = TAKE_FD(http_fd);
	if ((rv = fsd_identity_read(d->state_fd, &d->identity, st->errmsg)) ||
	    (rv = fsd_plain_check(st, true)) ||
	    (rv = fsd_encryption_open(fs, st->options, st->data, st->errmsg)))
		return rv;
	return listen_at(st);
}

static int read_identity_beside(struct fsd_start *st)
{
	char path[PATH_MAX + 32];
	int fd, rv;

	snprintf(path, sizeof(path), "%s/%s", st->data, FSD_STATE_DIR);
	fd = fsd_path_open(path, O_RDONLY | O_DIRECTORY);
	if (fd < 0 && errno != ENOENT)
		return fsd_fail(st->errmsg, -errno, "cannot read %s (%s): run the check as root",
				path, strerror(errno));
	rv = fd < 0 ? -ENOENT : fsd_identity_read(fd, &st->fs->daemon->identity, st->errmsg);
	if (fd >= 0)
		close(fd);
	st->has_identity = !rv;
	st->has_raft = !access(st->raft, F_OK);
	if (rv != -ENOENT)
		return rv;
	return access(st->data, F_OK) ? 0 : check_foreign(st);
}

/* Fails if a node of --join refuses this node's secret or certificate, and none accepts it. */
static int check_admission(struct fsd_start *st, bool is_mounted)
{
	const struct fsd_member_options *member = &st->options->member;
	const struct fsd_daemon *daemon = st->fs->daemon;
	const char *own = member->advertise ? member->advertise : member->listen;
	bool is_refused = false;

	for (const char *const *peer = member->join; own && *peer; peer++)
		if (fsd_addr_same(*peer, own) && check_list_credential(st))
			return -ENOKEY;
	for (const char *const *peer = member->join; *peer; peer++) {
		int rv;

		if (fsd_addr_same(*peer, own ? own : daemon->identity.address))
			continue;
		if (!st->has_raft && fsd_joining_lacks_credential(st) &&
		    !fsd_addr_probe(*peer, PROBE_TIMEOUT_MS, st->errmsg))
			return fsd_joining_check(st, *peer);
		rv = rlog_tls_try(daemon->tls, *peer, PROBE_TIMEOUT_MS, st->errmsg);
		if (!rv)
			return 0;
		is_refused |= rv == -EACCES;
	}
	/* A node that changes over falls back to plain TCP. */
	if (is_refused && !st->options->encryption.tls_also_plain)
		return -EACCES;
	if (daemon->tls && (member->join[0] || (st->has_identity && !is_mounted)))
		st->options->tell("warning: no other node has confirmed the secret or certificate: "
				  "name a running member with --join");
	return 0;
}

int fsd_start_check_beside(struct fsd_start *st)
{
	struct fsd_mountinfo mount;
	int rv = fsd_path_resolve(st->options->mountpoint, st->mountpoint);

	if (rv)
		return refuse_mountpoint(st, rv);
	if (needs_mountpoint(st) && fsd_mountinfo_at(st->mountpoint, &mount) &&
	    access(st->mountpoint, F_OK))
		return refuse_mountpoint(st, -errno);
	if ((rv = check_paths(st)) || (rv = check_nesting(st)))
		return rv;
	if (!fsd_mountinfo_at(st->mountpoint, &mount) && !strcmp(mount.fstype, FSD_FSTYPE) &&
	    strcmp(mount.source, st->data) != 0)
		return fsd_fail(st->errmsg, -EINVAL,
				"the running node has the data directory %s, and these options name "
				"%s: correct --data, or stop the node and move its directory",
				mount.source, st->data);
	if ((rv = read_identity_beside(st)) || (rv = check_identity(st)) ||
	    (rv = check_secret_kept(st)) || (rv = fsd_plain_check(st, false)))
		return rv;
	st->fs->mountpoint = st->mountpoint;
	rv = fsd_encryption_open(st->fs, st->options, st->data, st->errmsg);
	if (!rv && !st->has_identity)
		rv = fsd_data_disk_check(st->options, st->mountpoint, st->data, st->errmsg);
	return rv ? rv : check_admission(st, !fsd_mountinfo_of_data(st->data, &mount));
}
