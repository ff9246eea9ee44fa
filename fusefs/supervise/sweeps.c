#include "supervise/sweeps.h"

#include <ctype.h>
#include <string.h>
#include <xxhash.h>
#include "node/marks.h"
#include "raftlog.h"
#include "scope.h"

#define LOOK_MS 2000
#define BUCKETS 4096

static uint64_t hash_namespaces(void)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	const struct dirent *entry;
	char name[FSD_NAMESPACE_SIZE];
	bool exists[BUCKETS] = {0};

	while (proc && (entry = readdir(proc)))
		if (isdigit((unsigned char)entry->d_name[0]) &&
		    fsd_mark_namespace((pid_t)strtol(entry->d_name, NULL, 10), name))
			exists[strtoull(name + strlen("mnt:["), NULL, 10) % BUCKETS] = true;
	return XXH64(exists, sizeof(exists), 0);
}

bool fsd_sweep_is_due(struct fsd_sweeps *s, bool is_container, bool may_run)
{
	const uint64_t now_ms = rlog_clock_ms();
	bool is_due = may_run || s->repeats;

	if (s->looked_ms && now_ms - s->looked_ms < LOOK_MS)
		return false;
	s->looked_ms = now_ms;
	s->repeats = false;
	if (is_container) {
		const uint64_t namespaces = hash_namespaces();

		s->repeats = namespaces != s->namespaces;
		s->namespaces = namespaces;
		is_due |= s->repeats;
	}
	return is_due;
}
