/* `dqlitefs app sync`: copies the files that the standbys compare (supervise/systemd/configuration.h) from one server to the others.
 *
 * The command runs `app sync --stdio` on each server, through ssh or as its own child, once for each of these JSON requests:
 *
 *   {"list": true,             {"paths": [PATH], "unfollowed": [PATH], "names": [the machine's], "incomplete": WHY or nothing,
 *    "find": [PATH]}            "links": {PATH: where it ends}, "absent": [those to find that lead nowhere]}
 *   {"read": [PATH]}           {PATH: FILE}, without the paths that are exempt there; sync_file.h describes a FILE
 *   {"times": [PATH]}          {PATH: its last change, "joined": when the machine joined}, in Unix microseconds
 *   {"write": {PATH: FILE}}    {"kept": the folder with the previous files, or nothing}
 *
 * [main thread]
 */
#ifndef COMMANDS_SETUP_SYNC_H
#define COMMANDS_SETUP_SYNC_H

#include "setup/base/job.h"

struct fsd_sync_options {
	const char *from; /* a member, as client/members.h takes it; NULL: this machine */
	bool is_dry_run;
	bool is_forced; /* also copies the files that name their machine; with `from`, removes files unasked */
	bool is_stdio; /* only answers the request on standard input */
};

/* Runs the command. Returns false after an error message if a server may still differ. */
bool fsd_sync(const char *directory, const struct fsd_sync_options *options);

/* At a terminal, lists what differs on the machines that setup has just invited, and copies it if the operator agrees. */
void fsd_sync_offer(struct fsd_job *job);

/* Answers the request on standard input, for a job whose plan is its record. */
fsd_step_fn fsd_sync_answer;

#endif
