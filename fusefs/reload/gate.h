/* The gate: which requests of applications are held. reload.h closes and opens it. */
#ifndef FUSEFS_RELOAD_GATE_H
#define FUSEFS_RELOAD_GATE_H

#include "mount/mount.h"

enum fsd_gate {
	FSD_HOLDS_NOTHING,
	FSD_HOLDS_BEGINNINGS, /* the lock calls that would begin a transaction */
	FSD_HOLDS_LOCKS,      /* all lock calls. The kernel keeps no lock of its own for those. */
	FSD_HOLDS_FOREGROUND, /* all but reads into the cache, write-backs and RELEASE, which the kernel limits in number */
	FSD_HOLDS_ALL, /* but the reads and writes of a cached -shm, which need no walrepl */
};

/* Changes the gate, and serves the held requests that pass now. [any thread that serves no request] */
void fsd_gate_set(struct fsd *fs, enum fsd_gate holds);

#endif
