/* See libarchive.h. */
#include "backup/tree/libarchive.h"

#include <pthread.h>
#include <stdlib.h>
#include "client/cli.h"

#define SONAME "libarchive.so.13"

_Static_assert(ARCHIVE_VERSION_NUMBER / 1000000 == 3, "the headers belong to " SONAME);
FSD_DL_NOTE(SONAME, "Backups and archives");

struct fsd_libarchive fsd_la;

static void load_or_exit(void)
{
	static const char *const names[] = {FSD_LIBARCHIVE_FUNCTIONS(FSD_DL_NAME) NULL};
	char errmsg[FSD_ERRMSG_SIZE];

	if (!fsd_dl_load(SONAME, names, &fsd_la, errmsg))
		return;
	fsd_complain("%s", errmsg);
	exit(EXIT_FAILURE);
}

void fsd_libarchive_load(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, load_or_exit);
}
