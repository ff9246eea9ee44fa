/* See say.h. */
#include "setup/base/say.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <syslog.h>
#include <termios.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/text.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/base/result.h"

static struct kept {
	struct kept *next;
	char *text;
} * all_kept;

static bool prints_details, has_journal;

char *fsd_setup_vtext(const char *format, va_list args)
{
	struct kept *kept = malloc(sizeof(*kept));

	if (!kept || vasprintf(&kept->text, format, args) < 0)
		abort();
	kept->next = all_kept;
	all_kept = kept;
	return kept->text;
}

char *fsd_setup_text(const char *format, ...)
{
	char *text;

	FSD_SETUP_FORMAT_INTO(text, format);
	return text;
}

const char *const *fsd_setup_list(const char **owned)
{
	AUTO_STRV const char **list = owned;
	const char **kept = fsd_setup_memory((fsd_strv_length(list) + 1) * sizeof(*kept));

	for (size_t i = 0; list && list[i]; i++)
		kept[i] = fsd_setup_text("%s", list[i]);
	return kept;
}

const char *fsd_setup_join(const char *const *list, const char *separator)
{
	AUTO_FREE char *text = fsd_strv_join(list, separator);

	return fsd_setup_text("%s", text);
}

void *fsd_setup_memory(size_t bytes)
{
	return memset(fsd_setup_text("%*s", (int)bytes, ""), 0, bytes);
}

const char *fsd_setup_word(const char *word)
{
	return fsd_setup_text("%s", FSD_SHELL_WORD(word));
}

void fsd_setup_begin_output(bool is_verbose, bool is_journaled)
{
	prints_details = is_verbose;
	has_journal = is_journaled;
	if (is_journaled)
		openlog("dqlitefs-setup", LOG_PID, LOG_DAEMON);
}

bool fsd_setup_is_verbose(void)
{
	return prints_details;
}

void fsd_setup_say(const char *format, ...)
{
	const char *line;

	FSD_SETUP_FORMAT_INTO(line, format);
	puts(line);
	fflush(stdout);
	if (line[strspn(line, "\n")])
		fsd_result_add("messages", line + strspn(line, "\n"));
}

void fsd_setup_detail(const char *format, ...)
{
	const char *line;

	FSD_SETUP_FORMAT_INTO(line, format);
	if (has_journal)
		syslog(LOG_INFO, "%s", line);
	if (prints_details)
		puts(line);
	fflush(stdout);
}

bool fsd_setup_fail(const char *format, ...)
{
	const char *line;

	FSD_SETUP_FORMAT_INTO(line, format);
	fprintf(stderr, "dqlitefs: %s\n", line);
	if (has_journal)
		syslog(LOG_ERR, "%s", line);
	return false;
}

const char *fsd_setup_ask(const char *question)
{
	char answer[256];

	tcflush(STDIN_FILENO,
		TCIFLUSH); /* what was pasted before the question does not answer it */
	fprintf(stderr, "%s ", question);
	if (!fgets(answer, sizeof(answer), stdin))
		return "";
	return fsd_setup_text("%s", fsd_text_trim(answer));
}

bool fsd_setup_can_ask(void)
{
	return isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
}

bool fsd_setup_is_agreed(const char *question)
{
	const char *answer = fsd_setup_can_ask() ? fsd_setup_ask(question) : "";

	return !fsd_interrupt_is_pending() &&
	       (!strcasecmp(answer, "y") || !strcasecmp(answer, "yes"));
}
