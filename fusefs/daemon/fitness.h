/* Could a member take the application over? Its facts tell: "application" has the proof of its `run` (supervise/prover.h), and
 * "address" the report of its address holder. A member without facts, as one of an earlier release, counts as fit.
 * [any thread]
 */
#ifndef FUSEFS_DAEMON_FITNESS_H
#define FUSEFS_DAEMON_FITNESS_H

#include <jansson.h>
#include "raftlog.h"

struct fsd_fitness {
	bool can_take_over;
	bool has_address, has_address_problem;
	char obstacle[1024]; /* that member's text; empty if it can take over */
};

/* The fitness of `member`. It also needs a floating address if the leader has one. */
struct fsd_fitness fsd_fitness_of(const struct rlog_status *status,
				  const struct rlog_member *member);

/* Makes the proof of the `run` with this ID a fact for `valid_ms`. Among several applications on this node, one that could not
 * start counts first, and then the first name. */
void fsd_fitness_take_proof(uint64_t id, const json_t *proof, uint64_t valid_ms);

/* Has the members repeat their proofs, and waits a few seconds for them. If one takes longer, its last proof stands.
 * Returns the ticket that the new proofs have. [any thread that may wait] */
uint32_t fsd_fitness_renew(struct rlog *log, bool with_leader);

/* Set and get the ticket of fsd_fitness_renew(). This node's `run` gets it in an answer, and puts it into its next proof. */
void fsd_fitness_order(uint32_t ticket);
uint32_t fsd_fitness_ticket(void);

#endif
