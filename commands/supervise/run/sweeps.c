#include "supervise/run/sweeps.h"

#include <string.h>
#include <xxhash.h>
#include "base/marks.h"
#include "base/open_files.h"
#include "raftlog.h"
#include "scope.h"

#define LOOK_MS 2000
#define BUCKETS 4096

/* Returns a hash of the set of mount namespaces that have a process. */
static uint64_t hash_namespaces(void)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	char name[FSD_NAMESPACE_SIZE];
	bool exists[BUCKETS] = {0};

	for (pid_t pid; (pid = fsd_process_next(proc));)
		if (fsd_mark_namespace(pid, name))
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
