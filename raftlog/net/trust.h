/* The inside of struct rlog_tls (tls.h), for the files of this folder that encrypt. */
#ifndef RAFTLOG_NET_TRUST_H
#define RAFTLOG_NET_TRUST_H

#include "allowance.h"
#include "net/credentials.h"
#include "net/secrets.h"

struct rlog_tls {
	_Atomic unsigned refs; /* the owner's, and each session's */
	/* const; one of the first two may be NULL */
	struct rlog_credentials *credentials;
	struct rlog_secrets *secrets;
	bool also_plain;
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;

	struct rlog_allowance lines;
	_Atomic uint64_t refused;
};

#endif
