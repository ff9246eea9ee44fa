/* What the standbys have found at the URL of `setup`. daemon/app/url.h describes their facts. [any thread] */
#ifndef FUSEFS_CONDITIONS_URL_H
#define FUSEFS_CONDITIONS_URL_H

#include <jansson.h>

/* The fact that stands for all standbys, borrowed from `status`; or NULL. One that got an answer comes first, then one whose
 * failure is not lasting, then a lasting one, and among equals the newest. All of those by the name come before those through a
 * floating address, which cannot show that the name fails.
 * `status` needs only "leader", "members" and "facts". */
json_t *fsd_url_outcome(const json_t *status);

#endif
