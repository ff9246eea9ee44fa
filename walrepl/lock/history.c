/* See history.h. */
#include "lock/history.h"

#include <string.h>

void wrep_history_lead(struct wrep_history *h, uint64_t term, uint64_t previous)
{
	if (h->terms[0].start.term == term)
		return;
	memmove(h->terms + 1, h->terms, sizeof h->terms - sizeof h->terms[0]);
	h->terms[0] = (struct wrep_led_term){{term, ++h->serial}, previous ? previous : term - 1};
}

void wrep_history_grant(struct wrep_history *h, uint64_t file, bool is_exclusive)
{
	h->last_grants[file % WREP_HISTORY_BUCKETS].any = ++h->serial;
	if (is_exclusive)
		h->last_grants[file % WREP_HISTORY_BUCKETS].exclusive = h->serial;
}

const struct wrep_led_term *wrep_history_term(const struct wrep_history *h, uint64_t term)
{
	for (unsigned i = 0; term && i < WREP_HISTORY_TERMS; i++)
		if (h->terms[i].start.term == term)
			return &h->terms[i];
	return NULL;
}

bool wrep_history_is_clear(const struct wrep_history *h, struct wrep_history_point since,
			   uint64_t file, bool is_exclusive)
{
	const struct wrep_led_term *led = wrep_history_term(h, since.term);
	const uint64_t rival = is_exclusive ? h->last_grants[file % WREP_HISTORY_BUCKETS].any
					    : h->last_grants[file % WREP_HISTORY_BUCKETS].exclusive;

	return led && rival <= (since.serial ? since.serial : led->start.serial);
}
