/* The reader of backups. An input is an uncompressed tar file, whose header checksums are corrected
 * first. No member of an accepted backup lies outside the directory that it is restored into. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/tree/tar.h"
#include "fuzz.h"

#define BLOCK 512
#define CHECKSUM_AT 148
#define MAGIC_AT 257
#define MEMBER_BYTES_MAX (1u << 20) /* a sparse member may announce terabytes */

static void correct_checksum(uint8_t *header)
{
	unsigned sum = 0;

	memset(header + CHECKSUM_AT, ' ', 8);
	for (size_t i = 0; i < BLOCK; i++)
		sum += header[i];
	snprintf((char *)header + CHECKSUM_AT, 7, "%06o", sum);
}

static void check_path(const char *path)
{
	const size_t len = strlen(path);

	MUST(len && path[0] != '/' && strcmp(path, "..") && strncmp(path, "../", 3));
	MUST(!strstr(path, "/../") && (len < 3 || strcmp(path + len - 3, "/..")));
}

static int read_member(void *ctx, struct fsd_entry *e)
{
	const void *bytes = NULL;
	const ssize_t len = e->st.st_size > MEMBER_BYTES_MAX ? -1 : e->read(e, &bytes);

	(void)ctx;
	check_path(e->path);
	if (len < 0)
		return FSD_WALK_STOP;
	fuzz_touch(bytes, (size_t)len);
	return 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct rlog_buf *file;
	struct fsd_tar *tar;
	bool accepted;
	int fd;

	/* Everything else would only fuzz the decompressors of libarchive. */
	if (len < BLOCK || memcmp(input + MAGIC_AT, "ustar", 5) || memcmp(input, "first", 5))
		return false;
	file = fuzz_buf(input, len);
	for (size_t at = 0; at + BLOCK <= len; at += BLOCK)
		if (!memcmp(file->data + at + MAGIC_AT, "ustar", 5))
			correct_checksum(file->data + at);
	fd = fuzz_file(file->data, len);
	tar = fsd_tar_read(fd, NULL);
	accepted = tar && fsd_tar_walk(tar, NULL, read_member, NULL) == 0;
	if (accepted) /* as `restore` does: once to check it, and once to unpack it */
		MUST(fsd_tar_walk(tar, NULL, read_member, NULL) == 0);
	fsd_tar_free(tar);
	close(fd);
	rlog_buf_unref(file);
	return accepted;
}

static void seed(const char *name, const char *target, const char *second_name)
{
	const struct fsd_entry directory = {.path = "first", .st.st_mode = S_IFDIR | 0755};
	const struct stat st = {.st_mode = (target ? S_IFLNK : S_IFREG) | 0644, .st_size = 4};
	const int fd = fuzz_file("", 0);
	struct fsd_tar *tar = fsd_tar_write(fd, "seed.tar");
	static struct fuzz_bytes file;
	ssize_t len;

	MUST(tar && fsd_tar_add(tar, &directory) == 0);
	MUST(fsd_tar_add(tar, &(struct fsd_entry){.path = name, .st = st, .target = target}) == 0);
	MUST(target || fsd_tar_put(tar, "text", 4) == 0);
	if (second_name) {
		const struct fsd_entry link = {.path = second_name,
					       .st.st_mode = 0644,
					       .first_name = name};

		MUST(fsd_tar_add(tar, &link) == 0);
	}
	MUST(fsd_tar_finish(tar, json_object()) == 0);
	fsd_tar_free(tar);
	len = pread(fd, file.data, sizeof file.data, 0);
	MUST(len > 0 && close(fd) == 0);
	fuzz_seed(file.data, (size_t)len);
}

void fuzz_seeds(void)
{
	seed("first/./a.db", NULL, NULL);
	seed("first/a", NULL, "b");
	seed("first/\xed\xa0\xbd\xed\xb8\x80\xff", NULL, NULL);
	seed("link", "first/\xc3\xa4", NULL);
}
