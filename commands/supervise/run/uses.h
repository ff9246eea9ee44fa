/* Observes what the application uses, compares this machine with the leader, and tells the node: conditions/uses.c judges that.
 *
 * An observation follows each proof, in the same child. It never makes a node unfit, because a difference may be harmless.
 * On a standby, it first has systemd load the units whose files have changed.
 * The fact's topic is FSD_USES_TOPIC with a hash of the application's name. The mount point's owner has only one topic.
 * Each key may be missing:
 *
 *   ports           where the instance listens, while it runs: [PROTOCOL, ADDRESS, NUMBER], and perhaps "shared" or "published"
 *   depends_on      during a tour, the services of other members to which the instance is connected: ["HOST:PORT"]
 *   network         equal on nodes that share one machine's ports
 *   run             the process ID of the `run` that observes
 *   taken           on a standby, the leader's ports that another program has: [{"protocol": "tcp", "port": 80, "holder": "haproxy"}]
 *   unfinished      on a standby, a package of the application that dpkg has not finished: {"name": "app", "state": "unpacked"}
 *   absent          the paths that the unit names and this machine lacks: {PATH: true}
 *   configuration   configuration.h: {"key": TEXT, "digests": those of all files, "unmatched": {PATH: DIGESTS}}
 *
 * A topic has no room for the names of all files. So each machine names only its files that some other machine has not.
 * [main thread]
 */
#ifndef COMMANDS_SUPERVISE_RUN_USES_H
#define COMMANDS_SUPERVISE_RUN_USES_H

#include "supervise/run/run.h"

struct fsd_observation {
	const struct fsd_run_options *options;
	const char *mountpoint; /* resolved */
	bool runs;		/* this machine has an instance */
	pid_t command;		/* its process, if there is no workload */
	bool is_proved;		/* the workload's `mentions` are complete */
	json_t *memory;		/* an object that the caller keeps for the next observation */
};

/* Observes what the application uses. Returns whether to repeat that soon: after a reload, or while something is in its way that the
 * operator may soon remove. */
bool fsd_uses_observe(const struct fsd_observation *o);

#endif
