/* Tokens: their text, their handshake, and the policy that makes each good once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "net/session.h"
#include "wire/profile.h"

#define OLD "the first secret of a test, 0123456789"
#define NEW "the second secret of a test, 0123456789"

enum { CLUSTER = 77, CLAIM = 0xf00d, NOON = 1800000000 };

static const struct rlog_token sample = {.ticket = {100, 0, NOON}, .key = {1, 2, 3}, .address_count = 2, .addresses = {"10.0.0.1:7000", "[fd00::2]:7000"}};

static void text_is_read_as_it_was_printed(void **)
{
	struct rlog_token read = {};
	char text[RLOG_TOKEN_TEXT];

	rlog_token_print(&sample, text);
	assert_true(rlog_token_parse(text, &read));
	assert_memory_equal(&read.ticket, &sample.ticket, sizeof read.ticket);
	assert_memory_equal(read.key, sample.key, sizeof read.key);
	assert_int_equal(read.address_count, 2);
	assert_string_equal(read.addresses[1], sample.addresses[1]);
}

static void text_that_is_cut_or_changed_anywhere_is_refused(void **)
{
	struct rlog_token read;
	char text[RLOG_TOKEN_TEXT];

	rlog_token_print(&sample, text);
	for (size_t i = strlen(text); i-- > 0;) {
		const char kept = text[i];

		text[i] = kept == '1' ? '2' : '1';
		assert_false(rlog_token_parse(text, &read));
		text[i] = 0;
		assert_false(rlog_token_parse(text, &read));
		text[i] = kept;
	}
}

/* ---- the handshake ---- */

static int read_secrets(void *list, struct rlog_secret_list *out, char errmsg[RLOG_ERRMSG_SIZE])
{
	*out = *(struct rlog_secret_list *)list;
	errmsg[0] = 0;
	return 0;
}

static void on_log(void *, char, const char *line)
{
	print_message("%s\n", line);
}

static struct rlog_tls *open_tls(struct rlog_secret_list *list, const struct rlog_token *token)
{
	const struct rlog_tls_config config = {.token = token, .read_secrets = list ? read_secrets : NULL, .log = on_log, .ctx = list};
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_tls *tls;

	assert_int_equal(rlog_tls_open(&tls, &config, errmsg), 0);
	return tls;
}

static bool admits(struct rlog_tls *member, uint64_t cluster_id, const struct rlog_token *token)
{
	struct rlog_tls *guest = open_tls(NULL, token);
	struct rlog_session *session;
	bool is_admitted;
	int ends[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	ends[0] = rlog_tls_wrap(guest, ends[0], false);
	session = rlog_session_new(member, ends[1], true);
	session->cluster_id = cluster_id;
	is_admitted = rlog_session_establish(session);
	assert_int_equal(session->guest.secrets != NULL, is_admitted);
	if (is_admitted)
		assert_memory_equal(session->guest.secrets->data, OLD "\n" NEW "\n", sizeof OLD + sizeof NEW);
	rlog_session_free(session);
	close(ends[0]);
	rlog_tls_free(guest);
	return is_admitted;
}

static void handshake_needs_the_cluster_its_newest_secret_and_the_ticket(void **)
{
	static struct rlog_secret_list both = {2, {OLD, NEW}}, old = {1, {OLD}};
	struct rlog_tls *member = open_tls(&both, NULL), *removed = open_tls(&old, NULL);
	struct rlog_token token = sample;

	assert_int_equal(rlog_tls_sign(member, CLUSTER, &token), 0);
	assert_true(admits(member, CLUSTER, &token));
	assert_false(admits(member, CLUSTER + 1, &token));
	assert_false(admits(member, 0, &token));
	token.ticket.expires++;
	assert_false(admits(member, CLUSTER, &token));
	assert_int_equal(rlog_tls_sign(removed, CLUSTER, &token), 0);
	assert_false(admits(member, CLUSTER, &token));
	rlog_tls_free(member);
	rlog_tls_free(removed);
}

/* ---- the policy ---- */

static enum rlog_token_state judge(struct rlog_policy policy, uint64_t claim)
{
	return rlog_policy_judge(&policy, &sample.ticket, claim, NOON - 1);
}

static struct rlog_policy used_by(uint64_t claim)
{
	return rlog_policy_with_used((struct rlog_policy){}, (struct rlog_used_token){sample.ticket.serial, claim});
}

static void policy_admits_only_the_first_node_again(void **)
{
	const struct rlog_policy none = {};

	assert_int_equal(judge(none, CLAIM), RLOG_TOKEN_VALID);
	assert_int_equal(judge(used_by(CLAIM), CLAIM), RLOG_TOKEN_VALID);
	assert_int_equal(judge(rlog_policy_merge(none, used_by(CLAIM)), CLAIM + 1), RLOG_TOKEN_USED);
	assert_int_equal(judge(used_by(0), 0), RLOG_TOKEN_USED);
	assert_int_equal(judge(rlog_policy_merge(used_by(CLAIM + 1), used_by(CLAIM)), CLAIM), RLOG_TOKEN_USED);
	assert_int_equal(rlog_policy_judge(&none, &sample.ticket, CLAIM, NOON), RLOG_TOKEN_EXPIRED);
	assert_int_equal(judge(rlog_policy_merge(none, rlog_policy_with_new_round(none)), CLAIM), RLOG_TOKEN_VOID);
}

static void policy_never_revives_a_token_that_it_forgets(void **)
{
	struct rlog_wire_profile told = {.version = "12345678901234567890123"}, heard;
	struct rlog_policy merged;
	struct rlog_note note;

	for (uint64_t i = 1; i <= RLOG_USED_TOKENS_MAX; i++) {
		assert_int_equal(judge(told.policy, CLAIM), RLOG_TOKEN_VALID);
		told.policy = rlog_policy_with_used(told.policy, (struct rlog_used_token){sample.ticket.serial + i, i});
	}
	rlog_profile_write(&told, &note);
	assert_true(rlog_profile_read(&note, &heard));
	merged = rlog_policy_merge(used_by(CLAIM), heard.policy);
	assert_true(rlog_policy_equal(merged, rlog_policy_merge(told.policy, used_by(CLAIM))));
	assert_int_equal(judge(merged, CLAIM + 1), RLOG_TOKEN_VOID);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(text_is_read_as_it_was_printed),
		cmocka_unit_test(text_that_is_cut_or_changed_anywhere_is_refused),
		cmocka_unit_test(handshake_needs_the_cluster_its_newest_secret_and_the_ticket),
		cmocka_unit_test(policy_admits_only_the_first_node_again),
		cmocka_unit_test(policy_never_revives_a_token_that_it_forgets),
	};

	(void)signal(SIGPIPE, SIG_IGN);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
