/* See copy.h. */
#include "setup/copy.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include "backup/backup.h"
#include "client/client.h"
#include "scope.h"
#include "setup/interrupt.h"

bool fsd_setup_copy(const struct fsd_job *job, const char *below, const char *plain, bool imports)
{
	const struct fsd_part part = {fsd_setup_text("%s%s", below, below[0] ? "/" : ""), true};
	struct fsd_mountinfo mount;
	AUTO_CLOSE const int output_fd = memfd_create("output", MFD_CLOEXEC);
	char path[PATH_MAX], line[512] = "";
	int status;
	bool has_ended;
	pid_t pid;

	if (fsd_client_find(job->mountpoint, path, &mount))
		return false;
	fflush(stdout);
	/* A child copies, because that may change its mount namespace. The child does not get our stdout, because it would
	 * fail there after a lost connection. */
	pid = fork();
	if (!pid) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		fsd_interrupt_in_child();
		dup2(output_fd, STDOUT_FILENO);
		_exit(imports ? fsd_import(plain, &mount, part) : fsd_export(&mount, plain, part));
	}
	fsd_interrupt_watch(pid);
	has_ended = pid > 0 && TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) > 0;
	fsd_interrupt_watch(0);
	if (!has_ended)
		return fsd_setup_fail("cannot copy the files of %s: %s", plain, strerror(errno));
	if (pread(output_fd, line, sizeof(line) - 1, 0) > 0)
		fsd_setup_say("%.*s", (int)strcspn(line, "\n"), line);
	return !status;
}
