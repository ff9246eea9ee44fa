/* See token_option.h. No message contains a part of the token. */
#include "cli/token_option.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/text.h"
#include "client/cli.h"
#include "scope.h"

#define FILE_MAX 4096
#define OLD_DIGITS 48 /* of a token of 0.10.0 */

static bool is_old;

/* Returns the first word of `text` that is not in a comment, and cuts `text` after it. */
static const char *first_word(char *text)
{
	for (text = fsd_text_trim(text); *text == '#' || *text == ';'; text = fsd_text_trim(text))
		text += strcspn(text, "\n");
	text[strcspn(text, " \t\n")] = '\0';
	return fsd_text_trim(text);
}

/* A terminal gives one line, so that a pasted token needs no end of file. */
static char *read_terminal(void)
{
	static char line[FILE_MAX];

	fsd_complain("paste the line that 'dqlitefs member token' has printed:");
	if (!fgets(line, sizeof(line), stdin))
		line[0] = '\0';
	return line;
}

static bool parse_word(const char *word, struct rlog_token *out)
{
	if (rlog_token_parse(word, out))
		return true;
	*out = (struct rlog_token){};
	/* A member's configuration file may still have it. */
	is_old = strlen(word) == OLD_DIGITS && strspn(word, "0123456789abcdef") == OLD_DIGITS;
	if (is_old)
		return true;
	if (strstr(word, FSD_NO_BREAK_SPACE))
		fsd_complain("--token has a no-break space (U+00A0): remove it");
	else if (!word[0])
		fsd_complain("--token is empty: check that 'dqlitefs member token' has succeeded");
	else
		fsd_complain(
			"--token: not a token, or one that was cut or changed (%zu characters): "
			"give the whole line that 'dqlitefs member token' printed, - to read "
			"it from a pipe, or the path of a file, with a slash",
			strlen(word));
	return false;
}

bool fsd_token_option_parse(char *text, struct rlog_token *out)
{
	AUTO_FREE char *content = NULL;
	int rv = 0;

	if (!strcmp(text, "-") && isatty(STDIN_FILENO))
		text = read_terminal();
	else if (!strcmp(text, "-"))
		rv = fsd_text_read(STDIN_FILENO, FILE_MAX, &content);
	else if (strchr(text, '/'))
		rv = fsd_text_read_file(text, FILE_MAX, &content);
	if (rv)
		fsd_complain("--token %s: %s", text, fsd_text_strerror(rv));
	if (rv || !parse_word(content ? first_word(content) : fsd_text_trim(text), out))
		return false;
	/* Every user can read the command line, and the token may stay unused. */
	if (!content)
		memset(text, 'x', strlen(text));
	return true;
}

bool fsd_token_option_join(struct fsd_member_options *member)
{
	static_assert(RLOG_TOKEN_ADDRESSES_MAX <= FSD_PEERS_MAX);
	if (is_old)
		fsd_complain(
			"%s--token is cut, or from release 0.10.0: remove it, or give a new one",
			member->join[0] ? "warning: " : "");
	if (member->join[0] || is_old)
		return member->join[0];
	for (unsigned i = 0; i < member->token.address_count; i++)
		member->join[i] = member->token.addresses[i];
	return true;
}
