/* Each mount leaves a line in DATA/.dqlitefs/mounts, behind one with the number of this boot of the machine:
 *
 *   7b1e6e2c-...                  another boot: nothing of it is open
 *   52 12803711022 2147484031     device, first inode number, id of the mount
 *
 * An open file is of that mount if it is reached through it: the id of a mount is never used again. A container and a bind
 * mount have other ids, and a mapping shows none. Such a file must lie on that device, and have one of that mount's first inode
 * numbers (numbers.h). Later numbers prove nothing: the kernel gives an unused device to the next mount, which may be that of
 * another node, and its applications must never be taken for holders.
 *
 * A line that nobody is found for is left out when the file is written the next time. That of the last mount stays, because
 * mappings are searched only afterwards.
 */
#include "mount/former.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/log.h"
#include "base/open_files.h"
#include "mount/mountinfo.h"
#include "mount/numbers.h"
#include "scope.h"

#define RECORDS "mounts"
#define RECORDS_MAX 32 /* former mounts that are remembered */
#define LINE_SIZE 64
#define FIRST_NUMBERS (1U << 20) /* a mount that began 0.1 s later has none of them */

struct record {
	unsigned device;
	uint64_t first, mount_id;
	bool used;
};

struct fsd_former {
	struct record records[RECORDS_MAX + 1]; /* the last one is the mount that is there */
	size_t count;
};

struct fsd_former *fsd_former_new(void)
{
	return calloc(1, sizeof(struct fsd_former));
}

/* ---- the file ---------------------------------------------------------------------------------- */

static void read_boot(char out[FSD_BOOT_ID_SIZE])
{
	if (!fsd_boot_id(out))
		strcpy(out, "unknown\n");
}

static void read_records(struct fsd_former *f, int state_fd)
{
	int fd = openat(state_fd, RECORDS, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
	char boot[FSD_BOOT_ID_SIZE], line[FSD_BOOT_ID_SIZE + 1];
	struct record r = {0};

	read_boot(boot);
	if (file && fgets(line, sizeof(line), file) && !strcmp(line, boot))
		while (f->count < RECORDS_MAX && fscanf(file, "%u %" SCNu64 " %" SCNu64, &r.device,
							&r.first, &r.mount_id) == 3)
			f->records[f->count++] = r;
	if (file)
		fclose(file);
	else if (fd >= 0)
		close(fd);
}

bool fsd_former_last(int state_fd, uint64_t *first)
{
	struct fsd_former f = {0};
	struct stat st;

	read_records(&f, state_fd);
	*first = f.count ? f.records[f.count - 1].first : 0;
	return f.count || (!fstatat(state_fd, RECORDS, &st, AT_SYMLINK_NOFOLLOW) && !st.st_size);
}

bool fsd_former_may_have_device(int state_fd, unsigned device)
{
	struct fsd_former f = {0};

	read_records(&f, state_fd);
	for (size_t i = 0; i < f.count; i++)
		if (f.records[i].device == device)
			return true;
	return !f.count;
}

/* An empty file means that a mount is unrecorded (fsd_former_last), so a kill must not leave one. One write replaces the text, and
 * covers the rest of a longer one with empty lines. */
void fsd_former_save(const struct fsd_former *f, int state_fd)
{
	AUTO_CLOSE const int fd =
		openat(state_fd, RECORDS, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	char text[FSD_BOOT_ID_SIZE + (RECORDS_MAX + 1) * LINE_SIZE];
	size_t len;

	read_boot(text);
	len = strlen(text);
	for (size_t i = 0; i < f->count; i++)
		if (f->records[i].used || i + 2 >= f->count)
			len += (size_t)snprintf(text + len, LINE_SIZE, "%u %" PRIu64 " %" PRIu64 "\n",
						f->records[i].device, f->records[i].first,
						f->records[i].mount_id);
	memset(text + len, '\n', sizeof(text) - len);
	if (fd >= 0 && pwrite(fd, text, sizeof(text), 0) == sizeof(text) && !ftruncate(fd, (off_t)len))
		return;
	fsd_log('W', "cannot record this mount error=%s: programs that outlive it will not be named",
		strerror(errno));
	if (fd >= 0 && ftruncate(fd, 0))
		fsd_log('W', "cannot empty the file " RECORDS " error=%s", strerror(errno));
}

/* ---- the mounts -------------------------------------------------------------------------------- */

bool fsd_former_has(struct fsd_former *f, const struct fsd_open_file *file)
{
	const uint64_t place = fsd_numbers_place(file->inode);

	for (size_t i = 0; i + 1 < f->count; i++) {
		struct record *r = &f->records[i];

		if (file->device != r->device)
			continue;
		if ((file->mount_id && file->mount_id == r->mount_id) ||
		    (place >= r->first && place - r->first < FIRST_NUMBERS &&
		     !fsd_mountinfo_has_device(r->device))) {
			r->used = true;
			return true;
		}
	}
	return false;
}

bool fsd_former_mounted(struct fsd_former *f, int state_fd, const struct fsd_mounted *mounted)
{
	struct record *r;
	struct statx about = {0};

	read_records(f, state_fd);
	if (f->count && f->records[f->count - 1].first == mounted->first) /* after a reload */
		f->count--;
	r = &f->records[f->count++];
	*r = (struct record){.device = mounted->device, .first = mounted->first};
	if (!statx(AT_FDCWD, mounted->mountpoint, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT,
		   STATX_MNT_ID_UNIQUE, &about))
		r->mount_id = about.stx_mnt_id;
	return f->count > 1;
}
