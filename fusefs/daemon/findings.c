#include "daemon/findings.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

void fsd_findings_add(struct fsd_findings *f, const char *name, struct fsd_outcome outcome,
		      const char *format, ...)
{
	struct fsd_finding *finding;
	va_list args;

	assert(f->count < FSD_FINDINGS_MAX);
	finding = &f->all[f->count++];
	finding->name = name;
	finding->verdict = outcome.verdict;
	finding->cost = outcome.cost ? outcome.cost : "";
	snprintf(finding->remedy, sizeof(finding->remedy), "%s",
		 outcome.remedy ? outcome.remedy : "");
	va_start(args, format);
	vsnprintf(finding->found, sizeof(finding->found), format, args);
	va_end(args);
}
