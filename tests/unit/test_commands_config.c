/* What a file of options says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "cli/config.h"

enum { DATA = 1, MATCH, PROTECT, NO_PROTECT, INSECURE };

static const struct option options[] = {{"data", required_argument, NULL, DATA},
					{"match", required_argument, NULL, MATCH},
					{"protect", no_argument, NULL, PROTECT},
					{"no-protect", no_argument, NULL, NO_PROTECT},
					{"insecure", no_argument, NULL, INSECURE},
					{0}};

/* "1=/srv;2=*.db;" */
static char taken[1024];

static bool take(void *arg, int option, char *value)
{
	char *end = taken + strlen(taken);

	(void)arg;
	if (option == '?')
		return false;
	if (option < 10)
		sprintf(end, "%d%s%s;", option, value ? "=" : "", value ? value : "");
	else
		sprintf(end, "%c=%s;", option, value);
	return true;
}

static const struct fsd_command command = {.name = "mount",
					   .options = options,
					   .short_options = ":o:",
					   .help = (const char *const[]){NULL}};
static const struct fsd_config config = {.command = &command, .take = take};

/* What it was understood as; NULL: it was refused, with a line on stderr that has `complaint` in it. */
static const char *read_it(const char *text, const char *complaint)
{
	char path[] = "/tmp/dqlitefs-config-XXXXXX", said[4096] = "";
	const int fd = mkstemp(path), errors = dup(STDERR_FILENO);
	FILE *to = tmpfile();
	bool good;

	assert_true(fd >= 0 && to);
	assert_int_equal(write(fd, text, strlen(text)), strlen(text));
	close(fd);
	taken[0] = '\0';
	fflush(stderr);
	dup2(fileno(to), STDERR_FILENO);
	good = fsd_config_read(&config, path);
	fflush(stderr);
	dup2(errors, STDERR_FILENO);
	close(errors);
	rewind(to);
	said[fread(said, 1, sizeof(said) - 1, to)] = '\0';
	fclose(to);
	unlink(path);
	if (complaint && !strstr(said, complaint))
		fail_msg("%s instead of %s", said, complaint);
	if (complaint)
		assert_non_null(strstr(said, path));
	return good ? taken : NULL;
}

static void lines_are_options(void **state)
{
	static const struct {
		const char *text, *taken;
	} cases[] = {
		{"", ""},
		{"# nothing\n\n   \t\n#data=/x", ""},
		{"data=/srv", "1=/srv;"},
		{"  data\t=  /srv/a b  \n", "1=/srv/a b;"},
		{"data = /srv # here\n", "1=/srv;"},
		{"data = /srv#1\n", "1=/srv#1;"},
		{"data = # nowhere\n", "1=;"},
		{"match = *.a\nmatch = *.b\n", "2=*.a;2=*.b;"},
		{"match = \" # a=b \" # c\nmatch='\"'", "2= # a=b ;2=\";"},
		{"insecure\nprotect = yes # a = b", "5;3;"},
		{"insecure = no\nprotect = no", "4;"},
		{"Match = *.a\nno_protect = yes", "2=*.a;4;"},
		{"insecure # = no", "5;"},
		{"\xef\xbb\xbf"
		 "data = /srv\r\ninsecure\r\n",
		 "1=/srv;5;"},
		{"data = \\\n  /srv\n# not \\\ninsecure", "1=/srv;5;"},
		{"; a = b\ndata = /srv ; the SSD # 2\ninsecure ; = no", "1=/srv;5;"},
		{"data = \"/srv ; a\" ; b\nmatch = a;b\nmatch = ~$*", "1=/srv ; a;2=a;b;2=~$*;"},
		{"data = \\ \r\n  /srv\xc2\xa0\r\n; not \\\rinsecure", "1=/srv;5;"},
		{"insecure = True\nprotect = off", "5;4;"},
		{"OPTIONS=--match #*# --insecure # why", "2=#*#;5;"},
		{"OPTIONS=\"--data /srv\" ; why", "1=/srv;"},
		{"match = 'a\u00a0b' # \u00a0", "2=a\u00a0b;"},
		{"o = ro,noexec", "o=ro,noexec;"},
		{"OPTIONS=", ""},
		{"OPTIONS=--data /srv --match '*.a b' \\\n\t-o ro --insecure\nprotect",
		 "1=/srv;2=*.a b;o=ro;5;3;"},
		{"OPTIONS=\"--data=/srv --match '*.a'\"", "1=/srv;2=*.a;"},
		{"OPTIONS=--match \"*.a\" --match *.b#", "2=*.a;2=*.b#;"},
	};

	(void)state;
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		const char *found = read_it(cases[i].text, NULL);

		assert_non_null(found);
		assert_string_equal(found, cases[i].taken);
	}
}

static void what_is_wrong_is_refused_with_its_line(void **state)
{
	static const struct {
		const char *text, *complaint;
	} cases[] = {
		{"\n\ndate = /srv", ":3: there is no option 'date', the nearest is 'data'"},
		{"data = \\\n/srv\nno.protect = yes", ":3: there is no option 'no.protect', the "
						      "nearest is 'no-protect'"},
		{"--insecure", ":1: there is no option '--insecure', the nearest is 'insecure'"},
		{"mutch = *.a", "the nearest is 'match'"},
		{"= a", "no option ''"},
		{"data\u00a0= /srv", ":1: this line has a no-break space"},
		{"data =\u00a0 /srv", ":1: this line has a no-break space"},
		{"data =\u00a0\"/srv\"", ":1: this line has a no-break space"},
		{"data = /srv\u00a0;why", ":1: this line has a no-break space"},
		{"match = *.a\u00a0", ":1: this line has a no-break space"},
		{"insecure = yes\u00a0", ":1: this line has a no-break space"},
		{"OPTIONS=\"--data=/srv --insecure\"\u00a0", ":1: this line has a no-break space"},
		{"OPTIONS=--data=/srv\u00a0--insecure", ":1: this line has a no-break space"},
		{"\u00a0# why", ":1: this line has a no-break space"},
		{": = a", "no option ':'"},
		{"colour = red", "no option 'colour': see"},
		{"data = /srv\n[mount]", ":2: this file has no sections: remove '[mount]'"},
		{"data", ":1: 'data' needs a value"},
		{"insecure = maybe", "not one of yes, no"},
		{"data = \"/srv", "quotes"},
		{"data = \"/srv\" /home", "quotes"},
		{"data = /srv; the SSD", "a comment starts with a blank"},
		{"data = /srv# the SSD", "a comment starts with a blank"},
		{"data = /srv // the SSD", "a comment starts with a blank"},
		{"data = /srv;", "a comment starts with a blank"},
		{"data = ~/node", "expands neither"},
		{"data = $HOME/node", "expands neither"},
		{"data = /srv/${HOST}", "expands neither"},
		{"data = \u201c/srv\u201d", "are quotes"},
		{"OPTIONS=--data '/srv --insecure", "are not closed"},
		{"OPTIONS=--nonsense", ":1: unknown option '--nonsense'"},
		{"OPTIONS=--data", ":1: option '--data' needs a value"},
		{"OPTIONS=/var/lib/app", ":1: '/var/lib/app' is not an option"},
	};

	(void)state;
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
		assert_null(read_it(cases[i].text, cases[i].complaint));
}

static void a_file_may_be_missing_where_that_is_said(void **state)
{
	(void)state;
	assert_true(fsd_config_read(&config, "-/nonexistent/file"));
	assert_false(fsd_config_read(&config, "/nonexistent/file"));
	assert_false(fsd_config_read(&config, "/"));
	assert_false(fsd_config_read(&config, "-/dev/zero"));
}

static void a_path_with_a_no_break_space_never_hides_the_plain_one(void **state)
{
	char plain[] = "/tmp/dqlitefs-data-XXXXXX", odd[64], content[64], line[80];

	(void)state;
	assert_non_null(mkdtemp(plain));
	sprintf(odd, "%s\u00a0", plain);
	sprintf(content, "%s/content", plain);
	sprintf(line, "data = %s", odd);
	assert_int_equal(mkdir(odd, 0700), 0);
	assert_non_null(read_it(line, NULL));
	assert_non_null(strstr(taken, odd));
	assert_int_equal(mkdir(content, 0700), 0);
	assert_null(read_it(line, "no-break space"));
	assert_false(rmdir(content) || rmdir(plain) || rmdir(odd));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(lines_are_options),
		cmocka_unit_test(what_is_wrong_is_refused_with_its_line),
		cmocka_unit_test(a_file_may_be_missing_where_that_is_said),
		cmocka_unit_test(a_path_with_a_no_break_space_never_hides_the_plain_one),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
