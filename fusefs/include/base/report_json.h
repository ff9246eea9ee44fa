/* A member's report on the application as an entry of the status' "application". [any thread] */
#ifndef FUSEFS_BASE_REPORT_JSON_H
#define FUSEFS_BASE_REPORT_JSON_H

#include <jansson.h>
#include "base/application.h"

/* Returns the entry of the member with that ID and address, as a new object. */
json_t *fsd_application_report_json(const struct fsd_application_report *r, uint64_t node,
				    const char *address);

/* Reads an entry, except for its failures and their cause. NULL reads as stopped. */
struct fsd_application_report fsd_application_report_of(const json_t *entry);

#endif
