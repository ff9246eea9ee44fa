/* Starts a node: the checks, the data directory, the identity, the log, the mount.
 *
 * All checks come first and leave no trace (checks.c). Everything else is made so that a crash at any point
 * leaves something that the next start continues:
 *
 *   DATA, DATA/.dqlitefs, its lock      empty: begun anew
 *   node, state "starting"              -> the secret -> rlog_bootstrap(), whole or not there -> "member"
 *   node, state "joining"               -> rlog_join() under the same number and claim again, the secret
 *                                       and the cluster's number saved -> rlog_init_member() -> "member"
 *   raft                                exists: the node is a member, whatever its state says
 *   raft, below the oldest level        the only member: migrated (migrate/migration.h); others: refused
 *   node, state "recovering"            refused: only dqlitefs recover knows how to go on
 */
#include "daemon/start.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/json.h"
#include "base/log.h"
#include "base/mode_values.h"
#include "base/owners.h"
#include "base/paths.h"
#include "base/split.h"
#include "base/stop.h"
#include "base/systemd.h"
#include "base/task.h"
#include "base/text.h"
#include "base/values.h"
#include "base/version.h"
#include "daemon/bare.h"
#include "daemon/checks.h"
#include "daemon/control.h"
#include "daemon/daemon.h"
#include "daemon/data_disk.h"
#include "daemon/encryption.h"
#include "daemon/former_locals.h"
#include "daemon/host.h"
#include "daemon/joining.h"
#include "daemon/last_mount.h"
#include "daemon/missed_bar.h"
#include "daemon/mountless.h"
#include "daemon/notice.h"
#include "daemon/own_files.h"
#include "daemon/plain.h"
#include "daemon/reload.h"
#include "daemon/revoked.h"
#include "migrate/migration.h"
#include "mount/beneath.h"
#include "mount/clone.h"
#include "mount/connection.h"
#include "mount/former.h"
#include "mount/lost_commits.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "mount/session.h"
#include "reload/reload.h"
#include "scope.h"
#include "tls.h"

#define REPLACE_AFTER_MS 600000
#define MEMBERS_PATIENCE_MS 3000
#define NAMES_ELECTIONS 4 /* timeouts, after which one would have had a result */

/* ---- the top directory -------------------------------------------------------------------------- */

/* Whose the mounted directory is, and who may write there, applications decide with chown(1) and chmod(1). These are not
 * the attributes of the data directory: who owned that could go past the mount, and put links where the daemon, which is
 * root, writes files. So they are those of an empty directory beside the node's state, DATA/.dqlitefs/top, and the data
 * directory is root's alone.
 *
 * Where there is none yet the data directory tells them, once: it was made for this node, or versions before this one
 * kept them there. It is closed only when they are safe.
 */

/* Returns a descriptor of the top directory, or -errno. A missing one gets the owner and mode of the data directory. */
static int open_top(const struct fsd *fs)
{
	const int fd = openat(fs->daemon->state_fd, FSD_TOP_DIR,
			      O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	struct stat st;

	if (fd >= 0)
		return fd;
	if (errno != ENOENT || fstat(fs->data_fd, &st))
		return -errno;
	fsd_owners_to_cluster(&fsd_node_owners, &st);
	return fsd_own_files_make_top(fs, &st);
}

/* Opens `fs->top_fd`, creating that directory if it is missing, and restricts the data directory to root. 0, or -errno with
 * one line. [while it starts] */
static int top_open(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	int rv = 0;

	fs->top_fd = open_top(fs);
	if (fs->top_fd < 0)
		rv = fs->top_fd;
	if (!rv && (fchown(fs->data_fd, 0, 0) || fchmod(fs->data_fd, 0700)))
		rv = -errno;
	return rv ? fsd_fail(errmsg, rv, "cannot restrict the data directory %s to root: %s",
			     fs->data_path, strerror(-rv))
		  : 0;
}

/* ---- the data directory ------------------------------------------------------------------------ */

static int make_parents(const char *path)
{
	char parent[PATH_MAX];

	strcpy(parent, path);
	for (char *c = parent + 1; *c; c++) {
		if (*c != '/')
			continue;
		*c = '\0';
		if (mkdir(parent, 0755) && errno != EEXIST)
			return -errno;
		*c = '/';
	}
	return 0;
}

static int make_directories(struct fsd_start *st)
{
	struct fsd *fs = st->fs;
	pid_t owner;
	int rv;

	if (fs->data_fd < 0) {
		rv = make_parents(st->data);
		if (!rv && mkdir(st->data, 0755))
			rv = -errno;
		st->made_data = !rv;
		if (!rv)
			fs->data_fd = fsd_path_open(st->data, O_RDONLY | O_DIRECTORY);
		if (fs->data_fd < 0)
			return fsd_fail(st->errmsg, rv ? rv : -errno,
					"cannot make the data directory %s: %s", st->data,
					strerror(rv ? -rv : errno));
	}
	if (fs->daemon->state_fd < 0) {
		if (!mkdirat(fs->data_fd, FSD_STATE_DIR, 0700))
			st->made_state = true;
		fs->daemon->state_fd = openat(fs->data_fd, FSD_STATE_DIR,
					      O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
		if (fs->daemon->state_fd < 0 || fsync(fs->data_fd))
			return fsd_fail(st->errmsg, -errno, "cannot make %s/%s: %s", st->data,
					FSD_STATE_DIR, strerror(errno));
	}
	if (fs->daemon->lock_fd < 0)
		fs->daemon->lock_fd = fsd_identity_lock(fs->daemon->state_fd, true, &owner);
	if (fs->daemon->lock_fd < 0)
		return fsd_fail(st->errmsg, fs->daemon->lock_fd,
				"cannot lock the data directory %s: %s", st->data,
				strerror(-fs->daemon->lock_fd));
	rv = fsd_identity_sign_lock(fs->daemon->lock_fd);
	if (rv)
		return fsd_fail(st->errmsg, rv, "cannot write in the data directory %s: %s",
				st->data, strerror(-rv));
	return 0;
}

/* Removes what this start has made. Call it only while no other node can know of this one. */
static void unmake(struct fsd_start *st)
{
	struct fsd *fs = st->fs;

	if (!st->made_state)
		return;
	unlinkat(fs->daemon->state_fd, FSD_NODE_FILE, 0);
	unlinkat(fs->daemon->state_fd, FSD_LOCK_FILE, 0);
	unlinkat(fs->daemon->state_fd, FSD_LOG_FILE, 0);
	unlinkat(fs->data_fd, FSD_STATE_DIR, AT_REMOVEDIR);
	if (st->made_data)
		rmdir(st->data);
}

static int check_sectors(struct fsd_start *st)
{
	char why[RLOG_ERRMSG_SIZE];
	const int rv = rlog_sectors_check(st->fs->daemon->state_fd, why);

	if (!rv)
		return 0;
	unmake(st);
	return fsd_fail(st->errmsg, rv, "cannot use %s: %s", st->data, why);
}

static int join(struct fsd_start *st)
{
	struct fsd_identity *identity = &st->fs->daemon->identity;
	int rv = fsd_joining_join(st);

	/* These errors prove that the node was not added. After others it may have been, so it keeps its number for the next
	 * try. It also keeps the claim with which it may have used a token. */
	if (rv == -EXDEV || rv == -EACCES ||
	    ((rv == -EPROTO || rv == -EADDRINUSE) && !st->options->member.token.ticket.expires))
		unmake(st);
	if (rv)
		return rv;
	rv = fsd_identity_write(st->fs->daemon->state_fd, identity, st->errmsg);
	if (!rv)
		rv = rlog_init_member(st->raft, identity->node, identity->cluster, st->errmsg);
	return rv;
}

static int begin_cluster(struct fsd_start *st)
{
	const struct fsd_identity *identity = &st->fs->daemon->identity;
	const struct rlog_founder self = {.id = identity->node,
					  .cluster_id = identity->cluster,
					  .address = identity->address,
					  .voters = st->options->member.voters};
	int rv = 0;

	if (fsd_joining_lacks_credential(st))
		rv = fsd_encryption_generate(st->fs, st->options, st->data, st->errmsg);
	if (!rv)
		rv = rlog_bootstrap(st->raft, &self, st->errmsg);
	st->made_cluster = !rv;
	if (rv)
		return rv;
	fsd_notice(st->options, 'I', "started a new%s cluster",
		   fsd_bare_imports() ? "" : ", empty");
	return 0;
}

/* Notes in `identity` whether later starts require a secret (checks.c). Warns if --insecure ends that. */
static void note_secret(const struct fsd_start *st, struct fsd_identity *identity)
{
	const struct fsd_options *options = st->options;
	char path[FSD_SECRET_PATH_SIZE];

	if (identity->had_secret && options->encryption.insecure)
		fsd_notice(options, 'W',
			   "--insecure: this node no longer requires a secret, and any host that "
			   "reaches its port can join");
	/* After a rollback, 0.10.0 must start a converting node without an option. */
	identity->had_secret =
		(fsd_encryption_secret(options, st->data, path) && !fsd_plain_is_converting()) ||
		(identity->had_secret && !options->encryption.insecure);
}

static int make_node(struct fsd_start *st)
{
	struct fsd *fs = st->fs;
	struct fsd_identity *identity = &fs->daemon->identity, there;
	int rv;

	if (!st->has_raft && st->peer && !identity->claim)
		identity->claim = fsd_identity_random64();
	if (!st->has_identity)
		identity->node = fsd_identity_random32();
	identity->lead_follows |= !st->has_identity || fs->follow_writer;
	identity->is_tiebreaker = st->options->member.role == FSD_ROLE_TIEBREAKER;
	/* A node that had begun to join may found the cluster instead, now that all are known to be empty. */
	if (!st->has_identity || (!st->has_raft && !st->peer)) {
		identity->state = st->peer ? FSD_JOINING : FSD_STARTING;
		identity->cluster = st->peer ? 0 : fsd_identity_random64();
	}
	if (!st->has_raft) {
		rv = fsd_identity_write(fs->daemon->state_fd, identity, st->errmsg);
		if (rv)
			return rv;
		rv = identity->state == FSD_JOINING ? join(st) : begin_cluster(st);
		if (rv)
			return rv;
		fsync(fs->daemon->state_fd);
	}
	if (st->rejoin[0])
		unlinkat(fs->daemon->state_fd, FSD_REJOIN_FILE, 0);
	rlog_new_cluster_forget(st->raft); /* of a recovery that got nowhere */
	identity->state = FSD_MEMBER;
	note_secret(st, identity);
	/* A full disk keeps no node from starting. */
	if (!fsd_identity_read(fs->daemon->state_fd, &there, st->errmsg) &&
	    there.node == identity->node && there.cluster == identity->cluster &&
	    there.state == identity->state && there.lead_follows == identity->lead_follows &&
	    there.is_tiebreaker == identity->is_tiebreaker &&
	    there.had_secret == identity->had_secret && !strcmp(there.address, identity->address) &&
	    !strcmp(there.listen, identity->listen))
		return 0;
	return fsd_identity_write(fs->daemon->state_fd, identity, st->errmsg);
}

static void warn_of_migration(void *arg, const char *line)
{
	const struct fsd_start *st = arg;

	fsd_notice(st->options, 'W', "%s", line);
}

/* The checks have refused an old node that may not migrate itself. */
static int migrate(void *start)
{
	struct fsd_start *st = start;
	struct fsd_migration m = {.data = st->data,
				  .identity = &st->fs->daemon->identity,
				  .state_fd = st->fs->daemon->state_fd,
				  .warn = warn_of_migration,
				  .arg = st};
	int rv;

	if (!fsd_migration_is_due(st->data))
		return 0;
	rv = fsd_migration_plan(&m, st->errmsg);
	if (!rv)
		rv = fsd_migration_run(&m, st->errmsg);
	if (!rv)
		fsd_notice(st->options, 'I',
			   "migrated the only member of this cluster from format level %u to %u",
			   m.level, RLOG_FORMAT_OLDEST);
	return rv;
}

/* Opens the daemon log by an absolute path, because SIGHUP opens it again from another working directory. */
static int open_log(struct fsd_start *st)
{
	const char *name = st->options->log;
	char cwd[PATH_MAX] = "", *path = st->fs->daemon->log_path;
	const size_t size = sizeof(st->fs->daemon->log_path);
	int rv;

	if (st->options->foreground && !name)
		return 0;
	if (!name)
		snprintf(path, size, "%s/%s/%s", st->data, FSD_STATE_DIR, FSD_LOG_FILE);
	else if (name[0] == '/' || !getcwd(cwd, sizeof(cwd)))
		snprintf(path, size, "%s", name);
	else
		snprintf(path, size, "%s/%s", cwd, name);
	rv = fsd_log_to(path);
	if (rv)
		return fsd_fail(st->errmsg, rv, "cannot open the log %s: %s", path, strerror(-rv));
	return 0;
}

/* ---- all of it --------------------------------------------------------------------------------- */

static void warn_of_plain_tcp(const struct fsd_start *st)
{
	const struct fsd_daemon *daemon = st->fs->daemon;

	if (daemon->tls && rlog_tls_admits_plain(daemon->tls) &&
	    !fsd_identity_is_local(&daemon->identity))
		fsd_notice(st->options, 'W',
			   "this node also accepts plain TCP: mount it with --forget "
			   "tls-also-plain when all members use TLS");
}

/* The value of --replace-after in milliseconds for raftlog, where 0 means never. */
static unsigned replace_after(const struct fsd_options *options)
{
	if (options->member.replace_after_ms == WREP_NEVER)
		return 0;
	return options->member.replace_after_ms ? (unsigned)options->member.replace_after_ms
						: REPLACE_AFTER_MS;
}

/* Adds advice for a node without peers to raftlog's message, whose own advice would cost such a node the only copy. */
static void spare_only_copy(const struct fsd_start *st)
{
	fsd_text_append(st->errmsg, FSD_ERRMSG_SIZE,
			"; if it has no peers, keep that directory, mount a new node with another, "
			"and 'dqlitefs import %s MOUNTPOINT'",
			st->data);
}

static enum rlog_backend log_backend(const struct fsd_options *options)
{
	if (options->raft.io_uring == FSD_USE_AUTO)
		return RLOG_BACKEND_AUTO;
	return options->raft.io_uring == FSD_USE_ON ? RLOG_BACKEND_IO_URING : RLOG_BACKEND_EPOLL;
}

static enum rlog_compression compression(const struct fsd_options *options)
{
	if (options->raft.compress == FSD_USE_AUTO)
		return RLOG_COMPRESS_AUTO;
	return options->raft.compress == FSD_USE_ON ? RLOG_COMPRESS_ON : RLOG_COMPRESS_OFF;
}

/* Checks --io-uring=on early, because a node that cannot open its log must not join first. */
static int check_log_backend(const struct fsd_start *st)
{
	char why[RLOG_ERRMSG_SIZE];

	if (st->options->raft.io_uring != FSD_USE_ON || rlog_io_uring_check(why) == 0)
		return 0;
	return fsd_fail(st->errmsg, -EOPNOTSUPP, "%s, or leave --io-uring=on out", why);
}

/* Opens every file, which takes minutes with many files on a slow disk. */
static int open_replica(void *arg)
{
	struct fsd_start *st = arg;
	struct fsd *fs = st->fs;
	char policy_file[PATH_MAX + 32];
	struct wrep_config config = {
		.data_fd = fs->data_fd,
		.state_fd = fs->daemon->state_fd,
		.log_bytes = st->options->replica.log_bytes,
		.scrub_rate = st->options->replica.scrub_rate,
		.scrub_period_ms = st->options->replica.scrub_period_ms,
		.reader_limit_ms = st->options->replica.reader_limit_ms,
		.commit_interval_ms = st->options->replica.commit_interval_ms,
		.is_first_since_boot = !fsd_former_last(fs->daemon->state_fd, &(uint64_t){0}),
		.eventual_reads = st->options->replica.eventual_reads,
		.strict_reads = fs->strict_reads,
		.cluster_locks = fs->cluster_locks,
		.shm_fd = fs->shm_fd,
		.cached_shm = fs->cached_shm,
		.max_transaction_bytes = st->options->replica.max_transaction_bytes,
		.match = st->options->replica.match,
		.local_names = st->options->replica.local,
		.all_local = st->options->replica.files == FSD_FILES_LOCAL,
		.replicates_files = st->options->replica.files == FSD_FILES_REPLICATE,
		.max_file_bytes = st->options->replica.max_file_bytes,
		.follow_writer = fs->follow_writer,
		.log = {.dir = st->raft,
			.id = fs->daemon->identity.node,
			.cluster_id = fs->daemon->identity.cluster,
			.address = fs->daemon->identity.address,
			.listen_fd = st->listen_fd,
			.peers = st->peers,
			.tls = fs->daemon->tls,
			.version = FSD_VERSION,
			.policy_file = policy_file,
			.election_timeout_ms = fs->daemon->election_timeout_ms,
			.previous_timeout_ms = fs->daemon->mode.previous_timeout_ms,
			.promise_ms = fs->strict_reads ? fs->daemon->mode.previous_timeout_ms : 0,
			.commit_timeout_ms = st->options->raft.commit_timeout_ms,
			.stands_by = fs->daemon->stands_by,
			.is_tiebreaker = fs->daemon->identity.is_tiebreaker,
			.replace_after_ms = replace_after(st->options),
			.backend = log_backend(st->options),
			.compression = compression(st->options),
			.zone = st->options->member.zone},
		.host = fs->daemon->identity.is_tiebreaker ? fsd_host_tiebreaker_calls()
							   : fsd_host_calls,
		.host_ctx = fs,
	};

	snprintf(policy_file, sizeof(policy_file), "%s/%s/%s", st->data, FSD_STATE_DIR,
		 FSD_POLICY_FILE);
	fsd_adopt_configure(&config);
	return wrep_open(&fs->wrep, &config, st->errmsg);
}

static int open_own_shm(struct fsd_start *st)
{
	const int fd = st->fs->shm_fd = fsd_mountless_shm_open(st->fs->daemon->state_fd);

	return fd >= 0 ? 0
		       : fsd_fail(st->errmsg, fd, "cannot write in the data directory %s: %s",
				  st->data, strerror(-fd));
}

static int start_replication(struct fsd_start *st)
{
	const json_t *before = fsd_carried("node"); /* what commands have told a predecessor */
	struct fsd *fs = st->fs;
	int rv;

	fs->daemon->options = st->options;
	fs->daemon->stands_by = before && fsd_number_at(before, "role") == st->options->member.role
					? fsd_flag_at(before, "stands_by")
					: st->options->member.role == FSD_ROLE_STANDBY;
	fs->daemon->drained = fs->daemon->identity.is_tiebreaker || fsd_flag_at(before, "drained");
	snprintf(fs->daemon->zone, sizeof(fs->daemon->zone), "%s",
		 st->options->member.zone ? st->options->member.zone : "");
	fs->keeps_names = st->options->name_cache_ms != WREP_NEVER;
	fs->name_cache_ms = (unsigned)st->options->name_cache_ms;
	fs->strict_reads = st->options->replica.strict_reads;
	fs->daemon->config = st->options->config;
	fs->daemon->missing_config = st->options->missing_config;
	fs->daemon->is_config_empty = st->options->is_config_empty;
	fs->daemon->is_of_setup = st->options->is_of_setup;
	fs->daemon->starter = st->options->starter;
	fs->commit_timeout_ms = st->options->raft.commit_timeout_ms
					? st->options->raft.commit_timeout_ms
					: RLOG_COMMIT_TIMEOUT_MS;
	fs->names_timeout_ms = NAMES_ELECTIONS * fs->daemon->election_timeout_ms;
	if (fs->names_timeout_ms > fs->commit_timeout_ms)
		fs->names_timeout_ms = fs->commit_timeout_ms;
	/* No line names the cluster's id: without TLS that is what a member proves to know, and a log has more readers
	 * than the data directory. */
	fsd_log('I',
		"starting node=%08" PRIx32 " address=%s%s%s version=" FSD_VERSION
		" commit_interval_ms=%u",
		fs->daemon->identity.node, fs->daemon->identity.address,
		fs->daemon->identity.listen[0] ? " listen=" : "", fs->daemon->identity.listen,
		st->options->replica.commit_interval_ms ? st->options->replica.commit_interval_ms
							: WREP_COMMIT_INTERVAL_DEFAULT_MS);
	rv = fsd_systemd_extend_during(open_replica, st);
	if (!rv && fs->daemon->drained)
		wrep_leads_last(fs->wrep, true);
	if (!rv)
		warn_of_plain_tcp(st);
	if (rv == -EBADMSG)
		spare_only_copy(st);
	return rv;
}

/* Tells the user if leadership does not follow writers because the node is from before that option. Its programs may rely on
 * that. */
static void tell_of_lead(struct fsd *fs, const struct fsd_options *options)
{
	if (!fs->daemon->identity.lead_follows && !fsd_at(options->shared, FSD_MODE_FOLLOW))
		fsd_notice(options, 'I',
			   "leadership does not follow writers, as before the upgrade: with "
			   "--mode=all programs may write on any node");
}

static bool knows_itself(const struct fsd *fs, const struct rlog_status *status)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == fs->daemon->identity.node)
			return true;
	return false;
}

/* Warns if --voters differs from the cluster's number, which its first node or a later command has
 * set, and which stays. Waits a moment for a node that has just joined to learn it. */
static void tell_of_voters(const struct fsd *fs, const struct fsd_options *options)
{
	struct rlog_status status;
	char number[16] = "all nodes";

	if (!options->member.voters)
		return;
	rlog_status(wrep_log(fs->wrep), &status);
	for (int waited_ms = 0; !knows_itself(fs, &status) && waited_ms < MEMBERS_PATIENCE_MS;
	     waited_ms += 20) {
		usleep(20000);
		rlog_status(wrep_log(fs->wrep), &status);
	}
	if (!knows_itself(fs, &status) || status.voters_wanted == options->member.voters)
		return;
	if (status.voters_wanted)
		snprintf(number, sizeof(number), "%u", status.voters_wanted);
	fsd_notice(options, 'W',
		   "--voters=%u changes nothing: in this cluster %s vote; 'dqlitefs member voters "
		   "%s %u' changes that for all nodes",
		   options->member.voters, number, fs->mountpoint, options->member.voters);
}

static void tell_of_transport(const struct fsd *fs, const struct fsd_options *options)
{
	if (fs->uring && !fsd_session_is_over_uring(fs->session))
		fsd_notice(options, 'W',
			   "FUSE over io_uring did not become ready, so requests use /dev/fuse: "
			   "--fuse-uring=off skips the attempt");
}

/* Waits until the founder leads, and its log has the format level that it will keep, so that the first call finds both. */
static void await_first_entries(const struct fsd *fs, const struct fsd_options *options)
{
	struct rlog_status status;

	for (unsigned waited_ms = 0; waited_ms < fs->commit_timeout_ms; waited_ms += 2) {
		rlog_status(wrep_log(fs->wrep), &status);
		if (status.view.ready && status.format_needed >= status.format_level)
			return;
		usleep(2000);
	}
	fsd_notice(options, 'W',
		   "the cluster's first entries are not stored yet, so writes may fail at first: "
		   "check the disk under the data directory");
}

static int start_serving(struct fsd_start *st, char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd *fs = st->fs;
	int rv = fsd_tasks_start();

	if (!rv)
		return fs->daemon->identity.is_tiebreaker
			       ? 0
			       : fsd_place_mount(fs, fsd_bare_adopt, st, errmsg);
	return fsd_fail(errmsg, rv,
			"the kernel did not start the file system: see its log (dmesg)");
}

/* Saves the options and the mount point's note, in this order: the note tells the next start that the record is current. */
static void remember(const struct fsd_start *st, int beneath_fd)
{
	if (st->made_cluster)
		fsd_data_disk_warn_of_previous(st->fs, st->options, &st->note);
	fsd_last_mount_save(st->fs, st->options);
	fsd_data_disk_note(st->fs, st->options, st->peers, beneath_fd);
}

/* Log entries of about a MiB pass between threads. This returns their memory to the system, not to the allocator's arena. */
static void tune_memory(void)
{
	mallopt(M_MMAP_THRESHOLD, 256 << 10);
	rlog_buf_recycle();
}

static int load_notes(struct fsd_start *st)
{
	const int rv = fsd_lost_commits_open(st->fs->daemon->state_fd);

	if (rv)
		return fsd_fail(st->errmsg, rv,
				"cannot read %s/.dqlitefs/lost-commits (%s): end the applications "
				"and remove it",
				st->data, strerror(-rv));
	fsd_missed_bar_load(st->fs);
	return 0;
}

int fsd_start(struct fsd *fs, const struct fsd_options *options, int *control_fd,
	      char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_start st = {.fs = fs, .options = options, .errmsg = errmsg, .listen_fd = -1};
	int rv, beneath_fd;

	tune_memory();
	if ((rv = check_log_backend(&st)) || (rv = fsd_start_check(&st)) ||
	    (rv = fsd_bare_check(&st)) || (rv = fsd_mode_choose(&st, true)) ||
	    (rv = make_directories(&st)) || (rv = check_sectors(&st)) || (rv = open_log(&st)) ||
	    (rv = fsd_systemd_extend_during(migrate, &st)) || (rv = fsd_bare_begin(&st)) ||
	    (rv = make_node(&st)) || (rv = top_open(fs, errmsg)) ||
	    (fs->daemon->identity.is_tiebreaker && (rv = open_own_shm(&st))) ||
	    (rv = load_notes(&st)))
		return rv;
	*control_fd = st.control_fd = fsd_control_listen(fs->daemon->state_fd, errmsg);
	if (*control_fd < 0)
		return *control_fd;
	rv = start_replication(&st);
	if (rv)
		return rv;
	if (st.made_cluster)
		await_first_entries(fs, options);
	beneath_fd = fsd_beneath_open(fs->mountpoint);
	rv = start_serving(&st, errmsg);
	if (!rv) {
		if (!fsd_bare_imports())
			fsd_revoked_start(fs->daemon->revoked, options);
		fsd_start_warn_of_loopback(&st);
		tell_of_transport(fs, options);
		tell_of_lead(fs, options);
		tell_of_voters(fs, options);
		remember(&st, beneath_fd);
		fsd_bare_settle(&st, beneath_fd);
		fsd_former_locals_replicate(fs, options);
		if (fs->daemon->identity.is_tiebreaker)
			fsd_notice(
				options, 'I',
				"this node is a tiebreaker: it votes and stores all files in %s, "
				"and mounts nothing at %s",
				fs->data_path, fs->mountpoint);
	} else if (fsd_bare_abandon(&st)) {
		unmake(&st);
	} else {
		if (beneath_fd >= 0)
			close(beneath_fd);
		fsd_stop_ask(fs->stop, 0);
		if (!fs->daemon->identity.is_tiebreaker)
			fsd_place_detach(fs);
		fsd_end_session(fs);
		wrep_close(fs->wrep);
		unlinkat(fs->daemon->state_fd, FSD_CONTROL_SOCKET, 0);
	}
	return rv;
}

/* Serves the predecessor's mount, and ends the pause. */
static int continue_mount(struct fsd_start *st)
{
	struct fsd *fs = st->fs;
	AUTO_CLOSE const int record_fd = fsd_carried_fd("record");
	AUTO_CLOSE const int connection_fd = fsd_carried_fd("connection");
	int rv;

	fsd_place_inherit(fs);
	if ((rv = fsd_adopt_begin(fs, record_fd, st->errmsg)) || (rv = start_replication(st)))
		return rv;
	if ((rv = fsd_tasks_start()))
		return fsd_fail(st->errmsg, rv, "cannot start a thread: %s", strerror(-rv));
	if ((rv = fsd_connection_resume(fs, connection_fd, fsd_gate_filter, fs, st->errmsg)) ||
	    (rv = fsd_session_start(fs, st->errmsg)))
		return rv;
	fsd_clone_resume(fs);
	fsd_place_look(fs);
	if ((rv = fsd_adopt(fs, st->errmsg)))
		return rv;
	fsd_gate_open(fs);
	fsd_log('I', "reloaded version=" FSD_VERSION " previous=%s pause_ms=%" PRIu64,
		fsd_text_at(fsd_carried("node"), "version"),
		rlog_clock_ms() - fsd_number_of(fsd_carried("paused_ms")));
	return 0;
}

int fsd_start_again(struct fsd *fs, const struct fsd_options *options, int *control_fd,
		    char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_start st = {.fs = fs, .options = options, .errmsg = errmsg, .listen_fd = -1};
	int rv, beneath_fd;

	tune_memory();
	if ((rv = fsd_start_inherit(&st)) || (rv = open_log(&st)) ||
	    (rv = fsd_mode_choose(&st, true)) || (rv = fsd_reload_check(&st)) ||
	    (rv = make_node(&st)) || (rv = top_open(fs, errmsg)) || (rv = load_notes(&st)) ||
	    (rv = continue_mount(&st)))
		return rv;
	*control_fd = fsd_carried_fd("control");
	fsd_revoked_start(fs->daemon->revoked, options);
	beneath_fd = fsd_beneath_open(fs->mountpoint);
	remember(&st, beneath_fd);
	fsd_bare_settle(&st, beneath_fd);
	fsd_former_locals_replicate(fs, options);
	return 0;
}

int fsd_start_preview(const struct fsd_options *options, struct rlog_tls_state *tls,
		      char line[FSD_ERRMSG_SIZE])
{
	static struct fsd *fs; /* it lives as long as the process */
	struct fsd_start st = {.fs = fs = fsd_new(), .options = options, .errmsg = line};
	int rv;

	if (!fs)
		return fsd_fail(line, -ENOMEM, "out of memory");
	rv = check_log_backend(&st);
	if (!rv)
		rv = fsd_start_check_beside(&st);
	if (!rv)
		rv = fsd_mode_choose(&st, false);
	if (!rv && fsd_is_successor() && !(rv = fsd_reload_check(&st)) &&
	    !(rv = fsd_start_check_successor(&st)))
		rv = open_log(&st);
	if (rv)
		return rv;
	rlog_tls_state(fs->daemon->tls, tls);
	if (st.has_identity)
		snprintf(line, FSD_ERRMSG_SIZE, "node %08" PRIx32 " would start from %s%s",
			 fs->daemon->identity.node, st.data,
			 fsd_migration_is_due(st.data) ? ", which it would migrate first" : "");
	else
		snprintf(line, FSD_ERRMSG_SIZE, "a new, empty node in %s would %s", st.data,
			 options->member.join[0] ? "join the nodes of --join"
						 : "start a new cluster");
	return 0;
}
