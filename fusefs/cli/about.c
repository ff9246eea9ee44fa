/* See about.h. Scripts cut the version out of the output, so it stays one line. */
#include "cli/about.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include "engine.h"
#include "libraries.h"
#include "mount/fuse.h"
#include "node/version.h"

void fsd_about_print(const char *commit)
{
	char libraft[RLOG_VERSION_SIZE];

	printf("dqlitefs %s (commit %s, SQLite %s, libfuse %s, libraft %s, OpenSSL %s)\n",
	       FSD_VERSION, commit, wrep_sqlite_version(), fuse_pkgversion(),
	       rlog_libraft_version(libraft), OpenSSL_version(OPENSSL_VERSION_STRING));
}
