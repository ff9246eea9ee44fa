/* The predicates about tours. They read the status' "tour": daemon/app/tours.h. */
#include <string.h>
#include "conditions/predicates.h"

/* Adds an entry for the machine's failed visit of a tour. The message names the machine, unless the cause does. */
static void report_visit(struct fsd_inquiry *q, const json_t *machine)
{
	const char *address = fsd_text_at(machine, "address");
	const char *cause = fsd_text_at(machine, "failed_visit.cause");

	if (strstr(cause, address))
		fsd_found(q, machine, "the last tour has failed: %s", cause);
	else
		fsd_found(q, machine, "the last tour has failed on %s (%s)", address, cause);
}

void fsd_find_tour_failed(struct fsd_inquiry *q)
{
	const char *cause = fsd_text_at(q->status, "tour.last.cause");

	FSD_EACH(machine, fsd_at(q->status, "tour.machines"))
		if (json_is_object(fsd_at(machine, "failed_visit")))
			report_visit(q, machine);
	if (cause[0])
		fsd_found(q, NULL, "the last tour has failed (%s)", cause);
}

void fsd_find_name_stays(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_says_at(q->status, "tour.last.name", "stays"));
}

/* Reports an overdue tour, unless a failed one has the same remedy, or the node catches up and may lack the last tour. */
void fsd_find_tour_overdue(struct fsd_inquiry *q)
{
	FSD_EACH(entry, q->found)
		if (fsd_says_at(entry, "name", "tour-failed"))
			return;
	fsd_found_if(q, fsd_flag_at(q->status, "tour.overdue") &&
				fsd_says_at(q->status, "state", "serving") &&
				fsd_text_at(q->status, "application_state")[0]);
}
