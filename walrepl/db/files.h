/* The files of databases: incarnations of the four that each has. */
#ifndef WALREPL_DB_FILES_H
#define WALREPL_DB_FILES_H

#include "db/db.h"

/* The database's file of `kind`, with a reference: the current incarnation, which is opened from the
 * backing directory if it is there; NULL if not. db->lock held. */
struct wrep_file *wrep_db_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* The open backing file `fd` is the database's of `kind` from now on, which owns it; -1: opened with the next
 * pin, `ino` is its inode then. 0 or -errno. db->lock held. */
int wrep_db_place_file(struct wrep_db *db, enum wrep_kind kind, int fd, ino_t ino)
	REQUIRES(db->lock);
/* The database has another name, and its file goes on with that. db->lock held. */
void wrep_db_file_renamed(struct wrep_db *db) REQUIRES(db->lock);
/* What wrep_db_take_file() took is the database's again, under the name that this has now. 0 or -errno: then who has pinned
 * the database meanwhile cannot use the file. db->lock held. */
int wrep_db_return_file(struct wrep_db *db, struct wrep_file *f) REQUIRES(db->lock);
/* Forget the current incarnation of a file (its name went), or of all. db->lock held. */
void wrep_db_forget_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
void wrep_db_forget_files(struct wrep_db *db) REQUIRES(db->lock);
/* It is the caller's from now on: a reference, or NULL. db->lock held. */
struct wrep_file *wrep_db_take_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* So is the capture of its -wal, if there is one, which knows what that holds by now. db->lock held. */
struct wrep_capture *wrep_db_take_capture(struct wrep_db *db) REQUIRES(db->lock);
void wrep_db_backing_name(const struct wrep_db *db, enum wrep_kind kind,
			  char name[WREP_NAME_MAX + 16]);
/* Remove what lies there under the names of its side files: no database's. 0; -errno: one stays, and SQLite would
 * take it for that of the next database of this name. */
int wrep_side_files_remove(struct wrep *w, const char *db);
int wrep_dir_fd(const struct wrep *w, enum wrep_kind kind);

#endif
