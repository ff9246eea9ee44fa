/* See history.h. */
#include "posix/history.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/uio.h>

const char *const posix_verb_names[CALL_VERBS] = {"open",      "write",	    "copy",   "store",
						  "ftruncate", "fallocate", "read",   "flock",
						  "fsync",     "close",	    "cat",    "stat",
						  "readlink",  "list",	    "chmod",  "truncate",
						  "mkdir",     "symlink",   "unlink", "rmdir",
						  "rename",    "link",	    "linkat"};

bool posix_call_has_file(const struct posix_call *call)
{
	return (call->verb >= CALL_WRITE && call->verb <= CALL_CLOSE) || call->verb == CALL_LINKAT;
}

bool posix_call_only_looks(const struct posix_call *call)
{
	return call->verb == CALL_READ || (call->verb >= CALL_CAT && call->verb <= CALL_LIST);
}

bool posix_call_met_fault(const struct posix_call *call)
{
	static const int errors[] = {EIO,    ENOTCONN, ECONNABORTED, ECANCELED, ETIMEDOUT,
				     ENOSPC, EROFS,    ENOLCK,	     ESTALE,	EINTR,
				     ENOMEM, EBADMSG,  EMFILE};

	for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++)
		if (call->error == errors[i])
			return true;
	return !call->ended;
}

static void print_open_flags(int flags, FILE *out)
{
	static const char *const modes[] = {"RDONLY", "WRONLY", "RDWR", "?"};
	static const struct {
		int bits;
		const char *name;
	} names[] = {{O_CREAT, "CREAT"},     {O_EXCL, "EXCL"},	       {O_TRUNC, "TRUNC"},
		     {O_APPEND, "APPEND"},   {O_SYNC, "SYNC"},	       {O_DSYNC, "DSYNC"},
		     {O_NOATIME, "NOATIME"}, {O_NONBLOCK, "NONBLOCK"}, {O_TMPFILE, "TMPFILE"}};

	fprintf(out, " %s", modes[flags & O_ACCMODE]);
	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
		if ((flags & names[i].bits) == names[i].bits) {
			fprintf(out, "|%s", names[i].name);
			flags &= ~names[i].bits;
		}
}

static void print_arguments(const struct posix_call *c, FILE *out)
{
	switch (c->verb) {
	case CALL_OPEN:
		print_open_flags(c->flags, out);
		if (c->flags & (O_CREAT | O_TMPFILE))
			fprintf(out, " %o", c->mode);
		break;
	case CALL_WRITE:
		fprintf(out, " '%c' at %u%s", c->tag, c->number, c->flags ? " RWF_DSYNC" : "");
		break;
	case CALL_COPY:
	case CALL_STORE:
	case CALL_SYMLINK:
		fprintf(out, " '%c'", c->tag);
		break;
	case CALL_FTRUNCATE:
	case CALL_FALLOCATE:
	case CALL_TRUNCATE:
		fprintf(out, " %u", c->number);
		break;
	case CALL_FLOCK:
		fputs(c->flags & LOCK_EX ? " EX" : c->flags & LOCK_SH ? " SH" : " UN", out);
		fputs(c->flags & LOCK_NB ? "|NB" : "", out);
		fputs(c->flags & POSIX_OFD_LOCK ? " by F_OFD_SETLK" : "", out);
		fputs(c->flags & POSIX_PROCESS_LOCK ? " by F_SETLK" : "", out);
		break;
	case CALL_CHMOD:
	case CALL_MKDIR:
		fprintf(out, " %o", c->mode);
		break;
	case CALL_RENAME:
	case CALL_LINK:
	case CALL_LINKAT:
		fprintf(out, " %s%s%s", c->target, c->flags & RENAME_NOREPLACE ? " NOREPLACE" : "",
			c->flags & RENAME_EXCHANGE ? " EXCHANGE" : "");
		break;
	default:
		break;
	}
}

static void print_content(const struct posix_content *content, FILE *out)
{
	if (content->size == POSIX_DATABASE_BYTES && !content->bytes[1]) {
		fprintf(out, "database '%c'", content->bytes[0]);
	} else if (content->size > POSIX_TEXT_MAX) {
		fprintf(out, "%u bytes, hash %.8s", content->size, content->bytes);
	} else {
		fputc('"', out);
		for (unsigned i = 0; i < content->size; i++)
			fputc(content->bytes[i] ? content->bytes[i] : '.', out);
		fputc('"', out);
	}
}

static void print_result(const struct posix_call *c, unsigned index, FILE *out)
{
	if (!c->ended) {
		fputs("never returned", out);
	} else if (c->error) {
		fputs(strerrorname_np(c->error), out);
	} else if (c->verb == CALL_OPEN) {
		fprintf(out, "f%u", index);
	} else if (c->verb == CALL_READ || c->verb == CALL_CAT) {
		print_content(&c->content, out);
	} else if (c->verb == CALL_READLINK) {
		fprintf(out, "'%c'", c->tag);
	} else if (c->verb == CALL_STAT && S_ISREG(c->mode)) {
		fprintf(out, "file %o, size %u", c->mode & ALLPERMS, c->content.size);
	} else if (c->verb == CALL_STAT) {
		fprintf(out, "%s %o", S_ISDIR(c->mode) ? "directory" : "link", c->mode & ALLPERMS);
	} else if (c->verb == CALL_LIST) {
		fputc('{', out);
		for (int letter = 'a'; letter <= 'z'; letter++)
			if (c->names & POSIX_NAME_BIT(letter))
				fputc(letter, out);
		fputs(c->names & POSIX_STRANGE_NAME ? "?}" : "}", out);
	} else {
		fputs("ok", out);
	}
}

void posix_call_print(const struct posix_history *h, unsigned index, uint64_t origin, FILE *out)
{
	const struct posix_call *c = &h->calls[index];

	fprintf(out, "%9.3f ", (double)(c->began - origin) / 1e6);
	if (c->ended)
		fprintf(out, "%9.3f", (double)(c->ended - origin) / 1e6);
	else
		fprintf(out, "%9s", "");
	fprintf(out, "  n%u p%-2u %s ", c->node + 1, c->actor, posix_verb_names[c->verb]);
	if (posix_call_has_file(c))
		fprintf(out, "f%u", c->file);
	else
		fputs(c->path[0] ? c->path : ".", out);
	print_arguments(c, out);
	fputs(" = ", out);
	print_result(c, index, out);
	if (c->other_names)
		fprintf(out, ", %d names", c->other_names + 1);
	fputs(c->is_stale ? "  (stale node)\n" : "\n", out);
}
