/* The results of probing a machine (probe.h, probe_data.h). */
#ifndef FUSEFS_FINDINGS_H
#define FUSEFS_FINDINGS_H

#include "node/errmsg.h"

enum fsd_found {
	FSD_FOUND_OK,
	FSD_FOUND_UNKNOWN, /* this user cannot test it */
	FSD_FOUND_LIMITED, /* a node runs, at the cost that the finding names */
	FSD_FOUND_MISSING, /* a node cannot run, or would fail later */
};

/* Its texts are phrases without a final period. `cost` and `remedy` may be empty. */
struct fsd_finding {
	const char *name; /* a constant, for programs */
	enum fsd_found verdict;
	char found[FSD_ERRMSG_SIZE];
	const char *cost; /* a constant */
	char remedy[512];
};

#define FSD_FINDINGS_MAX 20

/* Zero it before the first probe. It is too large for a thread's stack. */
struct fsd_findings {
	unsigned count;
	struct fsd_finding all[FSD_FINDINGS_MAX];
};

/* `cost` and `remedy` may be NULL. */
struct fsd_outcome {
	enum fsd_found verdict;
	const char *cost, *remedy;
};

/* Appends a finding; `format` gives its text `found`. */
void fsd_findings_add(struct fsd_findings *f, const char *name, struct fsd_outcome outcome,
		      const char *format, ...) __attribute__((format(printf, 4, 5)));

#endif
