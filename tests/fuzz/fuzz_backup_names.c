/* The writer and the reader of backups together. An input is a file name. The name, and a symbolic
 * link to it, are read from a backup byte for byte as they were written. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "backup/tree/tar.h"
#include "fuzz.h"
#include "sqlite/names.h"

static void write_backup(int fd, const char *name)
{
	const struct fsd_entry file = {.path = name, .st.st_mode = S_IFREG | 0644};
	const struct fsd_entry link = {.path = "link",
				       .st.st_mode = S_IFLNK | 0777,
				       .target = name};
	struct fsd_tar *tar = fsd_tar_write(fd, "backup.tar");

	MUST(tar && !fsd_tar_add(tar, &file) && !fsd_tar_add(tar, &link));
	MUST(!fsd_tar_finish(tar, json_object()));
	fsd_tar_free(tar);
}

struct expected {
	const char *name;
	unsigned seen;
};

static int compare(void *ctx, struct fsd_entry *e)
{
	struct expected *expected = ctx;
	const char *name = expected->seen++ ? e->target : e->path;

	MUST(name && !strcmp(name, expected->name));
	return 0;
}

static void read_backup(int fd, const char *name)
{
	struct fsd_tar *tar = fsd_tar_read(fd, NULL);
	struct expected expected = {.name = name};

	MUST(tar && fsd_tar_walk(tar, NULL, compare, &expected) == 0 && expected.seen == 2);
	fsd_tar_free(tar);
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	char *name;
	int fd;

	if (!wrep_names_path_valid((const char *)input, len))
		return false;
	name = fuzz_text(input, len);
	fd = fuzz_file("", 0);
	write_backup(fd, name);
	read_backup(fd, name);
	close(fd);
	free(name);
	return true;
}

void fuzz_seeds(void)
{
	static const char *const names[] = {
		"d/a.db",	    "a\xcc\x88\xc3\xa4", "\xed\xa0\xbd\xed\xb8\x80",
		"\xf3\xa0\x80\x81", "\xff\\\n",		 "\xf0\x9f\x98\x80\xef\xbf\xbd",
	};

	fuzz_seed_texts(names, FUZZ_COUNT(names));
}
