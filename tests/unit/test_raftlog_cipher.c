/* Both ways of sending on an encrypted connection, the loop's cipher and a relay, update their keys. The receiver is
 * plain OpenSSL, as on a node of an earlier release. */
#include <openssl/ssl.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "../rig/soak.h"
#include "net/cipher.h"
#include "tls.h"

/* By default a session begins with its first key nearly used up. */
#define FIRST_KEY_RECORDS ROUNDS(100, RLOG_RECORDS_PER_KEY)
#define UPDATES ROUNDS(1, 2)
#define RECORDS (FIRST_KEY_RECORDS + ROUNDS(1000, RLOG_RECORDS_PER_KEY + 1))

__typeof__(rlog_session_new) __real_rlog_session_new, __wrap_rlog_session_new;

struct rlog_session *__wrap_rlog_session_new(struct rlog_tls *tls, int fd, bool accepted)
{
	struct rlog_session *session = __real_rlog_session_new(tls, fd, accepted);

	if (session)
		session->records = RLOG_RECORDS_PER_KEY - FIRST_KEY_RECORDS;
	return session;
}

struct link {
	struct rlog_tls *tls;
	struct rlog_session *receiver;
	int sender_fd;
	unsigned updates;
};

static int read_secrets(void *ctx, struct rlog_secret_list *out, char errmsg[RLOG_ERRMSG_SIZE])
{
	*out = (struct rlog_secret_list){1, {"the secret of a test, and of nothing else"}};
	errmsg[0] = 0;
	return 0;
}

static void on_log(void *ctx, char level, const char *line)
{
	print_message("%s\n", line);
}

static void on_message(int is_sent, int version, int type, const void *bytes, size_t len, SSL *ssl,
		       void *link)
{
	if (type == SSL3_RT_HANDSHAKE && *(const uint8_t *)bytes == SSL3_MT_KEY_UPDATE)
		((struct link *)link)->updates++;
}

static int set_up(void **state)
{
	const struct rlog_tls_config config = {.read_secrets = read_secrets, .log = on_log};
	static struct link link;
	char errmsg[RLOG_ERRMSG_SIZE];
	int ends[2];

	link = (struct link){0};
	assert_int_equal(rlog_tls_open(&link.tls, &config, errmsg), 0);
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	link.sender_fd = ends[0];
	link.receiver = rlog_session_new(link.tls, ends[1], true);
	*state = &link;
	return 0;
}

static int tear_down(void **state)
{
	struct link *link = *state;

	close(link->sender_fd);
	rlog_session_free(link->receiver);
	rlog_tls_free(link->tls);
	return 0;
}

static void accept_sender(struct link *link)
{
	assert_true(rlog_session_establish(link->receiver));
	SSL_set_msg_callback(link->receiver->ssl, on_message);
	SSL_set_msg_callback_arg(link->receiver->ssl, link);
}

static void expect(struct link *link, uint32_t number)
{
	uint32_t received;

	assert_int_equal(SSL_read(link->receiver->ssl, &received, sizeof received),
			 sizeof received);
	assert_int_equal(received, number);
}

static void cipher_updates_its_key(void **state)
{
	struct link *link = *state;
	struct rlog_handshake *handshake;
	struct rlog_cipher *cipher;
	struct pollfd signal = {.events = POLLIN};

	signal.fd = rlog_handshake_begin(&handshake, link->tls, link->sender_fd, false, 0);
	accept_sender(link);
	assert_int_equal(poll(&signal, 1, -1), 1);
	link->sender_fd = rlog_handshake_result(handshake, &cipher);
	for (uint32_t i = 0; i < RECORDS; i++) {
		struct iovec out;

		assert_int_equal(rlog_cipher_seal(cipher, &(struct iovec){&i, sizeof i}, 1),
				 sizeof i);
		out = rlog_cipher_output(cipher);
		assert_int_equal(write(link->sender_fd, out.iov_base, out.iov_len), out.iov_len);
		assert_true(rlog_cipher_sent(cipher, out.iov_len));
		expect(link, i);
	}
	assert_int_equal(link->updates, UPDATES);
	rlog_cipher_free(cipher);
	rlog_handshake_free(handshake);
	close(signal.fd);
}

static void relay_updates_its_key(void **state)
{
	struct link *link = *state;

	link->sender_fd = rlog_tls_wrap(link->tls, link->sender_fd, false);
	accept_sender(link);
	for (uint32_t i = 0; i < FIRST_KEY_RECORDS + 1; i++) {
		assert_int_equal(write(link->sender_fd, &i, sizeof i), sizeof i);
		expect(link, i);
	}
	assert_int_equal(link->updates, 1);
}

static void relay_follows_the_update_of_its_peer(void **state)
{
	struct link *link = *state;
	char byte = 0;

	link->sender_fd = rlog_tls_wrap(link->tls, link->sender_fd, false);
	accept_sender(link);
	link->receiver->records = RLOG_RECORDS_PER_KEY;
	assert_int_equal(rlog_session_write(link->receiver, "x", 1), 1);
	assert_int_equal(read(link->sender_fd, &byte, 1), 1);
	assert_int_equal(byte, 'x');
	assert_int_equal(link->updates, 1);
}

/* A relay may still be running then. */
static void openssl_works_until_the_process_ends(void)
{
	if (OPENSSL_init_crypto(0, NULL))
		return;
	fputs("OpenSSL has freed its state at exit\n", stderr);
	_exit(1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(cipher_updates_its_key),
		TEST(relay_updates_its_key),
		TEST(relay_follows_the_update_of_its_peer),
	};

	signal(SIGPIPE, SIG_IGN); /* as the daemon does: a relay may write when its peer has gone */
	atexit(openssl_works_until_the_process_ends);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
