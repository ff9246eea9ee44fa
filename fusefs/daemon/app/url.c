/* See url.h. */
#include "daemon/app/url.h"

#include <stdatomic.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/values.h"
#include "daemon/app/application.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/settings.h"
#include "scope.h"

#define LASTING_MS 30000
#define ARRIVAL_MS \
	62000	       /* for clients to follow a move, as by a DNS record with a TTL of a minute */
#define VALID_MS 65000 /* outlasts one lost report; those of a failure come more often */

enum way { NO_WAY, BY_ADDRESS, BY_NAME }; /* the setting stores these numbers */

static json_t *hash_of(const json_t *request)
{
	const char *url = fsd_text_at(request, "url");

	return fsd_hex_json(16, XXH3_64bits(url, strlen(url)));
}

static json_t *read_setting(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, FSD_URL_SETTING, text) ? json_loads(text, 0, NULL) : NULL;
}

/* The best way by which the request's URL has ever answered that node. */
static enum way known_way(const struct fsd *fs, const json_t *request, uint64_t node)
{
	json_auto_t *all = read_setting(fs);
	json_auto_t *hash = hash_of(request), *id = fsd_hex_json(8, node);

	return json_equal(fsd_at(all, "url"), hash)
		       ? (enum way)MIN(fsd_number_at(all, json_string_value(id)), BY_NAME)
		       : NO_WAY;
}

/* Stores this node's way beside those of the other members. If that fails, or another member's write undoes it, the next answer
 * repeats it. */
static void remember(struct fsd *fs, const json_t *request, enum way way)
{
	json_auto_t *before = read_setting(fs);
	json_auto_t *all = json_pack("{s:o, s:O?}", "url", hash_of(request), "resolved",
				     fsd_at(way == BY_NAME ? request : before, "resolved"));
	AUTO_FREE char *text = NULL;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];
		json_auto_t *id = fsd_hex_json(8, m->id);

		json_object_set_new(all, json_string_value(id),
				    json_integer(m->is_self ? way : known_way(fs, request, m->id)));
	}
	text = json_dumps(all, JSON_COMPACT);
	if (text)
		fsd_setting_set(fs, FSD_URL_SETTING, text);
}

/* A leader's request may never leave its machine. So its answer counts only as far as one has reached another member,
 * and by the name only if that led to the same addresses there. */
static json_t *learn_as_leader(struct fsd *fs, const json_t *request, enum way answered)
{
	const enum way remembered = known_way(fs, request, fs->daemon->identity.node);
	json_auto_t *setting = read_setting(fs);
	enum way of_any = NO_WAY;
	struct rlog_status status;

	if (answered == BY_NAME &&
	    !json_equal(fsd_at(request, "resolved"), fsd_at(setting, "resolved")))
		answered = NO_WAY;
	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		of_any = MAX(of_any, known_way(fs, request, status.members[i].id));
	if (MIN(answered, of_any) > remembered)
		remember(fs, request, MIN(answered, of_any));
	return json_pack("{s:b}", "is_known", remembered == BY_NAME);
}

/* The first floating address of the leader, as a new string; or NULL. */
static json_t *floating_address(const struct fsd *fs)
{
	json_auto_t *facts = NULL;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id == status.view.leader_id)
			facts = fsd_facts_of(&status.members[i]);
	return json_incref(json_array_get(fsd_at(facts, "address.addresses"), 0));
}

/* Notes the outcome of a request that began at `began_ms`. Returns whether the failure is a lasting one. */
static bool is_lasting(bool is_failing, uint64_t began_ms)
{
	static _Atomic uint64_t failing_since_ms;
	const uint64_t running_since_ms = fsd_application_running_since_ms();

	if (!is_failing || !failing_since_ms) {
		failing_since_ms = is_failing ? began_ms : 0;
		return false;
	}
	return running_since_ms && began_ms >= running_since_ms + ARRIVAL_MS &&
	       rlog_clock_ms() >= failing_since_ms + LASTING_MS;
}

/* Notes the outcome of a request that began at `began_ms`. Returns whether the present instance has answered any. */
static bool has_answered_here(bool has_answered, uint64_t began_ms)
{
	static _Atomic uint64_t answered_ms;
	const uint64_t running_since_ms = fsd_application_running_since_ms();

	if (has_answered)
		answered_ms = began_ms;
	return running_since_ms && answered_ms >= running_since_ms;
}

json_t *fsd_url_answer(struct fsd *fs, const json_t *request)
{
	const enum way way = fsd_flag_at(request, "by_name") ? BY_NAME : BY_ADDRESS;
	/* A name from /etc/hosts, or one that leads to loopback here, shows nothing about the clients' way. */
	const enum way best = fsd_flag_at(request, "is_local") ? BY_ADDRESS : BY_NAME;
	const enum way remembered = known_way(fs, request, fs->daemon->identity.node);
	const enum way known = MIN(remembered, best);
	const uint64_t now_ms = rlog_clock_ms();
	const uint64_t began_ms = now_ms - MIN(fsd_number_at(request, "took_ms"), now_ms - 1);
	const bool has_answered = !fsd_string_at(request, "cause");
	const bool is_failing = !has_answered && known >= way;
	json_auto_t *address =
		!has_answered && way == BY_NAME && known != BY_NAME ? floating_address(fs) : NULL;
	json_auto_t *fact = NULL;
	struct rlog_status status;

	if (address)
		return json_pack("{s:O}", "try", address);
	if (fsd_flag_at(request, "leads"))
		return learn_as_leader(fs, request, has_answered ? way : NO_WAY);
	fact = json_pack("{s:O?, s:s, s:b, s:O?, s:I, s:b, s:b}", "host", fsd_at(request, "host"),
			 "state",
			 has_answered ? "answers"
			 : is_failing ? "fails"
				      : "not-checked",
			 "by_name", way == BY_NAME, "cause", fsd_at(request, "cause"), "at",
			 (json_int_t)time(NULL), "is_lasting",
			 (int)is_lasting(is_failing, began_ms), "has_answered_here",
			 (int)has_answered_here(has_answered, began_ms));
	rlog_status(wrep_log(fs->wrep), &status);
	json_object_set_new(fact, "term", fsd_number_json(status.view.term));
	if (has_answered && way > remembered)
		remember(fs, request, way);
	fsd_facts_put("url", fact, is_failing ? VALID_MS / 2 : VALID_MS);
	return json_pack("{s:b}", "is_failing", (int)is_failing);
}
