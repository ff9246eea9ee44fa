/* See split.h. raftlog/net/split.c and raftlog/server/contradiction.c find the facts. */
#include "base/split.h"

#include <stdarg.h>
#include <stdio.h>
#include "base/escape.h"
#include "base/instance.h"
#include "base/values.h"
#include "scope.h"

static const struct {
	const char *name, *of_address;
} kinds[] = {
	[FSD_SPLIT_SUCCESSOR] =
		{"successor", "was a member, and now belongs to another cluster that was made to "
			      "replace this one"},
	[FSD_SPLIT_CONTRADICTED] =
		{"contradicted", "contradicts this node's commits, so a majority was restored from "
				 "old copies; this node keeps its files, and does not follow"},
	[FSD_SPLIT_MEMBER_CONTRADICTED] =
		{"member_contradicted",
		 "has commits that the leader contradicts, so a majority was restored from old "
		 "copies: run 'dqlitefs status' there"},
	[FSD_SPLIT_PREDECESSOR] = {"predecessor",
				   "still runs in another cluster, from which this node was "
				   "recovered: run 'dqlitefs status' there"},
};

enum fsd_split fsd_split_of(const struct rlog_status *status, const char **address)
{
	const struct rlog_member *end = status->members + status->member_count;

	for (const struct rlog_member *m = status->members; m < end; m++) {
		*address = m->address;
		if (m->is_recovered)
			return FSD_SPLIT_SUCCESSOR;
	}
	*address = status->contradicted_by;
	if (status->contradicted_by[0])
		return FSD_SPLIT_CONTRADICTED;
	for (const struct rlog_member *m = status->members; m < end; m++) {
		*address = m->address;
		if (m->profile.is_contradicted && !m->is_self)
			return FSD_SPLIT_MEMBER_CONTRADICTED;
	}
	*address = status->predecessor;
	return status->predecessor[0] ? FSD_SPLIT_PREDECESSOR : FSD_SPLIT_NONE;
}

__attribute__((format(printf, 1, 2))) static json_t *text(const char *format, ...)
{
	AUTO_FREE char *bytes = NULL;
	va_list arguments;

	va_start(arguments, format);
	if (vasprintf(&bytes, format, arguments) < 0)
		bytes = NULL;
	va_end(arguments);
	return bytes ? fsd_bytes_json(bytes) : NULL;
}

static void offer(json_t *choices, const char *purpose, json_t *command)
{
	json_array_append_new(choices,
			      json_pack("{s:s, s:o}", "purpose", purpose, "command", command));
}

static bool has_majority_left(const struct rlog_status *status)
{
	unsigned voters = 0, left = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		voters += status->members[i].role == RLOG_VOTER;
		left += status->members[i].role == RLOG_VOTER && !status->members[i].is_recovered;
	}
	return 2 * left > voters;
}

json_t *fsd_split_json(const struct rlog_status *status, const char *mountpoint)
{
	const char *address;
	const enum fsd_split kind = fsd_split_of(status, &address);
	json_t *choices;

	if (kind == FSD_SPLIT_NONE)
		return json_null();
	choices = json_array();
	if (kind == FSD_SPLIT_SUCCESSOR || kind == FSD_SPLIT_CONTRADICTED)
		offer(choices, "to set this node's data aside and copy the other side's",
		      text("dqlitefs member rejoin %s %s", FSD_DIRECTORY_WORD(mountpoint),
			   FSD_SHELL_WORD(address)));
	if (kind == FSD_SPLIT_SUCCESSOR && has_majority_left(status))
		offer(choices, "to keep this cluster, if 'recover' was a mistake",
		      text("dqlitefs member remove %s %s", FSD_DIRECTORY_WORD(mountpoint),
			   FSD_SHELL_WORD(address)));
	if (kind == FSD_SPLIT_CONTRADICTED)
		offer(choices, "to continue with this node's data as a new cluster",
		      text("dqlitefs member secede %s", FSD_DIRECTORY_WORD(mountpoint)));
	return json_pack("{s:s, s:o, s:b, s:o, s:o}", "kind", kinds[kind].name, "address",
			 fsd_bytes_json(address), "waits", (int)status->awaits_operator, "message",
			 text("%s %s%s", address, kinds[kind].of_address,
			      status->awaits_operator ? "; this node waits for your choice" : ""),
			 "choices", choices);
}
