/* See load.h. */
#include "daemon/load.h"

#include <string.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>
#include "base/json.h"
#include "base/owners.h"
#include "base/values.h"
#include "core/inode.h"
#include "daemon/store.h"
#include "mount/place.h"
#include "publish.h"
#include "scope.h"
#include "watched.h"

/* Reads a directory's attributes, or a file; `content` may be NULL. False: it is left to the mount. */
static bool load(struct fsd *fs, const char *path, struct stat *st, char *content)
{
	char xattrs[WREP_XATTR_ROOM];
	struct wrep_file *file = NULL;
	struct wrep_dir *dir;
	bool is_read = false;

	wrep_paths_hold(fs->wrep);
	if (!wrep_dir_lookup(fs->wrep, path, &dir)) {
		is_read = !wrep_xattr_list(NULL, dir, xattrs) && !wrep_dir_stat(dir, st) &&
			  S_ISDIR(st->st_mode);
		st->st_ino = fsd_inode_number_of_dir(fs, dir);
	} else if (!wrep_lookup(fs->wrep, path, &file)) {
		is_read = !wrep_xattr_list(file, NULL, xattrs) &&
			  (content ? wrep_read_closed(file, content, FSD_LOAD_FILE_BYTES, st)
				   : wrep_file_is_at_rest(file) && !wrep_file_stat(file, st));
		st->st_ino = fsd_inode_number(fs, file);
	}
	wrep_paths_let_go(fs->wrep);
	wrep_dir_unref(dir);
	wrep_file_unref(file);
	st->st_dev = makedev(0, fsd_place_device(fs->place));
	fsd_owners_to_local(&fsd_node_owners, st);
	return is_read;
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
json_t *fsd_load_answer(struct fsd *fs, const json_t *request, int fd)
{
	const size_t size = fsd_number_at(request, "bytes");
	const bool is_brief = fsd_flag_at(request, "brief");
	AUTO_FREE char *paths = fsd_store_admits(fs, request) ? calloc(1, size + 1) : NULL;
	AUTO_FREE char *answer = malloc(FSD_LOAD_BYTES_MAX);
	const char *path = paths;
	char *end = answer;

	if (!paths || !answer || rlog_send_whole(fd, "{}", 2, &fsd_store_waiter) ||
	    rlog_receive_whole(fd, paths, size, &fsd_store_waiter))
		return json_pack("{s:s}", "error", "read these files through the mount");
	for (unsigned i = 0; i < FSD_LOAD_PATHS_MAX && path < paths + size; i++) {
		struct stat st = {0};

		if (strlen(path) > WREP_PATH_MAX ||
		    !load(fs, path, &st, is_brief ? NULL : end + sizeof st))
			st.st_mode = 0;
		end = (char *)mempcpy(end, &st, sizeof st) +
		      (S_ISREG(st.st_mode) && !is_brief ? st.st_size : 0);
		path += strlen(path) + 1;
	}
	if (rlog_send_whole(fd, answer, (size_t)(end - answer), &fsd_store_waiter))
		shutdown(fd,
			 SHUT_WR); /* the final answer must not complete a file that was cut off */
	return json_object();
}
// NOLINTEND(clang-analyzer-unix.Malloc)
