/* Reads and checks the file of `--secret`.
 *
 * Anyone who records a handshake can test guesses of the secret offline, so a secret must be long and must not be an
 * obvious pattern. No check can tell whether it is random.
 */
#include "base/secret.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/text.h"

#define FILE_MAX_BYTES 16384
#define MIN_DIFFERENT_CHARACTERS 8
#define REMEDY "create a secret with 'dqlitefs secret FILE'"

#define QUOTED(number) #number
#define TEXT_OF(number) QUOTED(number)

/* Returns what is wrong with a line, or NULL. */
static const char *flaw_of(const char *line, unsigned earlier_count)
{
	bool seen[128] = {false};
	unsigned different = 0;

	for (const unsigned char *c = (const unsigned char *)line; *c; c++) {
		if (*c < ' ' || *c > '~')
			return "has a character that is not printable ASCII, such as a no-break space: remove it, or " REMEDY;
		different += !seen[*c];
		seen[*c] = true;
	}
	if (!strncmp(line, "-----BEGIN", strlen("-----BEGIN")))
		return "begins a certificate or key, which belongs to --tls: " REMEDY;
	if (strlen(line) < FSD_SECRET_MIN_CHARACTERS)
		return "is too short, because each line is a secret of at least " TEXT_OF(
			FSD_SECRET_MIN_CHARACTERS) " characters: " REMEDY;
	if (strlen(line) >= RLOG_SECRET_SIZE)
		return "is too long for a secret: " REMEDY;
	if (different < MIN_DIFFERENT_CHARACTERS)
		return "is too easy to guess: " REMEDY;
	if (earlier_count == RLOG_SECRETS_MAX)
		return "exceeds the limit of " TEXT_OF(
			RLOG_SECRETS_MAX) " secrets: remove the old ones";
	return NULL;
}

/* Copies a line without its comment and its quotes. Returns false if it has neither, or if the rest is no secret. */
static bool unwrap(const char *line, char out[RLOG_SECRET_SIZE])
{
	const char *quote = line[0] == '"' || line[0] == '\'' ? strchr(line + 1, line[0]) : NULL;
	const char *start = quote ? line + 1 : line, *end = quote ? quote : line;

	while (!quote && *end &&
	       !(isblank((unsigned char)*end) && strchr("#;", *fsd_text_skip_blanks(end))))
		end++;
	if (!*end || end - start >= RLOG_SECRET_SIZE ||
	    (quote && !strchr("#;", *fsd_text_skip_blanks(quote + 1))))
		return false;
	(void)snprintf(out, RLOG_SECRET_SIZE, "%.*s", (int)(end - start), start);
	return !flaw_of(out, 0);
}

void fsd_secret_unwrap(struct rlog_secret_list *list, bool keeps_lines)
{
	char bare[RLOG_SECRET_SIZE];

	for (unsigned i = list->count; i-- > 0;) {
		if (!unwrap(list->texts[i], bare) ||
		    (keeps_lines && list->count == RLOG_SECRETS_MAX))
			continue;
		if (keeps_lines)
			memmove(list->texts[i + 1], list->texts[i],
				(list->count++ - i) * sizeof(*list->texts));
		memcpy(list->texts[keeps_lines ? i + 1 : i], bare, sizeof(bare));
	}
	explicit_bzero(bare, sizeof(bare));
}

static int parse(char *text, const char *path, struct rlog_secret_list *out,
		 char errmsg[RLOG_ERRMSG_SIZE])
{
	for (unsigned number = 1; text; number++) {
		const char *line = fsd_text_trim(strsep(&text, "\n")), *flaw;

		if (!line[0] || line[0] == '#')
			continue;
		/* A comment may be long, and need not be ASCII. */
		if (out->count < RLOG_SECRETS_MAX && flaw_of(line, 0) &&
		    unwrap(line, out->texts[out->count])) {
			out->count++;
			continue;
		}
		flaw = flaw_of(line, out->count);
		if (flaw) {
			snprintf(errmsg, RLOG_ERRMSG_SIZE, "line %u of %.100s %s", number, path,
				 flaw);
			return -EINVAL;
		}
		memcpy(out->texts[out->count++], line, strlen(line) + 1);
	}
	if (out->count)
		return 0;
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "%.100s holds no secret: " REMEDY, path);
	return -EINVAL;
}

int fsd_secret_read(int fd, const char *path, struct rlog_secret_list *out,
		    char errmsg[RLOG_ERRMSG_SIZE])
{
	struct stat st;
	char *text;
	size_t len;
	int rv;

	out->count = 0;
	if (!fstat(fd, &st) && S_ISREG(st.st_mode) && (st.st_mode & S_IWOTH)) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "every user can change %.100s: run 'chmod 600' on it, or " REMEDY, path);
		return -EPERM;
	}
	rv = fsd_text_read(fd, FILE_MAX_BYTES, &text);
	if (rv) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot read %.100s: %s%s " REMEDY, path,
			 fsd_text_strerror(rv), rv == -EILSEQ ? ", or" : ";");
		return rv;
	}
	len = strlen(text);
	rv = parse(text, path, out, errmsg);
	explicit_bzero(text, len);
	free(text);
	return rv;
}

/* Has the user given the secret instead of its path? Base64 can contain a slash, but it begins with no directory. */
static bool may_be_a_secret(const char *path)
{
	char first[NAME_MAX + 2];
	struct stat st;

	if (strlen(path) < FSD_SECRET_MIN_CHARACTERS)
		return false;
	snprintf(first, sizeof(first), "%.*s", (int)strcspn(path + 1, "/") + 1, path);
	return stat(first, &st) || !S_ISDIR(st.st_mode);
}

int fsd_secret_open(const char *path, int flags, char errmsg[RLOG_ERRMSG_SIZE])
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | flags);
	const int error = errno;

	if (fd >= 0)
		return fd;
	if (may_be_a_secret(path))
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "cannot open the secret file: %s; give the path of a file, never the "
			 "secret itself",
			 strerror(error));
	else
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "cannot open %.100s: %s; copy the file from another node, or for a new "
			 "cluster " REMEDY,
			 path, strerror(error));
	return -error;
}

char *fsd_secret_credential(void)
{
	const char *dir = getenv("CREDENTIALS_DIRECTORY");
	char *path;

	if (!dir || !dir[0])
		return NULL;
	/* Neither a lack of memory nor an unreadable credential may start the node without its secret. */
	if (asprintf(&path, "%s/" FSD_SECRET_CREDENTIAL, dir) < 0)
		abort();
	if (!access(path, F_OK) || errno != ENOENT)
		return path;
	free(path);
	return NULL;
}
