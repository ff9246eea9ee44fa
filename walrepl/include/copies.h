/* Whole databases, on their way into the mount and out of it. For commands: there is no struct wrep, and the files
 * are reached by their paths, as any program reaches them. One thread at a time for each. A path /proc/self/fd/N/NAME is
 * opened through that descriptor, and so are its side files: no renamed directory and no symbolic link leads elsewhere.
 */
#ifndef WALREPL_COPIES_H
#define WALREPL_COPIES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/* ---- in: what a file outside of the mount holds ------------------------------------------------- */

struct wrep_image;

/* Open `name`, a path in the directory `dir_fd`, to read what it holds. Of a database that is what SQLite would make of
 * it together with its -wal and -journal; no file is changed, and until the image is closed nobody writes to that
 * database. `temp_fd`: a directory for the pages that come from the side files.
 * 0; -EBUSY: a program has the database open, and `*user` is it, or 0; -EXDEV: its -journal belongs to a transaction over
 * several databases; -EBADMSG: its -wal or -journal does not fit; -errno. */
int wrep_image_open(struct wrep_image **out, int dir_fd, const char *name, int temp_fd,
		    pid_t *user);
/* The same while the database's application may run: it takes no lock, so the content may change. It gives -EBUSY for a
 * database that a program has locked, which includes every connection in WAL mode. */
int wrep_image_peek(struct wrep_image **out, int dir_fd, const char *name, int temp_fd);
bool wrep_image_is_database(const struct wrep_image *image);
uint64_t wrep_image_size(const struct wrep_image *image);
/* The attributes of the file that was opened. 0 or -errno. */
int wrep_image_stat(const struct wrep_image *image, struct stat *st);
/* Is it a database that lacks pages at its end? */
bool wrep_image_is_cut(struct wrep_image *image);
/* All `len` bytes, which must be there: 0 or -errno. */
int wrep_image_read(struct wrep_image *image, void *buf, size_t len, uint64_t off);
void wrep_image_close(struct wrep_image *image);

/* Does a file of `size` bytes, which begins with the `len` bytes at `head`, have all pages that its header names?
 * A mount takes nothing else as a database. */
bool wrep_is_whole_database(const void *head, size_t len, uint64_t size);

/* Has the file `name` a database's header, or a hot -journal? 1, 0, or -errno if it is missing or unreadable.
 * Ends this process's POSIX locks on it. */
int wrep_is_database_at(int dir_fd, const char *name);

/* Does the file `name` look like an encrypted database that lacks a plaintext header or WAL mode?
 * That is a guess. A program may have the file open. Ends this process's POSIX locks on it. */
bool wrep_is_unfit_encrypted_at(int dir_fd, const char *name);

/* Is this the name of a side file of a database? Then `*length` is that of the database's name. */
bool wrep_is_side_file(const char *name, size_t *length);
/* Is it that, a super-journal, or rsync's draft of a side file? */
bool wrep_is_transient_file(const char *path);

/* ---- out, and checks ---------------------------------------------------------------------------- */

#define WREP_PROBLEM_SIZE 512

/* Called now and then with what has been copied, in bytes. */
typedef void wrep_progress_fn(void *ctx, uint64_t bytes);

#define WREP_CHECKED_IN_PART 1

/* SQLite's own check of the database at `path`. Returns 0 if it is sound. Every other result comes with a line:
 * WREP_CHECKED_IN_PART: only the application's SQLite, collation, function, extension or key can judge a part;
 * -EUCLEAN: its pages violate the file format; another -errno: it could not be read. */
int wrep_check_database(const char *path, char problem[WREP_PROBLEM_SIZE]);

/* Make the file `to`, which is empty or missing, a copy of the database `from` as it is between two transactions.
 * Applications go on to read and write meanwhile. It is not synced. 0, or -errno with a line. */
int wrep_copy_database(const char *from, const char *to, wrep_progress_fn *progress, void *ctx,
		       char problem[WREP_PROBLEM_SIZE]);

/* Is syncfs() of `dir_fd` as safe as a sync of each file? It needs Linux 5.17, which reports all errors, and a local file system
 * that implements it. On FUSE, for example, it succeeds without reaching the disk. */
bool wrep_syncfs_is_trusted(int dir_fd);

/* Hashes the definitions of a database's tables, indexes, views and triggers, and its user_version. VACUUM, ANALYZE and a restore
 * keep that hash, unlike the schema cookie. An empty database has 0. Returns 0, or -errno, also for an encrypted database. */
int wrep_hash_schema(const char *path, uint64_t *out);

/* ---- out, as of one moment ---------------------------------------------------------------------- */

struct wrep_view; /* a database, in a read transaction */

/* Open the database at `path`, which has no links in it, and keep no lock yet. 0, or -errno with a line. */
int wrep_view_open(struct wrep_view **out, const char *path, char problem[WREP_PROBLEM_SIZE]);
/* What is read later is as of now. No name is looked up for that. 0, or -errno with a line. */
int wrep_view_hold(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE]);
/* Some time after that, and before it is read. 0, or -errno with a line. */
int wrep_view_begin(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE]);
uint64_t wrep_view_size(const struct wrep_view *v); /* in bytes */
/* The next page; `*len` 0: there is none. It is good until the next call. 0, or -errno with a line. */
int wrep_view_next(struct wrep_view *v, const void **page, size_t *len,
		   char problem[WREP_PROBLEM_SIZE]);
void wrep_view_close(struct wrep_view *v); /* NULL: nothing */

#endif
