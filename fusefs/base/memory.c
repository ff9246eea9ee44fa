/* See memory.h. */
#include "base/memory.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/text.h"
#include "scope.h"

#define TEXT_BYTES_MAX 65536

/* The lowest value of the file `setting` in `group` and above. `group` ends with its line, and starts with a slash. */
static uint64_t lowest(const char *top, const char *group, const char *setting)
{
	uint64_t bytes = UINT64_MAX;
	char path[PATH_MAX];

	for (const char *end = strchrnul(group, '\n'); end;
	     end = memrchr(group, '/', (size_t)(end - group))) {
		AUTO_FREE char *text = NULL;

		snprintf(path, sizeof(path), "%s%.*s/%s", top, (int)(end - group), group, setting);
		if (!fsd_text_read_file(path, TEXT_BYTES_MAX, &text) && strtoull(text, NULL, 10))
			bytes = MIN(bytes, strtoull(text, NULL, 10));
	}
	return bytes;
}

uint64_t fsd_memory_limit(void)
{
	const uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize();
	AUTO_FREE char *groups = NULL;
	uint64_t limit = UINT64_MAX;
	const char *line;

	if (fsd_text_read_file("/proc/self/cgroup", TEXT_BYTES_MAX, &groups))
		return machine;
	if ((line = strstr(groups, ":memory:/")))
		limit = lowest("/sys/fs/cgroup/memory", strchr(line, '/'), "memory.limit_in_bytes");
	else if ((line = strstr(groups, "0::/")))
		limit = lowest("/sys/fs/cgroup", strchr(line, '/'), "memory.max");
	return MIN(machine, limit);
}
