/* Setup's texts and messages.
 *
 * Messages contain commands to paste, and the names of units have backslashes. So they are printed as they are: every value of a
 * plan is plain text (plan.h), and the caller escapes any other name.
 */
#ifndef COMMANDS_SETUP_BASE_SAY_H
#define COMMANDS_SETUP_BASE_SAY_H

#include <stdarg.h>
#include <stddef.h>
#include "base/strv.h"

#define FSD_SETUP_FORMAT(at) __attribute__((format(printf, at, (at) + 1)))

/* A new text, which lasts as long as the process. Aborts if memory has run out. */
char *fsd_setup_text(const char *format, ...) FSD_SETUP_FORMAT(1);
char *fsd_setup_vtext(const char *format, va_list args) __attribute__((format(printf, 1, 0)));

/* In a function whose last named parameter is `format`: sets `text` to such a text of its arguments. */
#define FSD_SETUP_FORMAT_INTO(text, format)                  \
	do {                                                 \
		va_list arguments;                           \
		va_start(arguments, format);                 \
		(text) = fsd_setup_vtext(format, arguments); \
		va_end(arguments);                           \
	} while (0)

/* Frees the list `owned`, and returns a copy that lasts as long as the process. That is never NULL. */
const char *const *fsd_setup_list(const char **owned);

/* As fsd_strv_join(), but the text lasts as long as the process. */
const char *fsd_setup_join(const char *const *list, const char *separator);

/* Zeroed memory that lasts as long as the process. */
void *fsd_setup_memory(size_t bytes);

/* `word`, quoted for a shell. The text lasts as long as the process. */
const char *fsd_setup_word(const char *word);

/* Begins the output of a run. With `is_verbose`, details are printed. With `is_journaled`, steps and failures also go to the journal. */
void fsd_setup_begin_output(bool is_verbose, bool is_journaled);
bool fsd_setup_is_verbose(void);

/* A line on stdout, and in the result's "messages". */
void fsd_setup_say(const char *format, ...) FSD_SETUP_FORMAT(1);

/* A line in the journal, and on stdout if the output is verbose. */
void fsd_setup_detail(const char *format, ...) FSD_SETUP_FORMAT(1);

/* A line on stderr, and in the journal. Returns false. */
bool fsd_setup_fail(const char *format, ...) FSD_SETUP_FORMAT(1);

/* Asks at the terminal that is standard input. Returns the answer without blanks; "" at the end of the input. */
const char *fsd_setup_ask(const char *question);

/* Would somebody see a question, and could answer it? It goes to stderr, where a script's log would hide it. */
bool fsd_setup_can_ask(void);

/* Asks, and returns whether the answer is yes. False without fsd_setup_can_ask(), and after an interrupt. */
bool fsd_setup_is_agreed(const char *question);

#endif
