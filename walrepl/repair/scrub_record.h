/* The scrub's progress, which the file `scrub` in the state directory keeps across restarts.
 *
 * The record only saves reads. So it is never synced, and a node without a sound record begins a pass.
 */
#ifndef WALREPL_REPAIR_SCRUB_RECORD_H
#define WALREPL_REPAIR_SCRUB_RECORD_H

#include <stdint.h>

struct wrep_scrub_record {
	uint64_t wall_ms; /* when the record was made, by the wall clock */
	uint64_t age_ms;  /* since the last pass began, as of then */
	/* The pass takes the files in the order of their IDs, and continues at this byte of this file. */
	uint64_t id, offset;
	bool is_complete;
	bool met_damage;
};

/* Reads the scrub's record. False: there is none, or it is damaged. */
bool wrep_scrub_record_read(int state_fd, struct wrep_scrub_record *out);
int wrep_scrub_record_write(int state_fd, const struct wrep_scrub_record *record); /* 0 or -errno */

/* The age of the pass at the time `wall_ms`, if this process has had the record for `running_ms`. Only the wall clock knows how
 * long a node was stopped, but it may jump. So the clock that has advanced further counts: a jump can bring one pass forward,
 * and delays none by more than the time that the node was stopped. */
uint64_t wrep_scrub_age_ms(const struct wrep_scrub_record *record, uint64_t wall_ms,
			   uint64_t running_ms);

#endif
