/* See plain.h. */
#include "daemon/plain.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/json.h"
#include "base/secret.h"
#include "base/task.h"
#include "daemon/daemon.h"
#include "daemon/tokens.h"
#include "durable.h"
#include "migrate/migration.h"
#include "scope.h"

#define MARK "converting-"
#define DIGITS 64 /* of a generated secret */
#define LOOK_MS 1000

static struct fsd_task task;
static char own_file[PATH_MAX + 32]; /* empty: an option decides */
static bool keeps_plain;	     /* --tls-also-plain */
static atomic_bool is_converting, is_beyond_previous;

/* ---- the file ---- */

/* Replaces the file. Returns 0 or -errno. */
static int store(const struct fsd *fs, const char secret[DIGITS + 1], bool marks)
{
	char text[sizeof(MARK) + 2 * (DIGITS + 1)];
	const int len = marks ? snprintf(text, sizeof(text), MARK "%s\n%s\n", secret, secret)
			      : snprintf(text, sizeof(text), "%s\n", secret);
	const int rv = rlog_replace_file(fs->daemon->state_fd, FSD_SECRET_FILE ".new",
					 FSD_SECRET_FILE, text, (size_t)len);

	explicit_bzero(text, sizeof(text));
	return rv;
}

/* False for an unusable file, which raftlog reports. */
static bool load(struct rlog_secret_list *out)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	AUTO_CLOSE const int fd = own_file[0] ? fsd_secret_open(own_file, O_NONBLOCK, errmsg) : -1;

	return fd >= 0 && !fsd_secret_read(fd, own_file, out, errmsg);
}

static bool is_marked(const struct rlog_secret_list *list)
{
	return !strncmp(list->texts[0], MARK, strlen(MARK));
}

/* ---- step 1 ---- */

int fsd_plain_check(struct fsd_start *st, bool writes)
{
	const struct fsd_encryption_options *given = &st->options->encryption;
	struct fsd_identity *identity = &st->fs->daemon->identity;
	struct fsd_migration m = {.data = st->data, .identity = identity};
	char secret[DIGITS + 1], path[sizeof(own_file)];
	int rv;

	(void)snprintf(path, sizeof(path), "%s/" FSD_STATE_DIR "/" FSD_SECRET_FILE, st->data);
	if (!st->has_raft || given->secret || given->tls || given->insecure ||
	    !access(path, F_OK) || errno != ENOENT)
		return 0;
	(void)fsd_migration_plan(&m, st->errmsg); /* opening the log reports any damage */
	if (!m.is_alone && (m.has_remote_member || !fsd_addr_is_loopback(identity->address)))
		return fsd_fail(
			st->errmsg, -ENOKEY,
			"this node has talked plain TCP to other machines, which now needs "
			"--insecure; to encrypt instead, run 'dqlitefs secret FILE', copy the file "
			"to every machine, and restart one node at a time in two rounds: first with "
			"--secret FILE --tls-also-plain, then with --secret FILE");
	if (!writes)
		return 0;
	for (size_t at = 0; at < DIGITS; at += 16)
		(void)snprintf(secret + at, 17, "%016" PRIx64, fsd_identity_random64());
	rv = store(st->fs, secret, true);
	explicit_bzero(secret, sizeof(secret));
	return rv ? fsd_fail(st->errmsg, rv,
			     "cannot write the cluster's new secret in %s (%s): repair that, or "
			     "give --secret FILE",
			     st->data, strerror(-rv))
		  : 0;
}

bool fsd_plain_open(const struct fsd *fs, const struct fsd_options *options, const char *secret)
{
	struct rlog_secret_list list;

	(void)snprintf(own_file, sizeof(own_file), "%s",
		       secret && !options->encryption.secret ? secret : "");
	keeps_plain = options->encryption.tls_also_plain;
	is_converting = load(&list) && is_marked(&list);
	explicit_bzero(&list, sizeof(list));
	return keeps_plain || (is_converting && fsd_addr_is_loopback(fs->daemon->identity.address));
}

bool fsd_plain_is_converting(void)
{
	return is_converting;
}

bool fsd_plain_may_meet_previous(void)
{
	return !is_beyond_previous;
}

/* ---- steps 2 and 3 ---- */

json_t *fsd_plain_answer(const struct fsd *fs)
{
	struct rlog_secret_list list;
	json_t *answer = load(&list) ? json_pack("{s:I, s:s, s:b}", "node",
						 (json_int_t)fs->daemon->identity.node, "secret",
						 list.texts[list.count > 1 && is_marked(&list)],
						 "done", !is_marked(&list))
				     : json_object();

	explicit_bzero(&list, sizeof(list));
	return answer;
}

/* In another PID namespace, the path of a member's data directory may name this node's own. */
static void warn_of_hidden_member(const char *address)
{
	static bool has_warned;

	if (!has_warned)
		fsd_log('W',
			"the cluster stays with plain TCP, because this node cannot reach a member's data "
			"directory: restart each node with --secret FILE --tls-also-plain, and then with "
			"--secret FILE address=%s",
			address);
	has_warned = true;
}

/* Replaces `secret` by that of a member that is done, or else by the smallest of all. Returns whether all had it before. */
static bool ask_members(struct fsd *fs, char secret[DIGITS + 1])
{
	struct rlog_status status;
	bool all_agree = true, is_final = false;

	rlog_status(wrep_log(fs->wrep), &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++) {
		json_auto_t *answer = NULL;
		const char *other;
		bool is_done;

		/* A member on another machine has joined with the secret. */
		if (m->is_self || !fsd_addr_is_loopback(m->address))
			continue;
		if (m->connected && m->format_reads > RLOG_FORMAT_OLDEST)
			(void)fsd_tokens_request(m->address, "{\"command\": \"conversion\"}\n",
						 LOOK_MS, &answer);
		other = fsd_text_at(answer, "secret");
		if (other[0] && fsd_number_at(answer, "node") != m->id) {
			warn_of_hidden_member(m->address);
			other = "";
		}
		is_done = fsd_flag_at(answer, "done");
		all_agree &= !strcmp(other, secret);
		if (strlen(other) == DIGITS && !is_final &&
		    (is_done || strcmp(other, secret) < 0)) {
			memcpy(secret, other, DIGITS + 1);
			is_final = is_done;
		}
	}
	return all_agree && status.member_count;
}

/* Takes the next step. Returns whether the mark is gone. */
static bool convert(struct fsd *fs, struct rlog_secret_list *list)
{
	static int last_error;
	char *secret = list->texts[1];
	bool ends;
	int rv = 0;

	/* The operator has begun a rotation, and its end removes the mark. */
	if (list->count != 2 || strlen(secret) != DIGITS)
		return false;
	ends = ask_members(fs, secret) && is_beyond_previous;
	if (ends || strcmp(secret, list->texts[0] + strlen(MARK)) != 0)
		rv = store(fs, secret, !ends);
	if (rv && rv != last_error)
		fsd_log('W', "cannot write the cluster's new secret yet file=%s error=\"%s\"",
			own_file, strerror(-rv));
	last_error = rv;
	return ends && !rv;
}

static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_secret_list list;

	is_beyond_previous = rlog_format_needed(wrep_log(fs->wrep)) > RLOG_FORMAT_OLDEST;
	if (is_converting && load(&list) &&
	    (is_marked(&list) ? convert(fs, &list) : is_beyond_previous)) {
		if (!keeps_plain)
			rlog_tls_end_plain(fs->daemon->tls);
		is_converting = false;
		fsd_log('I', "the cluster has converted itself to a generated secret file=%s",
			own_file);
	}
	explicit_bzero(&list, sizeof(list));
	return is_converting || !is_beyond_previous ? LOOK_MS : FSD_TASK_IDLE;
}

void fsd_plain_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, look, fs, 0);
}

void fsd_plain_stop(void)
{
	fsd_task_stop(&task);
}
