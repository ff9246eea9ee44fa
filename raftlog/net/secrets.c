/* Turns shared secrets into pre-shared keys of TLS 1.3, and follows their source.
 *
 * HKDF-SHA384 (RFC 5869) derives a key and a public name from each secret. The dialling side offers one name in its
 * ClientHello, and the accepting side looks it up. OpenSSL does the rest in mode psk_dhe_ke: both sides prove that
 * they have the key, and an ephemeral key exchange keeps recorded traffic private if the secret leaks later. A client
 * that offers no known name gets an alert and nothing else.
 *
 * A token (token.h) is such a key too. Its name is "dqlT" and its ticket. The accepting side derives its key from that name,
 * the cluster ID and the key of the newest secret. An older secret does not count: during a rotation, a token would give the
 * new secret to the holder of the old one.
 *
 * The labels, the sizes and the cipher suite below are part of the protocol between nodes.
 */
#include "net/secrets.h"

#include <errno.h>
#include <openssl/core_names.h>
#include <openssl/kdf.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include "bytes.h"
#include "guarded.h"

#define NAME_LABEL "dqlitefs psk identity 1"
#define KEY_LABEL "dqlitefs psk key 1"
#define TOKEN_LABEL "dqlitefs token key 1"
#define CIPHER_SUITE "TLS_AES_256_GCM_SHA384"
#define READ_INTERVAL_MS 250

static const uint8_t cipher_suite_id[2] = {0x13, 0x02};
static const uint8_t ticket_prefix[RLOG_TICKET_PREFIX_BYTES] = {'d', 'q', 'l', 'T'};

struct rlog_secrets {
	/* const */
	struct rlog_tls_config config;
	SSL_CTX *context;
	struct rlog_ticket ticket; /* without `config.read_secrets`; the only key is the token's */

	/* The names of `keys` once more, under a lock that is never held during a read of the source. */
	_Atomic uint64_t generation; /* changes with `keys` and `names`, under both locks */
	pthread_mutex_t names_lock;  /* after `lock` */
	struct rlog_key names[RLOG_SECRETS_MAX] GUARDED_BY(names_lock);
	unsigned name_count GUARDED_BY(names_lock);

	pthread_mutex_t lock;
	struct rlog_key keys[RLOG_SECRETS_MAX] GUARDED_BY(lock); /* the newest first */
	unsigned count GUARDED_BY(lock);
	struct rlog_secret_list list GUARDED_BY(lock); /* from which they are derived */
	uint64_t read_ms GUARDED_BY(lock);
	char warning[RLOG_ERRMSG_SIZE] GUARDED_BY(lock);
};

/* ---- keys ---------------------------------------------------------------------------------- */

static bool hkdf(struct iovec key, struct iovec info, uint8_t *out, size_t out_bytes)
{
	EVP_KDF *kdf = EVP_KDF_fetch(NULL, OSSL_KDF_NAME_HKDF, NULL);
	EVP_KDF_CTX *ctx = kdf != NULL ? EVP_KDF_CTX_new(kdf) : NULL;
	const OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)"SHA384", 0),
		OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, key.iov_base, key.iov_len),
		OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info.iov_base, info.iov_len),
		OSSL_PARAM_construct_end(),
	};
	const bool good = ctx != NULL && EVP_KDF_derive(ctx, out, out_bytes, params) == 1;

	EVP_KDF_CTX_free(ctx);
	EVP_KDF_free(kdf);
	return good;
}

static bool derive(const char *secret, const char *label, uint8_t *out, size_t out_bytes)
{
	return hkdf((struct iovec){(char *)secret, strlen(secret)},
		    (struct iovec){(char *)label, strlen(label)}, out, out_bytes);
}

static bool derive_token_key(const struct rlog_keyring *ring,
			     const uint8_t ticket[RLOG_TICKET_BYTES],
			     uint8_t out[RLOG_TOKEN_KEY_BYTES])
{
	uint8_t info[sizeof TOKEN_LABEL + 8 + RLOG_TICKET_BYTES];

	memcpy(info, TOKEN_LABEL, sizeof TOKEN_LABEL);
	rlog_put64(info + sizeof TOKEN_LABEL, ring->cluster_id);
	memcpy(info + sizeof TOKEN_LABEL + 8, ticket, RLOG_TICKET_BYTES);
	return hkdf((struct iovec){(void *)ring->keys[0].bytes, sizeof ring->keys[0].bytes},
		    (struct iovec){info, sizeof info}, out, RLOG_TOKEN_KEY_BYTES);
}

/* Reads the shared secrets into `list`, and derives a pre-shared key from each, newest first. Returns false with a line in
 * `errmsg`. */
static bool read_keys(const struct rlog_tls_config *config, struct rlog_secret_list *list,
		      struct rlog_keyring *out, char errmsg[RLOG_ERRMSG_SIZE])
{
	bool good = config->read_secrets(config->ctx, list, errmsg) == 0;

	*out = (struct rlog_keyring){.count = list->count};
	for (unsigned i = 0; good && i < list->count; i++) {
		struct rlog_key *key = &out->keys[list->count - 1 - i];

		good = derive(list->texts[i], NAME_LABEL, key->name, sizeof key->name) &&
		       derive(list->texts[i], KEY_LABEL, key->bytes, sizeof key->bytes);
		if (!good)
			snprintf(errmsg, RLOG_ERRMSG_SIZE,
				 "OpenSSL cannot derive a key with HKDF-SHA384: check its "
				 "configuration");
	}
	return good;
}

static void adopt(struct rlog_secrets *s, const struct rlog_secret_list *list,
		  const struct rlog_keyring *ring) REQUIRES(s->lock)
{
	s->list = *list;
	memcpy(s->keys, ring->keys, sizeof s->keys);
	s->count = ring->count;
	pthread_mutex_lock(&s->names_lock);
	for (unsigned i = 0; i < ring->count; i++)
		memcpy(s->names[i].name, ring->keys[i].name, sizeof s->names[i].name);
	s->name_count = ring->count;
	atomic_fetch_add(&s->generation, 1);
	pthread_mutex_unlock(&s->names_lock);
}

static void follow_source(struct rlog_secrets *s) REQUIRES(s->lock)
{
	char errmsg[RLOG_ERRMSG_SIZE], line[2 * RLOG_ERRMSG_SIZE];
	struct rlog_secret_list list = {0};
	struct rlog_keyring ring;

	if (s->config.read_secrets == NULL || rlog_clock_ms() - s->read_ms < READ_INTERVAL_MS)
		return;
	s->read_ms = rlog_clock_ms();
	if (read_keys(&s->config, &list, &ring, errmsg)) {
		s->warning[0] = 0;
		if (CRYPTO_memcmp(ring.keys, s->keys, sizeof s->keys) != 0) {
			adopt(s, &list, &ring);
			snprintf(line, sizeof line, "the secret file has changed secrets=%u",
				 s->count);
			s->config.log(s->config.ctx, 'I', line);
		}
	} else if (strcmp(errmsg, s->warning) != 0) {
		memcpy(s->warning, errmsg, sizeof errmsg);
		snprintf(line, sizeof line, "the previous secret stays in use: %s", errmsg);
		s->config.log(s->config.ctx, 'E', line);
	}
	OPENSSL_cleanse(&list, sizeof list);
	OPENSSL_cleanse(&ring, sizeof ring);
}

void rlog_secrets_keyring(struct rlog_secrets *s, struct rlog_keyring *out)
{
	pthread_mutex_lock(&s->lock);
	follow_source(s);
	*out = (struct rlog_keyring){.count = s->count, .generation = atomic_load(&s->generation)};
	memcpy(out->keys, s->keys, sizeof s->keys);
	pthread_mutex_unlock(&s->lock);
	out->has_ticket = s->config.read_secrets == NULL;
	memcpy(out->ticket_name, ticket_prefix, sizeof ticket_prefix);
	rlog_ticket_write(&s->ticket, out->ticket_name + sizeof ticket_prefix);
}

bool rlog_secrets_sign(struct rlog_secrets *s, uint64_t cluster_id, struct rlog_token *token)
{
	uint8_t ticket[RLOG_TICKET_BYTES];
	struct rlog_keyring ring;
	bool good;

	rlog_secrets_keyring(s, &ring);
	ring.cluster_id = cluster_id;
	rlog_ticket_write(&token->ticket, ticket);
	good = derive_token_key(&ring, ticket, token->key);
	OPENSSL_cleanse(&ring, sizeof ring);
	return good;
}

struct rlog_buf *rlog_secrets_text(struct rlog_secrets *s, const struct rlog_keyring *ring)
{
	struct rlog_buf *text = NULL;
	size_t len = 0;

	pthread_mutex_lock(&s->lock);
	for (unsigned i = 0; i < s->list.count; i++)
		len += strlen(s->list.texts[i]) + 1;
	if (atomic_load(&s->generation) == ring->generation)
		text = rlog_buf_new(len);
	len = 0;
	for (unsigned i = 0; text != NULL && i < s->list.count; i++) {
		const size_t part = strlen(s->list.texts[i]);

		memcpy(text->data + len, s->list.texts[i], part);
		len += part;
		text->data[len++] = '\n';
	}
	pthread_mutex_unlock(&s->lock);
	return text;
}

void rlog_secrets_state(struct rlog_secrets *s, struct rlog_tls_state *out)
{
	pthread_mutex_lock(&s->lock);
	follow_source(s);
	out->secret_count = s->count;
	for (unsigned i = 0; i < s->count; i++)
		out->fingerprints[i] = rlog_get_be32(s->keys[s->count - 1 - i].name);
	memcpy(out->secret_warning, s->warning, sizeof s->warning);
	pthread_mutex_unlock(&s->lock);
}

/* Returns the position of the key with that name, or `count` if there is none. */
static unsigned find_key(const struct rlog_key *keys, unsigned count, const uint8_t *name)
{
	unsigned i = 0;

	while (i < count && CRYPTO_memcmp(keys[i].name, name, sizeof keys[i].name) != 0)
		i++;
	return i;
}

bool rlog_secrets_still_have(struct rlog_secrets *s, struct rlog_keyring *ring)
{
	bool found;

	if (atomic_load(&s->generation) == ring->generation)
		return true;
	pthread_mutex_lock(&s->names_lock);
	found = find_key(s->names, s->name_count, ring->keys[ring->chosen].name) < s->name_count;
	if (found)
		ring->generation = atomic_load(&s->generation);
	pthread_mutex_unlock(&s->names_lock);
	return found;
}

/* ---- the handshake ------------------------------------------------------------------------- */

/* Wraps a pre-shared key in a new session to resume, which is how OpenSSL takes it. Returns NULL on failure. */
static SSL_SESSION *session_of(SSL *ssl, const struct rlog_key *key)
{
	const SSL_CIPHER *cipher = SSL_CIPHER_find(ssl, cipher_suite_id);
	SSL_SESSION *session = SSL_SESSION_new();

	if (session != NULL && cipher != NULL &&
	    SSL_SESSION_set1_master_key(session, key->bytes, sizeof key->bytes) == 1 &&
	    SSL_SESSION_set_cipher(session, cipher) == 1 &&
	    SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION) == 1)
		return session;
	SSL_SESSION_free(session);
	return NULL;
}

static int offer_key(SSL *ssl, const EVP_MD *digest, const unsigned char **name, size_t *name_bytes,
		     SSL_SESSION **session)
{
	const struct rlog_keyring *ring = SSL_get_app_data(ssl);
	const struct rlog_key *key = &ring->keys[ring->chosen];

	*name = ring->has_ticket ? ring->ticket_name : key->name;
	*name_bytes = ring->has_ticket ? sizeof ring->ticket_name : sizeof key->name;
	*session = session_of(ssl, key);
	return *session != NULL;
}

/* Returns the session for the token that the peer has named, or NULL on failure. */
static SSL_SESSION *session_of_ticket(SSL *ssl, const struct rlog_keyring *ring)
{
	struct rlog_key key = {0};
	SSL_SESSION *session =
		derive_token_key(ring, ring->ticket_name + sizeof ticket_prefix, key.bytes)
			? session_of(ssl, &key)
			: NULL;

	OPENSSL_cleanse(&key, sizeof key);
	return session;
}

/* OpenSSL's callback that finds the pre-shared key which a peer names. Without one, the handshake continues with
 * certificates, if this node has any. */
static int accept_key(SSL *ssl, const unsigned char *name, size_t name_bytes, SSL_SESSION **session)
{
	struct rlog_keyring *ring = SSL_get_app_data(ssl);
	const unsigned found = name_bytes == sizeof ring->keys[0].name
				       ? find_key(ring->keys, ring->count, name)
				       : ring->count;

	/* OpenSSL does not tell which of several names it has used. So after a token, any other name ends the handshake. */
	if (ring->has_ticket && (name_bytes != sizeof ring->ticket_name ||
				 memcmp(name, ring->ticket_name, name_bytes) != 0))
		return 0;
	ring->has_ticket = ring->cluster_id != 0 && name_bytes == sizeof ring->ticket_name &&
			   memcmp(name, ticket_prefix, sizeof ticket_prefix) == 0;
	if (ring->has_ticket) {
		memcpy(ring->ticket_name, name, name_bytes);
		ring->chosen = 0;
		*session = session_of_ticket(ssl, ring);
		return *session != NULL;
	}
	*session = NULL;
	if (found == ring->count)
		return 1;
	ring->chosen = found;
	*session = session_of(ssl, &ring->keys[found]);
	return *session != NULL;
}

bool rlog_secrets_use(SSL *ssl, struct rlog_keyring *ring, bool accepted)
{
	static const unsigned char context[] = "dqlitefs";

	/* The system's OpenSSL configuration could allow a handshake without forward secrecy. */
	SSL_clear_options(ssl, SSL_OP_ALLOW_NO_DHE_KEX);
	if (SSL_set_app_data(ssl, ring) != 1 || SSL_set_ciphersuites(ssl, CIPHER_SUITE) != 1)
		return false;
	if (!accepted) {
		SSL_set_psk_use_session_callback(ssl, offer_key);
		return true;
	}
	SSL_set_psk_find_session_callback(ssl, accept_key);
	/* A server that verifies its peers resumes no session without this. */
	return SSL_set_session_id_context(ssl, context, sizeof context - 1) == 1;
}

SSL_CTX *rlog_secrets_context(struct rlog_secrets *s)
{
	SSL_CTX_up_ref(s->context);
	return s->context;
}

/* ---- life ---------------------------------------------------------------------------------- */

int rlog_secrets_open(struct rlog_secrets **out, const struct rlog_tls_config *config,
		      char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_secrets *s = calloc(1, sizeof *s);
	struct rlog_secret_list list = {0};
	struct rlog_keyring ring = {.count = 1};
	int rv = -ENOMEM;

	snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory");
	if (s == NULL)
		return rv;
	pthread_mutex_init(&s->lock, NULL);
	pthread_mutex_init(&s->names_lock, NULL);
	s->config = *config;
	s->context = SSL_CTX_new(TLS_method());
	if (config->token != NULL) {
		s->ticket = config->token->ticket;
		memcpy(ring.keys[0].bytes, config->token->key, RLOG_TOKEN_KEY_BYTES);
	}
	if (s->context != NULL)
		rv = config->token != NULL || read_keys(config, &list, &ring, errmsg) ? 0 : -EINVAL;
	if (rv == 0) {
		pthread_mutex_lock(&s->lock);
		adopt(s, &list, &ring);
		pthread_mutex_unlock(&s->lock);
		*out = s;
	} else {
		rlog_secrets_free(s);
	}
	OPENSSL_cleanse(&list, sizeof list);
	OPENSSL_cleanse(&ring, sizeof ring);
	return rv;
}

void rlog_secrets_free(struct rlog_secrets *s)
{
	if (s == NULL)
		return;
	SSL_CTX_free(s->context);
	pthread_mutex_destroy(&s->lock);
	pthread_mutex_destroy(&s->names_lock);
	OPENSSL_cleanse(s, sizeof *s);
	free(s);
}
