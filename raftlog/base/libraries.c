/* See libraries.h. */
#include "libraries.h"

#include <raft.h>
#include <stdio.h>

const char *rlog_libraft_version(char out[RLOG_VERSION_SIZE])
{
	snprintf(out, RLOG_VERSION_SIZE, "%d.%d.%d", RAFT_VERSION_MAJOR, RAFT_VERSION_MINOR,
		 RAFT_VERSION_RELEASE);
	return out;
}
