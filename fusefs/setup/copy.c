/* See copy.h. */
#include "setup/copy.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include "backup/backup.h"
#include "client/client.h"

/* In a child, because a copy may change its mount namespace. */
bool fsd_setup_copy(const struct fsd_job *job, const char *below, const char *plain, bool imports)
{
	const struct fsd_part part = {fsd_setup_text("%s%s", below, below[0] ? "/" : ""), true};
	struct fsd_mountinfo mount;
	char path[PATH_MAX];
	int status;
	pid_t pid;

	if (fsd_client_find(job->mountpoint, path, &mount))
		return false;
	fflush(stdout);
	pid = fork();
	if (!pid) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		signal(SIGINT, SIG_DFL);
		signal(SIGTERM, SIG_DFL);
		_exit(imports ? fsd_import(plain, &mount, part) : fsd_export(&mount, plain, part));
	}
	if (pid < 0 || TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) < 0)
		return fsd_setup_fail("cannot copy the files of %s: %s", plain, strerror(errno));
	return !status;
}
