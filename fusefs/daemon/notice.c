#include "daemon/notice.h"

#include <stdarg.h>
#include <stdio.h>
#include "base/log.h"

void fsd_notice(const struct fsd_options *options, char level, const char *format, ...)
{
	char line[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	fsd_log(level, "%s", line);
	if (options->tell)
		options->tell("%s", line);
}
