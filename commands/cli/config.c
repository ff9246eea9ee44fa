#include "cli/config.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/paths.h"
#include "base/text.h"
#include "cli/command.h"
#include "cli/duplicates.h"
#include "client/cli.h"

/* ---- an optional file --------------------------------------------------------------------------- */

/* Finds the file of `--config -/PATH`, which need not exist.
 *
 * The unit dqlitefs@.service names that file after its instance, where systemd has escaped the mount
 * point: /srv/my-app is "srv-my\x2dapp" (systemd.unit(5)). People write srv-my-app.conf.
 */

static bool is_missing(const char *path)
{
	struct stat st;

	return lstat(path, &st) && errno == ENOENT;
}

/* Returns `path` if it exists; else the same name with each \xNN decoded, in a static buffer, if that
 * exists; else NULL. A broken symbolic link exists, so that reading it fails. One line on stderr
 * reports that neither name exists, or that both do. */
static const char *optional_config_find(const char *path)
{
	static char plain[PATH_MAX];

	if (strlen(path) >= sizeof(plain))
		return path; /* reading it fails */
	snprintf(plain, sizeof(plain), "%s", path);
	if (fsd_unescape(plain))
		snprintf(plain, sizeof(plain), "%s", path);
	if (!is_missing(path)) {
		if (strcmp(path, plain) != 0 && !is_missing(plain))
			fsd_complain("ignoring %s, because %s exists too: remove one", plain, path);
		return path;
	}
	if (!is_missing(plain))
		return plain;
	fsd_complain(
		"there is no configuration file %s: without --join, a new node starts a cluster "
		"of its own",
		plain);
	return NULL;
}

#define TEXT_MAX (64u << 10)
#define WORDS_MAX 256

/* ---- text ---------------------------------------------------------------------------------------- */

/* Is all of `text` in quotes, apart from a comment? */
static bool is_quoted(const char *text)
{
	const char *end = text[0] == '"' || text[0] == '\'' ? strchr(text + 1, text[0]) : NULL;

	return end && (!end[1] || (isblank((unsigned char)end[1]) &&
				   strchr("#;", *fsd_text_skip_blanks(end + 1))));
}

/* Cuts off a comment that starts with `mark`, at the start of `text` or after a blank. */
static char *without_comment(char *text, char mark)
{
	for (char *at = strchr(text, mark); at; at = strchr(at + 1, mark)) {
		if (at == text || isblank((unsigned char)at[-1])) {
			*at = '\0';
			break;
		}
	}
	return fsd_text_trim(text);
}

/* The value between the quotes at `text`. NULL: they have no end, or more than a comment follows. */
static char *quoted_value(char *text)
{
	char *end = strchr(text + 1, text[0]);

	if (!end)
		return NULL;
	*end = '\0';
	return strchr("#;", *fsd_text_skip_blanks(end + 1)) ? text + 1 : NULL;
}

/* Names what a shell or another file format would read differently in `value`, or returns NULL. */
static const char *ambiguity_of(const char *value)
{
	static const char *const typographic_quotes[] = {"\u201c", "\u201d", "\u201e", "\u2018"};
	const char *after_name = value + strcspn(value, "/*?[.");

	if (strstr(value, "; ") || strstr(value, ";\t") || strstr(value, "# ") ||
	    strstr(value, " //") || strstr(value, "\t//") || strstr(value, " /*") ||
	    (value[0] && value[strlen(value) - 1] == ';'))
		return "a comment starts with a blank and # or ;";
	if (!strncmp(value, "~/", 2) || strstr(value, "${") ||
	    (value[0] == '$' && *after_name == '/'))
		return "this file expands neither ~ nor variables";
	for (size_t i = 0; i < sizeof(typographic_quotes) / sizeof(typographic_quotes[0]); i++)
		if (!strncmp(value, typographic_quotes[i], strlen(typographic_quotes[i])))
			return "only \" and ' are quotes";
	return NULL;
}

/* The value without quotes at `text`. NULL after an error message.
 *
 * Earlier versions read everything up to a # as the value, and may have created a data directory of
 * that name. A value that names an existing file therefore keeps its meaning. */
static char *bare_value(const char *name, char *text)
{
	char *value = without_comment(text, '#');
	const char *ambiguity;

	if (!access(value, F_OK)) {
		if (strstr(value, " ;") || strstr(value, "\t;"))
			fsd_complain(
				"'%s' exists, so its ; starts no comment: put the value in quotes",
				value);
		return value;
	}
	value = without_comment(value, ';');
	ambiguity = ambiguity_of(value);
	if (!ambiguity)
		return value;
	fsd_complain("%s = %s is ambiguous (%s): correct the value, or put it in quotes", name,
		     value, ambiguity);
	return NULL;
}

/* ---- names --------------------------------------------------------------------------------------- */

/* Is `word` the option's `name`, ignoring letter case and reading "_" as "-"? */
static bool spells(const char *word, const char *name)
{
	for (; *word && (*word == '_' ? '-' : tolower((unsigned char)*word)) == *name; word++)
		name++;
	return !*word && !*name;
}

static const struct option *find(const struct option *options, const char *name)
{
	for (const struct option *o = options; o->name; o++)
		if (spells(name, o->name))
			return o;
	return NULL;
}

/* ---- lines --------------------------------------------------------------------------------------- */

static struct fsd_duplicates duplicates; /* of the file that is being read */

static bool take(const struct fsd_config *config, int option, char *value)
{
	fsd_duplicates_note(&duplicates, option, value);
	return config->take(config->arg, option, value);
}

/* Splits `rest` into the words of a command line, and takes their options. False after an error message. */
static bool take_words(const struct fsd_config *config, char *rest)
{
	static char command[] = "mount";
	char *words[WORDS_MAX + 2] = {command}, *to;
	int count = 1, c, resume = optind;
	bool good = true;

	while (*(rest += strspn(rest, " \t"))) {
		char quote = 0;

		if (strchr("#;", rest[0]) && isblank((unsigned char)rest[1]))
			break;
		if (count > WORDS_MAX) {
			fsd_complain("more than %d words", WORDS_MAX);
			return false;
		}
		words[count++] = to = rest;
		for (; *rest && (quote || !isblank((unsigned char)*rest)); rest++) {
			if (quote ? *rest == quote : *rest == '"' || *rest == '\'')
				quote = quote ? 0 : *rest;
			else
				*to++ = *rest;
		}
		if (quote) {
			fsd_complain("the quotes of 'OPTIONS' are not closed");
			return false;
		}
		rest += *rest != '\0';
		*to = '\0';
	}
	optind = 0;
	while (good && (c = fsd_command_next_option(config->command, count, words)) != -1)
		good = take(config, c, optarg);
	if (good && optind < count) {
		fsd_complain("'%s' is not an option", words[optind]);
		good = false;
	}
	optind = resume;
	return good;
}

/* Takes a flag, whose `value` is NULL or a boolean. "no" takes the option no-NAME, if there is one. False after an error
 * message. */
static bool take_flag(const struct fsd_config *config, const struct option *option,
		      const char *value)
{
	const int is_on = value ? fsd_option_boolean(value) : 1;
	char opposite[64];

	if (is_on > 0)
		return take(config, option->val, NULL);
	if (is_on < 0) {
		fsd_complain("%s = %s is not one of yes, no", option->name, value);
		return false;
	}
	snprintf(opposite, sizeof(opposite), "no-%s", option->name);
	option = find(config->command->options, opposite);
	return !option || take(config, option->val, NULL);
}

/* Does the path have content under another spelling, without the invisible characters beside it? */
static bool has_plain_twin(const char *path)
{
	char copy[PATH_MAX];
	const char *visible;

	snprintf(copy, sizeof(copy), "%s", path);
	visible = fsd_text_trim_invisible(copy);
	return strcmp(visible, path) && !access(visible, F_OK) && !fsd_path_is_empty(visible);
}

static bool take_option(const struct fsd_config *config, const char *name, char *value,
			bool is_bare)
{
	const struct option *option = find(config->command->options, name);
	const bool is_doubtful = is_bare && strstr(value, FSD_NO_BREAK_SPACE);

	if (option && option->has_arg != no_argument && value)
		value = fsd_command_value(option->val, value);
	/* That has dropped a no-break space beside a path. */
	if (strstr(name, FSD_NO_BREAK_SPACE) || (is_doubtful && has_plain_twin(value)) ||
	    (is_doubtful && access(value, F_OK) &&
	     (value[0] != '/' || strstr(value, FSD_NO_BREAK_SPACE)))) {
		fsd_complain(
			"this line has a no-break space (U+00A0): type a plain space, or put a value that needs it in quotes");
		return false;
	}
	if (!option && value && isalpha((unsigned char)name[0]) && !name[1] &&
	    strchr(config->command->short_options, tolower((unsigned char)name[0])))
		return take(config, tolower((unsigned char)name[0]), value);
	if (name[0] == '[') {
		fsd_complain("this file has no sections: remove '%s'", name);
		return false;
	}
	if (!option && !value && strpbrk(name, " \t")) {
		fsd_complain("there is no = in '%s': write NAME = VALUE", name);
		return false;
	}
	if (!option) {
		const char *similar = fsd_command_similar_option(config->command, name);

		if (similar)
			fsd_complain("there is no option '%s', the nearest is '%s': see 'dqlitefs "
				     "help %s'",
				     name, similar, config->command->name);
		else
			fsd_complain("there is no option '%s': see 'dqlitefs help %s'", name,
				     config->command->name);
		return false;
	}
	if (option->has_arg == no_argument)
		return take_flag(config, option, value);
	if (value)
		return take(config, option->val, value);
	fsd_complain("'%s' needs a value: write %s = VALUE", name, name);
	return false;
}

static bool take_line(const struct fsd_config *config, char *line)
{
	char *value = line + strcspn(line, "=#;"), *name;
	const bool has_value = *value == '=';

	if (*value)
		*value++ = '\0';
	name = fsd_text_trim(line);
	value = fsd_text_trim(value);
	if (!name[0] && !has_value)
		return true;
	if (spells(name, "options") && strstr(value, FSD_NO_BREAK_SPACE)) {
		fsd_complain(
			"this line has a no-break space (U+00A0): type a plain space, or write NAME = \"VALUE\" for a value that needs it");
		return false;
	}
	/* systemd's EnvironmentFile allows quotes around the whole value. */
	if (has_value && spells(name, "options"))
		return take_words(config, is_quoted(value) ? quoted_value(value) : value);
	if (!has_value)
		return take_option(config, name, NULL, false);
	if (value[0] != '"' && value[0] != '\'') {
		value = bare_value(name, value);
		return value && take_option(config, name, value, true);
	}
	value = quoted_value(value);
	if (value)
		return take_option(config, name, value, false);
	fsd_complain("the quotes of '%s' are not closed, or text follows them", name);
	return false;
}

/* Ends the line at `text` and returns the next one, or NULL. One that ends with a backslash goes on in the next. */
static char *end_line(char *text, unsigned *number)
{
	const char first = text[strspn(text, " \t")];
	char *end = strchr(text, '\n');

	while (end && first != '#' && first != ';') {
		char *last = end;

		while (last > text && isblank((unsigned char)last[-1]))
			last--;
		if (last == text || last[-1] != '\\')
			break;
		last[-1] = end[0] = ' ';
		end = strchr(end, '\n');
		++*number;
	}
	if (!end)
		return NULL;
	*end = '\0';
	return end + 1;
}

bool fsd_config_read(const struct fsd_config *config, const char *path)
{
	const bool may_be_missing = path[0] == '-' && path[1] == '/';
	static char *whole; /* one file is read, and options point into it */
	char where[PATH_MAX + 16], *next;
	unsigned number = 1, first;
	bool good = true;
	int rv;

	path = may_be_missing ? optional_config_find(path + 1) : path;
	if (config->path)
		*config->path = path;
	if (!path)
		return true;
	free(whole);
	whole = NULL;
	rv = fsd_text_read_file(path, TEXT_MAX, &whole);
	if (rv) {
		fsd_complain("--config %s: %s", path, fsd_text_strerror(rv));
		return false;
	}
	for (char *text = whole; text && good; text = next, number++) {
		first = number;
		next = end_line(text, &number);
		snprintf(where, sizeof(where), "%s:%u", path, first);
		fsd_complain_of(where);
		good = take_line(config, text);
	}
	fsd_complain_of(path);
	if (good)
		fsd_duplicates_warn(&duplicates, config->command);
	fsd_complain_of(NULL);
	return good;
}
