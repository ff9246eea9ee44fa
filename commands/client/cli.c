/* Options and arguments, with one line for everything that is wrong with them. */
#include "client/cli.h"

#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/addr.h"
#include "base/escape.h"
#include "base/instance.h"

static const char *place; /* NULL: the command line */
static _Atomic(char *) last_complaint;

void fsd_complain_of(const char *where)
{
	place = where;
}

void fsd_complain_of_mount(const char *mountpoint)
{
	static char name[PATH_MAX];

	place = fsd_directory_name(mountpoint, name);
}

void fsd_complain(const char *format, ...)
{
	char line[FSD_ERRMSG_SIZE], shown[FSD_ESCAPED_SIZE(FSD_ERRMSG_SIZE)];
	va_list args;
	int len = place ? snprintf(line, sizeof(line), "%.4200s: ", place) : 0;

	va_start(args, format);
	vsnprintf(line + len, sizeof(line) - (size_t)len, format, args);
	va_end(args);
	fsd_escape(FSD_FOR_PEOPLE, line, shown, sizeof(shown));
	fprintf(stderr, "dqlitefs: %s\n", shown);
	free(atomic_exchange(&last_complaint, strdup(shown)));
}

const char *fsd_last_complaint(void)
{
	const char *text = last_complaint;

	return text ? text : "see the error output";
}

const char *fsd_only_argument(int argc, char **argv, const char *what)
{
	if (optind == argc) {
		fsd_complain("%s needs a %s: see 'dqlitefs help %s'", argv[0], what, argv[0]);
		return NULL;
	}
	if (optind + 1 < argc) {
		fsd_complain("%s takes one %s, '%s' is one too many: see 'dqlitefs help %s'",
			     argv[0], what, argv[optind + 1], argv[0]);
		return NULL;
	}
	if (!argv[optind][0]) {
		fsd_complain("the %s is empty: see 'dqlitefs help %s'", what, argv[0]);
		return NULL;
	}
	return argv[optind];
}

bool fsd_two_arguments(int argc, char **argv, const char *what, const char *out[2])
{
	if (optind + 2 != argc || !argv[optind][0] || !argv[optind + 1][0]) {
		fsd_complain("%s needs a %s: see 'dqlitefs help %s'", argv[0], what, argv[0]);
		return false;
	}
	out[0] = argv[optind];
	out[1] = argv[optind + 1];
	return true;
}

const char *fsd_shown(const char *bytes, char out[FSD_SHOWN_SIZE])
{
	fsd_escape(FSD_FOR_PEOPLE, bytes, out, FSD_SHOWN_SIZE);
	return out;
}

unsigned fsd_parse_voters(const char *text)
{
	const bool is_digit = text[0] && !text[1];

	return is_digit && strchr("357", text[0]) ? (unsigned)(text[0] - '0') : 0;
}
