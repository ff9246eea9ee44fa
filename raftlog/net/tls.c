/* See tls.h: the certificates and secrets of a node. session.c authenticates a connection with them. */
#include "tls.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include "net/trust.h"

int rlog_tls_open(struct rlog_tls **out, const struct rlog_tls_config *config,
		  char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_tls *tls = calloc(1, sizeof *tls);
	int rv;

	*out = NULL;
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory");
	if (tls == NULL)
		return -ENOMEM;
	atomic_init(&tls->refs, 1);
	tls->also_plain = config->also_plain;
	tls->log = config->log;
	tls->ctx = config->ctx;
	assert(config->dir != NULL || config->read_secrets != NULL);
	rv = config->dir != NULL ? rlog_credentials_open(&tls->credentials, config, errmsg) : 0;
	if (rv == 0 && config->read_secrets != NULL)
		rv = rlog_secrets_open(&tls->secrets, config, errmsg);
	if (rv != 0) {
		rlog_tls_free(tls);
		return rv;
	}
	*out = tls;
	return 0;
}

void rlog_tls_free(struct rlog_tls *tls)
{
	if (tls == NULL || atomic_fetch_sub(&tls->refs, 1) != 1)
		return;
	rlog_credentials_free(tls->credentials);
	rlog_secrets_free(tls->secrets);
	free(tls);
}

void rlog_tls_expiry(struct rlog_tls *tls, struct rlog_tls_expiry *out)
{
	struct rlog_tls_state state;

	*out = (struct rlog_tls_expiry){0};
	if (tls->credentials != NULL)
		rlog_credentials_expiry(tls->credentials, out);
	rlog_tls_state(tls, &state); /* follows the secrets */
}

void rlog_tls_state(struct rlog_tls *tls, struct rlog_tls_state *out)
{
	*out = (struct rlog_tls_state){0};
	if (tls == NULL)
		return;
	out->has_certificates = tls->credentials != NULL;
	out->also_plain = tls->also_plain;
	if (tls->secrets != NULL)
		rlog_secrets_state(tls->secrets, out);
}

bool rlog_tls_admits_plain(const struct rlog_tls *tls)
{
	return tls == NULL || tls->also_plain;
}

uint64_t rlog_tls_refused(const struct rlog_tls *tls)
{
	return tls != NULL ? atomic_load(&tls->refused) : 0;
}
