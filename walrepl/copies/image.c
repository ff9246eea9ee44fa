/* In the good case: SQLite's EXCLUSIVE lock is taken on the database, which says that nobody writes to it, nor has it open
 * in WAL mode. Where it has a -wal or a -journal, what SQLite would take from them, or undo, is played into an overlay
 * (pages/playback.h); reads go through that.
 *
 * The lock is an open file description's: it meets those of applications, and goes with the descriptor.
 */
#include "copies.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "pages/overlay.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/cipher.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "whole.h"

struct wrep_image {
	int fd;
	bool is_database;
	uint64_t size;
	struct wrep_overlay *overlay; /* NULL: the file is all */
};

bool wrep_is_transient_file(const char *path)
{
	return wrep_names_is_side(path);
}

bool wrep_is_side_file(const char *name, size_t *length)
{
	static const enum wrep_kind kinds[] = {WREP_WAL, WREP_SHM, WREP_JOURNAL};
	size_t len = strlen(name);

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
		const char *suffix = wrep_kind_suffix(kinds[i]);
		size_t end = strlen(suffix);

		if (len > end && !strcmp(name + len - end, suffix)) {
			*length = len - end;
			return true;
		}
	}
	return false;
}

/* As SQLite does for EXCLUSIVE: PENDING, RESERVED and the range of SHARED, which are side by side. `type`: F_RDLCK where
 * the file cannot be written, which keeps out who writes with a rollback journal. Who has it open in WAL mode is found
 * in both cases. F_UNLCK only looks for the locks of others. */
static int keep_out(int fd, short type, pid_t *user)
{
	const struct flock all = {.l_type = F_WRLCK,
				  .l_whence = SEEK_SET,
				  .l_start = WREP_PENDING_BYTE,
				  .l_len = WREP_SHARED_FIRST - WREP_PENDING_BYTE +
					   WREP_SHARED_BYTES};
	struct flock lock = all, other = all;
	bool locked;

	*user = 0;
	lock.l_type = type;
	locked = !fcntl(fd, F_OFD_SETLK, &lock);
	if (!locked && errno != EAGAIN && errno != EACCES)
		return -errno;
	if (fcntl(fd, F_OFD_GETLK, &other))
		return -errno;
	if (locked && other.l_type == F_UNLCK)
		return 0;
	if (other.l_type != F_UNLCK && other.l_pid > 0)
		*user = other.l_pid;
	return -EBUSY;
}

/* Play the side file of this kind, if there is one. */
static int play(struct wrep_image *image, int dir_fd, const char *name, enum wrep_kind kind,
		int temp_fd)
{
	char side[WREP_FILE_NAME_SIZE];
	int fd, rv;

	wrep_names_file(name, kind, side);
	fd = openat(dir_fd, side, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	rv = kind == WREP_WAL ? wrep_playback_wal_holds(fd) : wrep_playback_journal_holds(fd);
	if (rv > 0 && !image->overlay)
		rv = wrep_overlay_open(&image->overlay, temp_fd, image->size);
	else if (rv > 0)
		rv = 0;
	else if (!rv)
		rv = 1; /* nothing in it */
	if (!rv)
		rv = kind == WREP_WAL ? wrep_playback_wal(fd, image->overlay, image->fd)
				      : wrep_playback_journal(fd, image->overlay, image->fd);
	close(fd);
	return rv > 0 ? 0 : rv;
}

static bool has_header(int fd)
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;

	return rlog_read_exact(fd, header, sizeof(header), 0) == 0 &&
	       wrep_db_header_parse(header, &page_size, &page_count);
}

/* A database whose first transaction was not finished may have no header yet. */
static bool has_hot_journal(int dir_fd, const char *name)
{
	char journal[WREP_FILE_NAME_SIZE];
	bool hot;
	int fd;

	wrep_names_file(name, WREP_JOURNAL, journal);
	fd = openat(dir_fd, journal, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	hot = fd >= 0 && wrep_playback_journal_holds(fd) > 0;
	if (fd >= 0)
		close(fd);
	return hot;
}

int wrep_is_database_at(int dir_fd, const char *name)
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;
	AUTO_CLOSE const int fd =
		openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	const ssize_t len = fd < 0 ? -1 : pread(fd, header, sizeof(header), 0);

	if (len < 0)
		return -errno;
	return (len == sizeof(header) && wrep_db_header_parse(header, &page_size, &page_count)) ||
	       has_hot_journal(dir_fd, name);
}

/* Without `user`, it takes no lock. */
static int open_database(struct wrep_image *image, int dir_fd, const char *name, int temp_fd,
			 pid_t *user)
{
	int rv, fd = user ? openat(dir_fd, name, O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK) : -1;
	pid_t unused;

	if (!user) {
		rv = keep_out(image->fd, F_UNLCK, &unused);
	} else if (fd >= 0) {
		close(image->fd);
		image->fd = fd;
		rv = keep_out(fd, F_WRLCK, user);
	} else if (errno == EROFS || errno == EPERM) { /* it is mounted read-only, or immutable */
		rv = keep_out(image->fd, F_RDLCK, user);
	} else {
		rv = -errno;
	}
	/* In SQLite's order. */
	if (!rv)
		rv = play(image, dir_fd, name, WREP_JOURNAL, temp_fd);
	if (!rv)
		rv = play(image, dir_fd, name, WREP_WAL, temp_fd);
	if (rv && !user && keep_out(image->fd, F_UNLCK, &unused) == -EBUSY)
		return -EBUSY; /* a program has begun to write the side files */
	if (!rv && image->overlay)
		image->size = wrep_overlay_size(image->overlay);
	return rv;
}

static bool has_side_file(int dir_fd, const char *name)
{
	static const enum wrep_kind kinds[] = {WREP_WAL, WREP_SHM, WREP_JOURNAL};
	char side[WREP_FILE_NAME_SIZE];

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
		wrep_names_file(name, kinds[i], side);
		if (!faccessat(dir_fd, side, F_OK, AT_SYMLINK_NOFOLLOW))
			return true;
	}
	return false;
}

/* An encrypted header is like any random bytes, so it takes a further sign, such as the name or a side file. */
static bool is_encrypted_header(const uint8_t start[WREP_CIPHER_SAMPLE_BYTES], int dir_fd,
				const char *name)
{
	enum wrep_kind kind;

	return wrep_cipher_looks_random(start, WREP_CIPHER_SAMPLE_BYTES) &&
	       (wrep_cipher_shows_page_size(start) || has_side_file(dir_fd, name) ||
		(wrep_names_kind(NULL, basename(name), &kind, NULL) && kind == WREP_DB));
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
/* With a plain page 2 it is a damaged database, which wrep_check_database() reports. */
static bool begins_with_ciphertext(int fd, uint64_t size, const uint8_t *header)
{
	const uint32_t page_size = wrep_page1_page_size(header);
	AUTO_FREE uint8_t *page = wrep_cipher_file_is_encrypted(fd) ? malloc(page_size) : NULL;

	return page &&
	       (size == page_size ||
		(!rlog_read_exact(fd, page, page_size, page_size) &&
		 wrep_cipher_page_is_encrypted(page, page_size, header[WREP_DB_RESERVED_AT])));
}
// NOLINTEND(clang-analyzer-unix.Malloc)

bool wrep_is_unfit_encrypted_at(int dir_fd, const char *name)
{
	uint8_t start[WREP_CIPHER_SAMPLE_BYTES];
	uint32_t page_size, page_count;
	struct stat st;

	if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) || !S_ISREG(st.st_mode) ||
	    st.st_size % WREP_CIPHER_SAMPLE_BYTES)
		return false;
	AUTO_CLOSE const int fd =
		openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);

	if (fd < 0 || rlog_read_exact(fd, start, sizeof(start), 0))
		return false;
	if (!wrep_db_header_parse(start, &page_size, &page_count))
		return is_encrypted_header(start, dir_fd, name);
	return !wrep_page1_is_wal(start) && wrep_cipher_header_has_room(start) &&
	       begins_with_ciphertext(fd, (uint64_t)st.st_size, start);
}

static int open_image(struct wrep_image **out, int dir_fd, const char *name, int temp_fd,
		      pid_t *user)
{
	struct wrep_image *image = calloc(1, sizeof(*image));
	struct stat st;
	int rv = 0;

	if (!image)
		return -ENOMEM;
	image->fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (image->fd < 0 || fstat(image->fd, &st)) {
		rv = -errno;
	} else {
		image->size = (uint64_t)st.st_size;
		image->is_database =
			has_header(image->fd) || (image->size && has_hot_journal(dir_fd, name));
		if (image->is_database)
			rv = open_database(image, dir_fd, name, temp_fd, user);
	}
	if (rv) {
		wrep_image_close(image);
		return rv;
	}
	*out = image;
	return 0;
}

int wrep_image_open(struct wrep_image **out, int dir_fd, const char *name, int temp_fd, pid_t *user)
{
	*user = 0;
	return open_image(out, dir_fd, name, temp_fd, user);
}

int wrep_image_peek(struct wrep_image **out, int dir_fd, const char *name, int temp_fd)
{
	return open_image(out, dir_fd, name, temp_fd, NULL);
}

bool wrep_image_is_database(const struct wrep_image *image)
{
	return image->is_database;
}

uint64_t wrep_image_size(const struct wrep_image *image)
{
	return image->size;
}

int wrep_image_read(struct wrep_image *image, void *buf, size_t len, uint64_t off)
{
	ssize_t got;

	if (!image->overlay)
		return rlog_read_exact(image->fd, buf, len, off);
	got = wrep_overlay_read(image->overlay, image->fd, buf, len, off);
	return got < 0 ? (int)got : (size_t)got == len ? 0 : -EIO;
}

int wrep_image_stat(const struct wrep_image *image, struct stat *st)
{
	return fstat(image->fd, st) ? -errno : 0;
}

bool wrep_image_is_cut(struct wrep_image *image)
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;

	return !wrep_image_read(image, header, sizeof(header), 0) &&
	       wrep_db_header_parse(header, &page_size, &page_count) &&
	       (uint64_t)page_count * page_size > image->size;
}

bool wrep_is_whole_database(const void *head, size_t len, uint64_t size)
{
	uint32_t page_size, page_count;

	return len >= WREP_DB_HEADER_BYTES && wrep_db_header_parse(head, &page_size, &page_count) &&
	       (page_count || size % page_size == 0) && (uint64_t)page_count * page_size <= size;
}

void wrep_image_close(struct wrep_image *image)
{
	if (image->overlay)
		wrep_overlay_close(image->overlay);
	if (image->fd >= 0)
		close(image->fd);
	free(image);
}
