/* Could this machine hold its floating addresses, and does it?
 *
 * Every machine asks that all the time. So a survey starts no program, and looks again only when the kernel announces a change of
 * the network, or after some seconds. It sends no packet, and prints nothing. [main thread]
 */
#ifndef COMMANDS_ADDRESS_SURVEY_H
#define COMMANDS_ADDRESS_SURVEY_H

#include <stddef.h>
#include <stdint.h>
#include "address/floating.h"

#define FSD_SURVEY_PROBLEM_SIZE 160

/* Begins as all zeros, except for the first group of fields. */
struct fsd_survey {
	struct fsd_floating addresses[FSD_ADDRESSES_MAX]; /* without a device, the route decides */
	size_t count;

	/* As of the last fsd_survey_update(): */
	size_t held;			       /* how many of them the machine has */
	bool is_usable[FSD_ADDRESSES_MAX];     /* a holder could serve clients at that address */
	char problem[FSD_SURVEY_PROBLEM_SIZE]; /* of the first unusable one, as a clause; or "" */
	bool lacks_network; /* a holder that started now would find no interface for any of them */

	/* Private. */
	bool was_in_subnet[FSD_ADDRESSES_MAX];
	int changes_fd;
	uint64_t due_ms; /* 0: `changes_fd` is not open */
};

/* Repeats the survey if the network has changed, or if that is due. Returns whether it has looked again. */
bool fsd_survey_update(struct fsd_survey *s);

/* Closes the survey's socket, and makes it all zeros again. */
void fsd_survey_close(struct fsd_survey *s);

#endif
