/* See file_users.h. The table of handles decides whether a file is open. /proc only supplies the names. */
#include "daemon/app/file_users.h"

#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/values.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "mount/place.h"
#include "mount/users.h"

static bool is_database_of(struct wrep_file *file, uint64_t key)
{
	const char *name = wrep_file_name(file);

	return XXH3_64bits(name, strlen(name)) == key && wrep_file_is_database(file) &&
	       wrep_file_validity(file) == WREP_HANDLES_VALID;
}

/* The inode number of the database, if an application has it open; or 0. */
static uint64_t find_open_database(struct fsd *fs, uint64_t key)
{
	struct fsd_open_handle open;
	uint64_t cursor = 0, found = 0;

	if (!fsd_enter_as(fs, NULL, true))
		return 0;
	while (!found && fsd_handles_next(fs, &cursor, &open)) {
		struct fsd_inode *inode = fsd_inode_find(fs, open.inode);

		if (!inode)
			continue;
		found = is_database_of(inode->file, key) ? inode->id : 0;
		fsd_inode_unref(fs, inode);
	}
	fsd_leave(fs);
	return found;
}

json_t *fsd_file_users_perform(struct fsd *fs, const json_t *call)
{
	const char *key = fsd_string_at(call, "database");
	struct stat st = {0};
	struct fsd_users users;

	if (!fsd_app_opens(fs) ||
	    (key && !(st.st_ino = find_open_database(fs, strtoull(key, NULL, 16)))))
		return json_object();
	st.st_dev = makedev(0, fsd_place_device(fs->place));
	if (key)
		fsd_users_of_file(&st, &users);
	else
		fsd_users_find(minor(st.st_dev), &users);
	return json_pack("{s:o, s:o, s:b}", "address", fsd_bytes_json(fs->daemon->identity.address),
			 "programs",
			 fsd_bytes_json(key ? users.others.names : users.with_files.names),
			 "is_supervised", users.supervised.count > 0);
}
