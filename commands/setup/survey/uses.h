/* Finds what refers to a directory by more than its path, and so would stay with it when something else takes that path.
 *
 * Everything is read from /proc, for all mount namespaces. Paths are absolute and resolved. Needs root. [main thread]
 */
#ifndef COMMANDS_SETUP_SURVEY_USES_H
#define COMMANDS_SETUP_SURVEY_USES_H

#include <sys/types.h>

/* In the order of the harm that they can do. */
enum fsd_use_kind {
	FSD_USE_PARENT, /* a bind of a directory above, which new mounts do not reach */
	FSD_USE_READ_ONLY_BIND,
	FSD_USE_OPEN_DIRECTORY,
	FSD_USE_READING, /* a regular file's descriptor or mapping */
	FSD_USE_WORKING_DIRECTORY,
	FSD_USE_BIND, /* of the directory, or of something in it */
	FSD_USE_WRITING,
};

struct fsd_use {
	enum fsd_use_kind kind;
	pid_t pid;	  /* 0 for a bind in this mount namespace */
	const char *path; /* of the file, or where the bind is mounted; any bytes */
};

/* `use` and its path are valid during the call. */
typedef void fsd_use_visitor(const struct fsd_use *use, void *arg);

/* Visits the descriptors, mappings and working directories in the tree, which may be missing. A mount of ours is not read,
 * because its daemon may hang: its uses then have `directory` as their path. Returns false after an error message. */
bool fsd_uses_of_files(const char *directory, fsd_use_visitor *visit, void *arg);

/* Visits the binds, for each process that sees them. `stays`: the directory is not renamed or unmounted, but a mount will
 * cover it. Returns false after an error message. */
bool fsd_uses_of_binds(const char *directory, bool stays, fsd_use_visitor *visit, void *arg);

#endif
