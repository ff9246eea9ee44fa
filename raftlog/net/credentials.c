/* Reads the certificate files, and reads them again when they change.
 *
 * Every use compares the files' stat() with the last one, through any symbolic links. Files that peers would reject never
 * replace the context in use. They are tried again every second, because time alone can make them valid.
 */
#include "net/credentials.h"

#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "guarded.h"

/* ---- the certificate chain ---- */

/* Times are in seconds since 1970. */
struct chain_life {
	int64_t begins, expires; /* every certificate of the chain is valid in between */
	bool authority_expires_first;
	/* The certificate that is due for renewal first. */
	struct {
		int64_t from, expires;
		bool is_authority;
	} due;
};

/* Verifies this node's certificate chain, and works out when it needs renewal. */

/* A certificate is due in the last quarter of its life, but for at most 30 days. Tools such as cert-manager renew when a
 * third is left, so a renewal that works comes before any warning. */
#define DUE_FRACTION 4
#define DUE_MAX_SECONDS (30 * 24 * 3600)
#define AT_ANY_TIME 0

static int64_t seconds_of(const ASN1_TIME *time)
{
	struct tm tm = {0};

	return ASN1_TIME_to_tm(time, &tm) == 1 ? timegm(&tm) : 0;
}

static void measure(STACK_OF(X509) * chain, struct chain_life *life)
{
	*life = (struct chain_life){.expires = INT64_MAX, .due.from = INT64_MAX};
	for (int i = 0; i < sk_X509_num(chain); i++) {
		const X509 *cert = sk_X509_value(chain, i);
		const int64_t begins = seconds_of(X509_get0_notBefore(cert));
		const int64_t expires = seconds_of(X509_get0_notAfter(cert));
		const int64_t part = expires > begins ? (expires - begins) / DUE_FRACTION : 0;
		const int64_t due_from =
			expires - (part < DUE_MAX_SECONDS ? part : DUE_MAX_SECONDS);

		if (begins > life->begins)
			life->begins = begins;
		if (expires < life->expires) {
			life->expires = expires;
			life->authority_expires_first = i > 0;
		}
		if (due_from < life->due.from) {
			life->due.from = due_from;
			life->due.expires = expires;
			life->due.is_authority = i > 0;
		}
	}
}

/* Verifies the certificate chain of `ctx` for `purpose` at the time `at`. Returns X509_V_OK and stores the chain's validity
 * in `life`, or an X509_V_ERR_ code. */
static int verify(SSL_CTX *ctx, int purpose, int64_t at, struct chain_life *life)
{
	X509_STORE_CTX *check = X509_STORE_CTX_new();
	STACK_OF(X509) *intermediates = NULL;
	int error = X509_V_ERR_OUT_OF_MEM;

	SSL_CTX_get0_chain_certs(ctx, &intermediates);
	if (check != NULL &&
	    X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(ctx), SSL_CTX_get0_certificate(ctx),
				intermediates) == 1 &&
	    X509_STORE_CTX_set_purpose(check, purpose) == 1) {
		X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(check),
						 SSL_CTX_get_security_level(ctx));
		if (at == AT_ANY_TIME)
			X509_STORE_CTX_set_flags(check, X509_V_FLAG_NO_CHECK_TIME);
		else
			X509_STORE_CTX_set_time(check, 0, (time_t)at);
		if (X509_verify_cert(check) == 1) {
			measure(X509_STORE_CTX_get0_chain(check), life);
			error = X509_V_OK;
		} else {
			error = X509_STORE_CTX_get_error(check);
			error = error != X509_V_OK ? error : X509_V_ERR_UNSPECIFIED;
		}
	}
	X509_STORE_CTX_free(check);
	return error;
}

/* Verifies the certificate of `ctx` against the authorities of `ctx`, for a TLS server and for a TLS client. A chain
 * that is expired or not yet valid at `now` passes, and `life` shows it. Returns X509_V_OK or an X509_V_ERR_ code. */
static int chain_verify(SSL_CTX *ctx, int64_t now, struct chain_life *life)
{
	int error = verify(ctx, X509_PURPOSE_SSL_CLIENT, AT_ANY_TIME, life);
	struct chain_life later;

	if (error == X509_V_OK)
		error = verify(ctx, X509_PURPOSE_SSL_SERVER, AT_ANY_TIME, life);
	if (error != X509_V_OK || verify(ctx, X509_PURPOSE_SSL_SERVER, now, life) != X509_V_OK)
		return error;
	/* ca.crt may hold an authority's renewed certificate next to its old one. Peers then switch to that by themselves. */
	while (verify(ctx, X509_PURPOSE_SSL_SERVER, life->expires + 1, &later) == X509_V_OK &&
	       later.expires > life->expires) {
		later.begins = life->begins;
		*life = later;
	}
	return X509_V_OK;
}

#define RETRY_MS 1000
#define TRIAL_STEPS 64 /* of a handshake; each carries up to 17 KiB */
#define NAME_BYTES 16  /* for a slash and the name of a file */

enum { CA, CERT, KEY, FILE_COUNT };

/* Changes whenever a file is written, replaced, or given another mode. Has no padding. */
struct stamp {
	uint64_t device, inode, size, mode;
	struct timespec changed;
};

struct files {
	char paths[FILE_COUNT][PATH_MAX + NAME_BYTES];
	struct stamp stamps[FILE_COUNT]; /* zeros: missing */
};

struct rlog_credentials {
	/* const */
	char dir[PATH_MAX]; /* absolute, with its symbolic links unresolved */
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;

	pthread_mutex_t lock;
	SSL_CTX *current GUARDED_BY(lock);
	struct chain_life life GUARDED_BY(lock);
	struct stamp seen[FILE_COUNT] GUARDED_BY(lock);
	uint64_t retry_ms GUARDED_BY(lock); /* 0: the files that were seen are in use */
	char refusal[RLOG_ERRMSG_SIZE] GUARDED_BY(lock); /* the last one logged of these files */
};

static void say(const struct rlog_credentials *c, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
static void say(const struct rlog_credentials *c, char level, const char *format, ...)
{
	char line[512];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof line, format, args);
	va_end(args);
	c->log(c->ctx, level, line);
}

/* Writes `errmsg` and returns false. */
static bool refuse(char errmsg[RLOG_ERRMSG_SIZE], const char *format, ...)
	__attribute__((format(printf, 2, 3)));
static bool refuse(char errmsg[RLOG_ERRMSG_SIZE], const char *format, ...)
{
	va_list args;

	va_start(args, format);
	vsnprintf(errmsg, RLOG_ERRMSG_SIZE, format, args);
	va_end(args);
	return false;
}

/* ---- reading ------------------------------------------------------------------------------- */

static void find_named(const char *dir, const char *const names[FILE_COUNT], struct files *f)
{
	memset(f->stamps, 0, sizeof f->stamps);
	for (int i = 0; i < FILE_COUNT; i++) {
		struct stat st;

		snprintf(f->paths[i], sizeof f->paths[i], "%s/%s", dir, names[i]);
		if (stat(f->paths[i], &st) == 0)
			f->stamps[i] = (struct stamp){st.st_dev, st.st_ino, (uint64_t)st.st_size,
						      st.st_mode, st.st_ctim};
	}
}

static void find_files(const char *dir, struct files *f)
{
	static const char *const own[] = {"ca.crt", "node.crt", "node.key"};
	static const char *const kubernetes[] = {"ca.crt", "tls.crt", "tls.key"};

	find_named(dir, own, f);
	if (f->stamps[CERT].mode != 0)
		return;
	find_named(dir, kubernetes, f);
	if (f->stamps[CERT].mode == 0)
		find_named(dir, own, f); /* for the error message */
}

static bool check_access(const struct files *f, char errmsg[RLOG_ERRMSG_SIZE])
{
	for (int i = 0; i < FILE_COUNT; i++) {
		if (access(f->paths[i], R_OK) != 0)
			return refuse(errmsg, "cannot read %.150s: %s", f->paths[i],
				      strerror(errno));
		if (!S_ISREG(f->stamps[i].mode))
			return refuse(errmsg, "%.150s is not a regular file", f->paths[i]);
	}
	/* A group may read a key: some distributions have one for that. */
	if ((f->stamps[KEY].mode & 037) != 0)
		return refuse(
			errmsg,
			"other users can read or write %.90s: chmod 600 it, and replace the key if "
			"it may have leaked",
			f->paths[KEY]);
	return true;
}

/* OpenSSL's passphrase callback: refuses, and sets `*asked`. The default would prompt on the terminal. */
static int no_passphrase(char *buf, int size, int writing, void *asked)
{
	*(bool *)asked = true;
	return -1;
}

static bool load_key(SSL_CTX *ctx, const struct files *f, char errmsg[RLOG_ERRMSG_SIZE])
{
	const X509 *cert = SSL_CTX_get0_certificate(ctx);
	BIO *file = BIO_new_file(f->paths[KEY], "r");
	bool encrypted = false, good = false;
	EVP_PKEY *key = file != NULL
				? PEM_read_bio_PrivateKey(file, NULL, no_passphrase, &encrypted)
				: NULL;

	if (key == NULL && encrypted)
		refuse(errmsg, "%.150s needs a passphrase: remove it with 'openssl pkey'",
		       f->paths[KEY]);
	else if (key == NULL)
		refuse(errmsg, "cannot use %.150s: it holds no private key in PEM format",
		       f->paths[KEY]);
	else if (X509_check_private_key(cert, key) != 1 || SSL_CTX_use_PrivateKey(ctx, key) != 1)
		refuse(errmsg, "%.100s is not the key of %.100s", f->paths[KEY], f->paths[CERT]);
	else
		good = true;
	EVP_PKEY_free(key);
	BIO_free(file);
	return good;
}

static bool load_certificates(SSL_CTX *ctx, const struct files *f, char errmsg[RLOG_ERRMSG_SIZE])
{
	const char *path = f->paths[CA], *reason;

	if (SSL_CTX_load_verify_file(ctx, path) == 1) {
		path = f->paths[CERT];
		if (SSL_CTX_use_certificate_chain_file(ctx, path) == 1)
			return true;
	}
	reason = ERR_reason_error_string(ERR_peek_error());
	return refuse(errmsg, "cannot use %.150s as certificates in PEM format: %s", path,
		      reason != NULL ? reason : "no reason is given");
}

static bool check_chain(SSL_CTX *ctx, const struct files *f, struct chain_life *life,
			char errmsg[RLOG_ERRMSG_SIZE])
{
	const int error = chain_verify(ctx, time(NULL), life);

	switch (error) {
	case X509_V_OK:
		return true;
	case X509_V_ERR_INVALID_PURPOSE:
		return refuse(errmsg,
			      "%.100s is not valid for both TLS servers and clients, and a node is "
			      "both: issue it with the usages serverAuth and clientAuth",
			      f->paths[CERT]);
	case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
		return refuse(
			errmsg,
			"no chain leads from %.100s to an authority in ca.crt: if an "
			"intermediate authority signed it, append that authority's certificate",
			f->paths[CERT]);
	default:
		return refuse(errmsg, "%.100s does not verify against ca.crt: %s", f->paths[CERT],
			      X509_verify_cert_error_string(error));
	}
}

bool rlog_credentials_set_protocol(SSL *ssl)
{
	SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
	/* cipher.c needs the records in memory, and of a known size. */
	SSL_clear_options(ssl, SSL_OP_ENABLE_KTLS | SSL_OP_NO_TLSv1_3);
	/* Without tickets, a resumed session can only be a shared secret. */
	return SSL_set_block_padding(ssl, 0) == 1 && SSL_set_num_tickets(ssl, 0) == 1 &&
	       SSL_set_min_proto_version(ssl, TLS1_3_VERSION) == 1 &&
	       SSL_set_max_proto_version(ssl, 0) == 1;
}

/* One end of a trial handshake. It takes over `bio`, also on failure. Returns NULL when out of memory. */
static SSL *trial_end(SSL_CTX *ctx, BIO *bio, void (*set_side)(SSL *ssl))
{
	SSL *ssl = SSL_new(ctx);

	if (ssl == NULL || bio == NULL || !rlog_credentials_set_protocol(ssl)) {
		SSL_free(ssl);
		BIO_free(bio);
		return NULL;
	}
	X509_VERIFY_PARAM_set_flags(SSL_get0_param(ssl), X509_V_FLAG_NO_CHECK_TIME);
	SSL_set_bio(ssl, bio, bio);
	set_side(ssl);
	return ssl;
}

/* Runs a handshake in memory. Returns whether the server, which finishes last, has finished. */
static bool shake_hands(SSL *client, SSL *server)
{
	for (int i = 0; i < TRIAL_STEPS && !SSL_is_init_finished(server); i++) {
		SSL *ssl = i % 2 == 0 ? client : server;

		ERR_clear_error();
		if (SSL_get_error(ssl, SSL_do_handshake(ssl)) == SSL_ERROR_SSL)
			return false;
	}
	return SSL_is_init_finished(server);
}

/* Tests the certificate by a TLS handshake with itself, in memory: a valid one can have a key with which TLS 1.3 cannot
 * sign. Returns false with a line in `errmsg`. */
static bool check_handshake(SSL_CTX *ctx, const struct files *f, char errmsg[RLOG_ERRMSG_SIZE])
{
	BIO *one = NULL, *other = NULL;
	SSL *client, *server;
	const char *reason;
	bool good;

	BIO_new_bio_pair(&one, 0, &other, 0);
	client = trial_end(ctx, one, SSL_set_connect_state);
	server = trial_end(ctx, other, SSL_set_accept_state);
	good = client != NULL && server != NULL && shake_hands(client, server);
	reason = ERR_reason_error_string(ERR_peek_error());
	SSL_free(client);
	SSL_free(server);
	return good || refuse(errmsg,
			      "TLS 1.3 does not work with %.100s: %.50s; issue a certificate for a "
			      "key of type P-256, P-384, Ed25519 or RSA",
			      f->paths[CERT], reason != NULL ? reason : "no reason is given");
}

/* Loads the certificate files into a new context. Returns NULL with a line in `errmsg` if peers would reject them at any
 * time. */
static SSL_CTX *load(const struct files *f, struct chain_life *life, char errmsg[RLOG_ERRMSG_SIZE])
{
	SSL_CTX *ctx = SSL_CTX_new(TLS_method());

	if (ctx == NULL) {
		refuse(errmsg, "out of memory");
		return NULL;
	}
	ERR_clear_error();
	/* Every certificate in ca.crt is trusted, an intermediate one without its root too. */
	X509_STORE_set_flags(SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
	if (!check_access(f, errmsg) || !load_certificates(ctx, f, errmsg) ||
	    !load_key(ctx, f, errmsg) || !check_chain(ctx, f, life, errmsg) ||
	    !check_handshake(ctx, f, errmsg)) {
		SSL_CTX_free(ctx);
		ctx = NULL;
	}
	ERR_clear_error();
	return ctx;
}

/* ---- expiry -------------------------------------------------------------------------------- */

static const char *date_of(int64_t seconds, char text[32])
{
	const time_t time = (time_t)seconds;
	struct tm tm = {0};

	gmtime_r(&time, &tm);
	strftime(text, 32, "%Y-%m-%d %H:%M:%S UTC", &tm);
	return text;
}

static const char *subject(bool is_authority)
{
	return is_authority ? "the authority's certificate" : "this node's certificate";
}

static void describe(const struct chain_life *life, int64_t now, struct rlog_tls_expiry *out)
{
	char date[32];

	*out = (struct rlog_tls_expiry){.expires = life->expires, .warn_from = life->due.from};
	out->is_invalid = now < life->begins || now >= life->expires;
	if (now >= life->expires)
		snprintf(out->warning, sizeof out->warning, "%s has expired",
			 subject(life->authority_expires_first));
	else if (now < life->begins)
		snprintf(out->warning, sizeof out->warning,
			 "the certificates are not valid before %s", date_of(life->begins, date));
	else if (now >= life->due.from)
		snprintf(out->warning, sizeof out->warning, "%s expires soon, at %s",
			 subject(life->due.is_authority), date_of(life->due.expires, date));
}

/* ---- renewal ------------------------------------------------------------------------------- */

static void take(struct rlog_credentials *c, SSL_CTX *ctx, const struct chain_life *life)
	REQUIRES(c->lock)
{
	struct rlog_tls_expiry expiry;
	char date[32];

	describe(life, time(NULL), &expiry);
	if (c->current != NULL)
		say(c, 'I', "new certificates are in use dir=%s expires=\"%s\"", c->dir,
		    date_of(life->expires, date));
	if (expiry.warning[0] != 0)
		say(c, 'W', "%s dir=%s: put valid ones there, and the node reads them by itself",
		    expiry.warning, c->dir);
	SSL_CTX_free(c->current);
	c->current = ctx;
	c->life = *life;
	c->retry_ms = 0;
}

static bool is_valid(const struct chain_life *life, int64_t now)
{
	return life->begins <= now && now < life->expires;
}

/* Loads the changed files, and replaces the context in use. Returns false with a line in `errmsg` if they are unusable, or
 * are not valid now while the old ones are. */
static bool renew(struct rlog_credentials *c, const struct files *f, char errmsg[RLOG_ERRMSG_SIZE])
	REQUIRES(c->lock)
{
	struct chain_life life;
	struct rlog_tls_expiry expiry;
	SSL_CTX *ctx = load(f, &life, errmsg);
	const int64_t now = time(NULL);

	if (ctx == NULL)
		return false;
	if (c->current != NULL && is_valid(&c->life, now) && !is_valid(&life, now)) {
		describe(&life, now, &expiry);
		SSL_CTX_free(ctx);
		return refuse(errmsg, "in %.100s, %s", c->dir, expiry.warning);
	}
	take(c, ctx, &life);
	return true;
}

static void follow_files(struct rlog_credentials *c) REQUIRES(c->lock)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	struct files f;
	bool changed;

	find_files(c->dir, &f);
	changed = memcmp(f.stamps, c->seen, sizeof f.stamps) != 0;
	if (!changed && (c->retry_ms == 0 || rlog_clock_ms() < c->retry_ms))
		return;
	memcpy(c->seen, f.stamps, sizeof f.stamps);
	if (renew(c, &f, errmsg))
		return;
	c->retry_ms = rlog_clock_ms() + RETRY_MS;
	/* Files are replaced one at a time, so a mismatch is an error only if it lasts. */
	if (changed) {
		c->refusal[0] = 0;
	} else if (strcmp(errmsg, c->refusal) != 0) {
		memcpy(c->refusal, errmsg, sizeof errmsg);
		say(c, 'E', "the previous certificates stay in use: %s", errmsg);
	}
}

SSL_CTX *rlog_credentials_context(struct rlog_credentials *c)
{
	SSL_CTX *ctx;

	pthread_mutex_lock(&c->lock);
	follow_files(c);
	ctx = c->current;
	SSL_CTX_up_ref(ctx);
	pthread_mutex_unlock(&c->lock);
	return ctx;
}

void rlog_credentials_expiry(struct rlog_credentials *c, struct rlog_tls_expiry *out)
{
	pthread_mutex_lock(&c->lock);
	follow_files(c);
	describe(&c->life, time(NULL), out);
	pthread_mutex_unlock(&c->lock);
}

/* ---- life ---------------------------------------------------------------------------------- */

/* Makes `dir` an absolute path, because the daemon changes its working directory. Links stay unresolved, because a renewal
 * may swap one. Returns false with a line in `errmsg`. */
static bool make_absolute(const char *dir, char out[PATH_MAX], char errmsg[RLOG_ERRMSG_SIZE])
{
	char cwd[PATH_MAX] = "";

	if (dir[0] != '/' && getcwd(cwd, sizeof cwd) == NULL)
		return refuse(errmsg, "cannot find %.150s: %s", dir, strerror(errno));
	if (snprintf(out, PATH_MAX, "%s%s%s", cwd, dir[0] != '/' ? "/" : "", dir) >= PATH_MAX)
		return refuse(errmsg, "cannot find %.150s: %s", dir, strerror(ENAMETOOLONG));
	return true;
}

int rlog_credentials_open(struct rlog_credentials **out, const struct rlog_tls_config *config,
			  char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_credentials *c = calloc(1, sizeof *c);
	struct files f;
	bool good;

	if (c == NULL) {
		refuse(errmsg, "out of memory");
		return -ENOMEM;
	}
	pthread_mutex_init(&c->lock, NULL);
	c->log = config->log;
	c->ctx = config->ctx;
	good = make_absolute(config->dir, c->dir, errmsg);
	if (good) {
		find_files(c->dir, &f);
		pthread_mutex_lock(&c->lock);
		memcpy(c->seen, f.stamps, sizeof f.stamps);
		good = renew(c, &f, errmsg);
		pthread_mutex_unlock(&c->lock);
	}
	if (!good) {
		rlog_credentials_free(c);
		return -EINVAL;
	}
	*out = c;
	return 0;
}

/* Frees the credentials. Needs no lock, because no other thread knows `c` any more. */
UNCHECKED void rlog_credentials_free(struct rlog_credentials *c)
{
	if (c == NULL)
		return;
	SSL_CTX_free(c->current);
	pthread_mutex_destroy(&c->lock);
	free(c);
}
