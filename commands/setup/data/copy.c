/* See copy.h. */
#include "setup/data/copy.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/backup.h"
#include "base/child.h"
#include "client/client.h"
#include "setup/base/interrupt.h"

struct request {
	struct fsd_mountinfo mount;
	struct fsd_part part;
	const char *plain;
	bool imports;
};

/* In the child: imports or exports. Returns an exit code. */
static int copy(void *request)
{
	const struct request *r = request;

	fsd_interrupt_in_child();
	return r->imports ? fsd_import(r->plain, &r->mount, r->part)
			  : fsd_export(&r->mount, r->plain, r->part);
}

bool fsd_setup_copy(const struct fsd_job *job, const char *below, const char *plain, bool imports)
{
	struct request r = {.part = {fsd_setup_text("%s%s", below, below[0] ? "/" : ""), true},
			    .plain = plain,
			    .imports = imports};
	/* A child copies, because that may change its mount namespace. The child does not get our stdout, because it would
	 * fail there after a lost connection. */
	FSD_AUTO_CHILD struct fsd_child child = {.prepare = copy,
						 .arg = &r,
						 .errors_fd = STDERR_FILENO,
						 .timeout_ms = FSD_CHILD_NO_TIMEOUT,
						 .death_signal = SIGKILL};
	char path[PATH_MAX];
	int rv;

	if (fsd_client_find(job->mountpoint, path, &r.mount))
		return false;
	fflush(stdout);
	rv = fsd_child_start(&child);
	fsd_interrupt_watch(child.pid);
	rv = rv ? rv : fsd_child_wait(&child);
	fsd_interrupt_watch(0);
	if (child.output[0])
		fsd_setup_say("%.*s", (int)strcspn(child.output, "\n"), child.output);
	/* A child that has exited has said why itself, and the rollback tells of an interrupt. */
	if (child.code < 0 && !fsd_interrupt_is_pending())
		fsd_setup_fail("cannot copy the files of %s: the copying process %s", plain,
			       child.failure);
	return !rv;
}
