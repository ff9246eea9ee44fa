/* The proofs that a machine is fit to start the application (supervise/run/prover.h): this node publishes its own as the fact
 * "application", and can order new ones from all members. conditions/takeover.h judges them. [any thread]
 */
#ifndef FUSEFS_DAEMON_APP_FITNESS_H
#define FUSEFS_DAEMON_APP_FITNESS_H

#include <jansson.h>
#include "raftlog.h"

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
