/* An operator who is logged in at a floating address.
 *
 * sshd names the address in the variable SSH_CONNECTION. sudo and su drop that variable, so the search continues in the ancestors.
 */
#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include "address/address.h"
#include "base/open_files.h"
#include "base/process.h"
#include "client/cli.h"
#include "scope.h"

#define ANCESTORS_MAX 64

/* Sets `host` to this machine's side of the ssh connection that the process's environment names. False if there is none. */
static bool read_connection(pid_t pid, char host[INET6_ADDRSTRLEN])
{
	AUTO_FREE char *entries = NULL;
	const size_t len = fsd_process_read_all(pid, "environ", &entries);

	for (size_t at = 0; at < len; at += strlen(entries + at) + 1)
		if (sscanf(entries + at, "SSH_CONNECTION=%*s %*s %45s", host) == 1)
			return true;
	return false;
}

/* Does this process belong to an ssh login at a floating address that the machine has? `host` then gets it. */
static bool has_login(char host[INET6_ADDRSTRLEN])
{
	struct in6_addr bytes;
	pid_t pid = getpid();

	for (int i = 0; i < ANCESTORS_MAX && pid > 0; i++, pid = fsd_process_parent(pid))
		if (read_connection(pid, host))
			return inet_pton(strchr(host, ':') ? AF_INET6 : AF_INET, host, &bytes) ==
				       1 &&
			       fsd_address_is_floating(host);
	return false;
}

void fsd_address_outlast_login(void)
{
	char host[INET6_ADDRSTRLEN], machine[HOST_NAME_MAX + 1] = "";

	if (!has_login(host))
		return;
	(void)signal(SIGHUP, SIG_IGN);
	(void)signal(SIGPIPE, SIG_IGN);
	gethostname(machine, HOST_NAME_MAX);
	fsd_complain(
		"warning: you are logged in at the floating address %s. If it leaves, your connection ends, and this command "
		"finishes without you: then log in at the own address of %s, and see 'dqlitefs status'",
		host, machine);
}
