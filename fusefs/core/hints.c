/* See hints.h. The thread that takes a kind fills in its record, and then publishes it. */
#include "core/hints.h"

#include <stdatomic.h>
#include <stdio.h>
#include "base/log.h"
#include "base/process.h"

#define THIS_NODE_ONLY ", which excludes no program on another node: "
#define REMEDY "set --locks=cluster with 'dqlitefs settings'"

static struct fsd_hint hints[FSD_HINT_KINDS] = {
	[FSD_HINT_WRITER] = {"refused-writer",
			     "got \"database is locked\" because another node wrote last or has "
			     "the database open, and did not retry: "
			     "use BEGIN IMMEDIATE and a busy timeout, or " REMEDY},
	[FSD_HINT_FCNTL] = {"fcntl", "took an fcntl lock" THIS_NODE_ONLY REMEDY},
	[FSD_HINT_FLOCK] = {"flock", "took an flock on a database" THIS_NODE_ONLY REMEDY},
	[FSD_HINT_DIRECTORY] =
		{"directory", "locked a directory, which excludes no program on another node, even "
			      "with --locks=cluster: lock a file, or run the program on one node"},
};
static atomic_bool is_taken[FSD_HINT_KINDS], is_given[FSD_HINT_KINDS];

bool fsd_hint_is_open(const struct fsd *fs, enum fsd_hint_kind kind)
{
	return !is_taken[kind] && fs->follow_writer &&
	       (!fs->cluster_locks || kind == FSD_HINT_DIRECTORY);
}

static bool is_due(struct fsd *fs, enum fsd_hint_kind kind)
{
	struct rlog_status status;

	if (!fsd_hint_is_open(fs, kind))
		return false;
	rlog_status(wrep_log(fs->wrep), &status);
	return status.member_count > 1;
}

void fsd_hint_describe(struct fsd_hint_case *out, pid_t tid, const char *path)
{
	out->pid = tid ? fsd_process_of(tid) : 0;
	out->process[0] = '\0';
	if (tid)
		fsd_process_name(out->pid, out->process, sizeof(out->process));
	snprintf(out->file, sizeof(out->file), "%s", path);
}

void fsd_hint_give_case(struct fsd *fs, enum fsd_hint_kind kind, const struct fsd_hint_case *of)
{
	const bool is_named = of->process[0]; /* not if it has exited */

	if (!is_due(fs, kind) || atomic_exchange(&is_taken[kind], true))
		return;
	hints[kind].of = *of;
	fsd_log('W', "a program %s (logged once) process=\"%d%s%s%s\" name=%s", hints[kind].text,
		of->pid, is_named ? " (" : "", of->process, is_named ? ")" : "", of->file);
	is_given[kind] = true;
}

void fsd_hint_give(struct fsd *fs, enum fsd_hint_kind kind, pid_t tid, const char *path)
{
	struct fsd_hint_case of;

	if (!is_due(fs, kind))
		return;
	fsd_hint_describe(&of, tid, path);
	fsd_hint_give_case(fs, kind, &of);
}

const struct fsd_hint *fsd_hint_given(enum fsd_hint_kind kind)
{
	return is_given[kind] ? &hints[kind] : NULL;
}
