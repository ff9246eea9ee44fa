/* What the kernel and the data directory offer a node. `mount` refuses to start by these findings, and `doctor` prints them.
 *
 * The probes try the real system calls, and leave nothing behind: no mount, no changed setting.
 */
#ifndef FUSEFS_DAEMON_PROBE_H
#define FUSEFS_DAEMON_PROBE_H

#include <jansson.h>
#include "base/log.h"

struct fsd;

/* ---- findings ----------------------------------------------------------------------------------- */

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

#define FSD_FINDINGS_MAX 24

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

/* ---- the kernel --------------------------------------------------------------------------------- */

struct fsd_fuse_support {
	bool works;		    /* this process can make a FUSE file system */
	const char *no_passthrough; /* if it can: as fsd_kernel_check() */
};

/* Adds what no node can start without: the kernel's version, root, FUSE, /proc. */
void fsd_probe_needs(struct fsd_findings *f, struct fsd_fuse_support *fuse);

/* Adds what no tiebreaker can start without: no FUSE, but the capabilities and IDs that give files their owners and modes. */
void fsd_probe_tiebreaker_needs(struct fsd_findings *f);

/* Adds the capabilities other than CAP_SYS_ADMIN, which fsd_probe_needs() has tried. */
void fsd_probe_capabilities(struct fsd_findings *f);

/* Adds the features that have a fallback. Returns a new object like "paths" of `status --json`, for a mount without
 * options; a path that this user cannot determine is null. */
json_t *fsd_probe_paths(struct fsd_findings *f, const struct fsd_fuse_support *fuse);

/* A new object, "paths" of `status --json`: what this running node uses. [any thread] */
json_t *fsd_paths_in_use(struct fsd *fs);

/* ---- the data directory ------------------------------------------------------------------------- */

/* Can a directory hold a node's data? The probe writes to unnamed files only, so it leaves nothing behind. */

/* `data` is an absolute, resolved path. If it does not exist yet, both functions probe its nearest ancestor. */

/* Adds where the data directory lies. Returns false if that rules it out: in a dqlitefs mount, or
 * beneath something that is no directory. Sends no request to a dqlitefs mount. */
bool fsd_probe_data_place(struct fsd_findings *f, const char *data);

/* Adds what the data directory's file system can do: O_TMPFILE, O_DIRECT, the size of its sectors; and a lack of inodes. */
void fsd_probe_data_features(struct fsd_findings *f, const char *data);

#endif
