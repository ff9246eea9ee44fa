/* The reader of extended attributes in a backup. An input is the records of a pax header. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/tree/pax.h"
#include "fuzz.h"

#define BLOCK 512
#define SIZE_AT 124
#define TYPE_AT 156

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct archive_entry *entry = archive_entry_new();
	char header[BLOCK] = {'a', [TYPE_AT] = 'x'};
	struct fsd_pax *pax;
	const char *name;
	const void *value;
	size_t size;
	bool accepted;
	int fd;

	snprintf(header + SIZE_AT, 12, "%011o", (unsigned)len);
	fd = fuzz_file(header, sizeof header);
	MUST(pwrite(fd, input, len, BLOCK) == (ssize_t)len);
	pax = fsd_pax_new(fd);
	MUST(entry && pax);
	accepted = fsd_pax_read_xattrs(pax, 0, entry) == 0 && archive_entry_xattr_reset(entry);
	while (accepted && archive_entry_xattr_next(entry, &name, &value, &size) == 0)
		MUST(memmem(input, len, name, strlen(name)) &&
		     (!size || memmem(input, len, value, size)));
	fsd_pax_free(pax);
	archive_entry_free(entry);
	close(fd);
	return accepted;
}

void fuzz_seeds(void)
{
	static const char *const texts[] = {"25 SCHILY.xattr.user.a=v\n",
					    "9 path=a\n24 SCHILY.xattr.user.b=\n"};

	fuzz_seed_texts(texts, FUZZ_COUNT(texts));
}
