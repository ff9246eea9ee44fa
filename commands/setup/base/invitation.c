/* See invitation.h. */
#include "setup/base/invitation.h"

#include <ctype.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "base/mode_values.h"
#include "base/text.h"
#include "scope.h"
#include "setup/base/say.h"

#define VERSION 5
#define TEXT_MAX (256u << 10)
#define LINE_LEN 64
#define SUM_LEN 8
/* The markers without their blanks. */
#define BEGIN "-----BEGINDQLITEFSINVITATION-----"
#define END "-----ENDDQLITEFSINVITATION-----"

static const char *checksum(const char *bytes, size_t len)
{
	return fsd_setup_text("%08x", (unsigned)XXH32(bytes, len, 0));
}

const char *fsd_invitation_text(const struct fsd_invitation *invitation, uint64_t level)
{
	const int version = level < FSD_MODE_LEVEL ? VERSION - 1 : VERSION;
	json_auto_t *object =
		json_pack("{s:i, s:o, s:s, s:s*, s:s}", "version", version, "plan",
			  fsd_plan_json(&invitation->plan, FSD_KEY_SHARED), "members",
			  invitation->members, "http", invitation->plan.of[FSD_PLAN_HTTP], "secret",
			  invitation->secret);
	AUTO_FREE char *json = json_dumps(object, JSON_COMPACT);
	const char *body = json ? fsd_setup_text("%s%s", json, checksum(json, strlen(json))) : NULL;
	char *encoded = body ? fsd_setup_text("%*s", 2 * (int)strlen(body), "") : NULL;
	const char *lines = "";
	int len;

	if (!encoded)
		abort();
	len = EVP_EncodeBlock((unsigned char *)encoded, (const unsigned char *)body,
			      (int)strlen(body));
	for (int at = 0; at < len; at += LINE_LEN)
		lines = fsd_setup_text("%s%.*s\n", lines, LINE_LEN, encoded + at);
	return fsd_setup_text("-----BEGIN DQLITEFS INVITATION-----\n%s"
			      "-----END DQLITEFS INVITATION-----\n",
			      lines);
}

/* Keeps the visible ASCII characters, but for a mail's quote marks. */
static char *without_blanks(char *text)
{
	char *to = text;

	for (const char *from = text; *from; from++)
		if (isgraph((unsigned char)*from) && *from != '>')
			*to++ = *from;
	*to = '\0';
	return text;
}

static char *read_pasted(void)
{
	char *text = fsd_setup_text("%s", ""), line[4096];

	fputs("Paste the invitation:\n", stderr);
	while (!strstr(text, END) && strlen(text) < TEXT_MAX && fgets(line, sizeof(line), stdin))
		text = without_blanks(fsd_setup_text("%s%s", text, line));
	return text;
}

/* Reads the invitation's text from a file, or from standard input for "-". Returns NULL after an error message. */
static char *read_text(const char *path)
{
	const bool is_stdin = !strcmp(path, "-");
	AUTO_FREE char *text = NULL;
	int rv;

	if (strstr(path, "DQLITEFS INVITATION")) {
		fsd_setup_fail(
			"--join takes a file or -, because 'ps' and the shell's history show "
			"a command line: pass the invitation on standard input");
		return NULL;
	}
	if (is_stdin && isatty(STDIN_FILENO))
		return read_pasted();
	rv = is_stdin ? fsd_text_read(STDIN_FILENO, TEXT_MAX, &text)
		      : fsd_text_read_file(path, TEXT_MAX, &text);
	if (!rv)
		return without_blanks(fsd_setup_text("%s", text));
	fsd_setup_fail("cannot read the invitation: %s; give --join the file that 'dqlitefs setup' "
		       "wrote on the first machine, or - for standard input",
		       fsd_text_strerror(rv));
	return NULL;
}

/* Returns a new object, or NULL if the text is damaged. */
static json_t *decode(const char *encoded, size_t encoded_len)
{
	char *body = fsd_setup_text("%*s", (int)encoded_len, "");
	const int padded_len = EVP_DecodeBlock((unsigned char *)body,
					       (const unsigned char *)encoded, (int)encoded_len);
	size_t len;

	if (padded_len < 0)
		return NULL;
	body[padded_len] = '\0';
	len = strlen(body);
	if (len < SUM_LEN || strcmp(body + len - SUM_LEN, checksum(body, len - SUM_LEN)) != 0)
		return NULL;
	return json_loadb(body, len - SUM_LEN, 0, NULL);
}

static bool unpack(json_t *object, struct fsd_invitation *out)
{
	const char *members, *secret, *http = NULL;
	json_t *plan;

	if (json_unpack(object, "{s:o, s:s, s:s, s?s}", "plan", &plan, "members", &members,
			"secret", &secret, "http", &http) ||
	    !fsd_plan_of_json(plan, FSD_KEY_SHARED, &out->plan) || !fsd_plan_is_text(members) ||
	    (http && !fsd_plan_is_text(http)))
		return false;
	out->members = fsd_setup_text("%s", members);
	out->secret = fsd_setup_text("%s", secret);
	out->plan.of[FSD_PLAN_HTTP] = http ? fsd_setup_text("%s", http) : NULL;
	return true;
}

bool fsd_invitation_read(const char *path, struct fsd_invitation *out)
{
	const char *text = read_text(path), *begin, *end;
	json_auto_t *object = NULL;

	if (!text)
		return false;
	begin = strstr(text, BEGIN);
	if (!begin)
		return fsd_setup_fail(
			"that is no invitation: 'dqlitefs setup' on the first machine "
			"names its file, which begins with BEGIN DQLITEFS INVITATION");
	begin += strlen(BEGIN);
	end = strstr(begin, END);
	object = end ? decode(begin, (size_t)(end - begin)) : NULL;
	if (json_integer_value(json_object_get(object, "version")) > VERSION)
		return fsd_setup_fail("a newer dqlitefs has written the invitation: install the "
				      "same release here");
	return (object && unpack(object, out)) ||
	       fsd_setup_fail("the invitation is incomplete or damaged: copy all of it again");
}
