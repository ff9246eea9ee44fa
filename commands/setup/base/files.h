/* The files that setup writes. Only root can read them, and each write is atomic and durable.
 *
 * The first line of a configuration file has the checksum of the rest. That tells setup's own file from one that an operator
 * has written or edited. Setup never overwrites an operator's lines.
 */
#ifndef COMMANDS_SETUP_BASE_FILES_H
#define COMMANDS_SETUP_BASE_FILES_H

#include <sys/types.h>

/* The content, which lasts as long as the process; NULL with errno set. */
const char *fsd_setup_file_read(const char *path);

/* Replace a file atomically, creating its missing directories; or remove it. Both return false after an error message. */
bool fsd_setup_file_write(const char *path, const char *text);
bool fsd_setup_file_remove(const char *path);

/* Opens the directory that has `path`, for the *at() calls. The application's user may own directories on the way, so the
 * rule of client/safe_path.h applies. Returns the descriptor, or -1 after an error message. */
int fsd_setup_parent_open(const char *path);

/* Creates the missing directories above `path`. This and the next two follow client/safe_path.h, and return false after a
 * line. */
bool fsd_setup_make_parents(const char *path);
/* Creates a directory. It may exist, but not as a symbolic link. */
bool fsd_setup_make_directory(const char *path, mode_t mode);
/* Renames `from`, and never replaces anything but an empty directory. */
bool fsd_setup_rename(const char *from, const char *to);

/* Is there an entry of that name, even a broken link? True also after an error, so it proves no copy safe. */
bool fsd_setup_exists(const char *path);
/* `path` with `suffix`, and with a number if that exists. */
const char *fsd_setup_free_name(const char *path, const char *suffix);

/* ---- configuration files ------------------------------------------------------------------------ */

/* The line that cli/config.h reads as that option with exactly that value; "" for a NULL value. */
const char *fsd_setup_conf_line(const char *name, const char *value);

const char *fsd_setup_conf_checksum(const char *lines);

enum fsd_setup_conf {
	FSD_CONF_MISSING,
	FSD_CONF_CURRENT,	  /* setup wrote these lines */
	FSD_CONF_CURRENT_EDITED,  /* setup wrote these lines, and an operator has edited them */
	FSD_CONF_OUTDATED,	  /* setup wrote other lines */
	FSD_CONF_OUTDATED_EDITED, /* setup wrote other lines, and an operator has edited them */
	FSD_CONF_FOREIGN,	  /* setup did not write it, or cannot read it */
};

enum fsd_setup_conf fsd_setup_conf_state(const char *path, const char *lines);

/* The text that gives the file at `path` the `lines`, and keeps an operator's edits of the lines `before`. Returns NULL after an
 * error message if those were not the file's lines, or if an edit concerns an option that changes. */
const char *fsd_setup_conf_revise(const char *path, const char *before, const char *lines);

/* Writes a configuration file: a first line with the checksum of `lines`, and then those. Returns false after an error
 * message. */
bool fsd_setup_conf_write(const char *path, const char *lines);

#endif
