/* The versions of the libraries beneath raftlog. [any thread] */
#ifndef RAFTLOG_LIBRARIES_H
#define RAFTLOG_LIBRARIES_H

#include "raftlog.h"

/* Writes libraft's version, such as "0.22.1", and returns `out`. It is the version at build time, because libraft does not
 * export raft_version_number(). */
const char *rlog_libraft_version(char out[RLOG_VERSION_SIZE]);

#endif
