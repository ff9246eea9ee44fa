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
#include "base/values.h"
#include "daemon/daemon.h"
#include "durable.h"
#include "migrate/migration.h"
#include "scope.h"

#define PROVISIONAL "provisional secret of cluster "
#define DIGITS 64 /* of a generated secret */
#define LOOK_MS 1000

static struct fsd_task task;
static fsd_plain_call_fn *call_members;
static char own_file[PATH_MAX + 32]; /* empty: an option decides */
static bool keeps_plain;	     /* --tls-also-plain */
static atomic_bool is_converting, is_beyond_previous;

/* ---- the file ---- */

static void generate(char out[DIGITS + 1])
{
	for (size_t at = 0; at < DIGITS; at += 16)
		(void)snprintf(out + at, 17, "%016" PRIx64, fsd_identity_random64());
}

/* Replaces the file by these secrets. Either may be NULL. Returns 0 or -errno. */
static int store(int state_fd, const char *first, const char *second)
{
	char text[2 * RLOG_SECRET_SIZE + 1];
	const int len = snprintf(text, sizeof(text), "%s%s%s%s", first ? first : "",
				 first ? "\n" : "", second ? second : "", second ? "\n" : "");
	const int rv = rlog_replace_file(state_fd, FSD_SECRET_FILE ".new", FSD_SECRET_FILE, text,
					 (size_t)len);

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

static bool is_provisional(const struct rlog_secret_list *list)
{
	return !strncmp(list->texts[0], PROVISIONAL, strlen(PROVISIONAL));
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
	if (m.is_alone && m.held != RLOG_FORMAT_OLDEST)
		generate(secret);
	else
		(void)snprintf(secret, sizeof(secret), PROVISIONAL "%016" PRIx64,
			       identity->cluster);
	rv = store(st->fs->daemon->state_fd, secret, NULL);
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
	is_converting = load(&list) && is_provisional(&list);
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

json_t *fsd_plain_perform(void)
{
	struct rlog_secret_list list;
	json_t *answer = json_object();
	const bool is_read = load(&list);

	if (is_read && !is_provisional(&list))
		json_object_set_new(answer, "done", json_true());
	else if (is_read && list.count > 1)
		json_object_set_new(answer, "secret", json_string(list.texts[list.count - 1]));
	explicit_bzero(&list, sizeof(list));
	return answer;
}

/* Lowers `newest`, which may be empty, to the smallest of the members' new secrets. Returns whether all members had it before,
 * or are done. */
static bool ask_members(struct fsd *fs, char newest[RLOG_SECRET_SIZE])
{
	json_auto_t *request =
		json_pack("{s:{s:s}, s:i}", "call", "name", "conversion", "wait_ms", LOOK_MS);
	json_auto_t *answer = call_members(fs, request);
	json_t *replies = json_object_get(answer, "replies"), *reply;
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	bool all_agree = newest[0] && json_object_size(replies) &&
			 json_object_size(replies) == rlog_contacts(wrep_log(fs->wrep), members);
	const char *node;

	json_object_foreach(replies, node, reply)
	{
		const char *other = fsd_text_at(reply, "secret");

		all_agree &= fsd_flag_at(reply, "done") || !strcmp(other, newest);
		if (strlen(other) == DIGITS && strspn(other, "0123456789abcdef") == DIGITS &&
		    (!newest[0] || strcmp(other, newest) < 0))
			memcpy(newest, other, DIGITS + 1);
	}
	return all_agree;
}

/* Takes the next step. Returns whether the provisional secret is gone. */
static bool convert(struct fsd *fs, const struct rlog_secret_list *list)
{
	static int last_error;
	const char *before = list->count > 1 ? list->texts[list->count - 1] : "";
	char newest[RLOG_SECRET_SIZE];
	bool retires;
	int rv = 0;

	(void)snprintf(newest, sizeof(newest), "%s", before);
	retires = ask_members(fs, newest);
	if (!newest[0])
		generate(newest);
	if (retires || strcmp(newest, before) != 0)
		rv = store(fs->daemon->state_fd, retires ? NULL : list->texts[0], newest);
	explicit_bzero(newest, sizeof(newest));
	if (rv && rv != last_error)
		fsd_log('W', "cannot replace the provisional secret yet file=%s error=\"%s\"",
			own_file, strerror(-rv));
	last_error = rv;
	return retires && !rv;
}

static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_secret_list list;

	if (rlog_format_needed(wrep_log(fs->wrep)) <= RLOG_FORMAT_OLDEST)
		return LOOK_MS;
	is_beyond_previous = true;
	if (is_converting && load(&list) && (!is_provisional(&list) || convert(fs, &list))) {
		if (!keeps_plain)
			rlog_tls_end_plain(fs->daemon->tls);
		is_converting = false;
		fsd_log('I', "the cluster has converted itself to a generated secret file=%s",
			own_file);
	}
	explicit_bzero(&list, sizeof(list));
	return is_converting ? LOOK_MS : FSD_TASK_IDLE;
}

void fsd_plain_start(struct fsd *fs, fsd_plain_call_fn *call)
{
	call_members = call;
	fsd_task_start(&task, FSD_ON_WORKER, look, fs, 0);
}

void fsd_plain_stop(void)
{
	fsd_task_stop(&task);
}
