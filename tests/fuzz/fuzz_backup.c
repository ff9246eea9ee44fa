/* The reader of backups. An input is an uncompressed tar file, whose header checksums are corrected
 * first. No member of an accepted backup lies outside the directory that it is restored into. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "cli/tar.h"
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

static bool reads_whole(struct fsd_tar *tar)
{
	struct fsd_tar_member member;
	const void *bytes;
	size_t len;
	int rc;

	while ((rc = fsd_tar_next(tar, &member, NULL)) == 1) {
		check_path(member.path);
		if (member.st.st_size > MEMBER_BYTES_MAX || fsd_tar_get(tar, &bytes, &len))
			return false;
		fuzz_touch(bytes, len);
	}
	return rc == 0;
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
	tar = fsd_tar_read(fd);
	accepted = tar && reads_whole(tar);
	if (accepted) /* as `restore` does: once to check it, and once to unpack it */
		MUST(fsd_tar_rewind(tar, fd) == 0 && reads_whole(tar));
	fsd_tar_free(tar);
	close(fd);
	rlog_buf_unref(file);
	return accepted;
}

static void seed(const char *name, const char *target)
{
	const struct stat directory = {.st_mode = S_IFDIR | 0755};
	const struct stat st = {.st_mode = (target ? S_IFLNK : S_IFREG) | 0644};
	const int fd = fuzz_file("", 0);
	struct fsd_tar *tar = fsd_tar_write(fd, "seed.tar");
	static struct fuzz_bytes file;
	ssize_t len;

	MUST(tar && fsd_tar_add(tar, "first", &directory, 0, NULL) == 0);
	MUST(fsd_tar_add(tar, name, &st, target ? 0 : 4, target) == 0);
	MUST(target || fsd_tar_put(tar, "text", 4) == 0);
	MUST(fsd_tar_finish(tar, json_object()) == 0);
	fsd_tar_free(tar);
	len = pread(fd, file.data, sizeof file.data, 0);
	MUST(len > 0 && close(fd) == 0);
	fuzz_seed(file.data, (size_t)len);
}

void fuzz_seeds(void)
{
	seed("first/./a.db", NULL);
	seed("first/\xed\xa0\xbd\xed\xb8\x80\xff", NULL);
	seed("link", "first/\xc3\xa4");
}
