/* Verifies this node's certificate chain, and works out when it needs renewal. */
#include "net/chain.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <time.h>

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

static void measure(STACK_OF(X509) * chain, struct rlog_chain_life *life)
{
	*life = (struct rlog_chain_life){.expires = INT64_MAX, .due.from = INT64_MAX};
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

/* `life` changes only on success. */
static int verify(SSL_CTX *ctx, int purpose, int64_t at, struct rlog_chain_life *life)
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

int rlog_chain_verify(SSL_CTX *ctx, int64_t now, struct rlog_chain_life *life)
{
	int error = verify(ctx, X509_PURPOSE_SSL_CLIENT, AT_ANY_TIME, life);
	struct rlog_chain_life later;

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
