#include "base/text.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "whole.h"

#define UTF8_MARK "\xef\xbb\xbf"

void fsd_text_vappend(char *text, size_t size, const char *format, va_list args)
{
	const size_t len = strlen(text);

	(void)vsnprintf(text + len, size - len, format, args);
}

void fsd_text_append(char *text, size_t size, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	fsd_text_vappend(text, size, format, args);
	va_end(args);
}

const char *fsd_text_skip_blanks(const char *text)
{
	while (isspace((unsigned char)*text))
		text++;
	return text;
}

char *fsd_text_trim(char *text)
{
	char *end;

	text += fsd_text_skip_blanks(text) - text;
	end = text + strlen(text);
	while (end > text && isspace((unsigned char)end[-1]))
		end--;
	*end = '\0';
	return text;
}

/* The length of the invisible character at `at`, in bytes; 0 if it is visible, or a space. */
static size_t invisible_len(const char *at)
{
	/* In UTF-8 the order of the bytes is that of the code points. */
	static const char *const ranges[][2] = {
		{"\x01", "\x1f"},     {"\x7f", "\x7f"},	    {"\xc2\x80", FSD_NO_BREAK_SPACE},
		{"\u00ad", "\u00ad"}, {"\u2000", "\u200f"}, {"\u2028", "\xe2\x80\xaf"},
		{"\u205f", "\u206f"}, {"\u3000", "\u3000"}, {UTF8_MARK, UTF8_MARK},
	};

	for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
		const size_t len = strlen(ranges[i][0]);

		if (strnlen(at, len) == len && memcmp(at, ranges[i][0], len) >= 0 &&
		    memcmp(at, ranges[i][1], len) <= 0)
			return len;
	}
	return 0;
}

char *fsd_text_trim_invisible(char *text)
{
	bool ends_invisible = false;
	char *end;

	while (invisible_len(text))
		text += invisible_len(text);
	end = text;
	for (char *at = text; *at;) {
		const size_t len = invisible_len(at);

		if (len || *at == ' ') {
			ends_invisible |= len > 0;
			at += len ? len : 1;
		} else {
			ends_invisible = false;
			end = ++at;
		}
	}
	if (ends_invisible)
		*end = '\0';
	return text;
}

/* Removes the byte order mark, and ends all lines with LF. 0 or -EILSEQ. */
static int normalize(char *text, size_t len)
{
	const char *from = text;

	if (memchr(text, '\0', len))
		return -EILSEQ;
	if (!strncmp(from, UTF8_MARK, strlen(UTF8_MARK)))
		from += strlen(UTF8_MARK);
	for (; *from; from++) {
		if (*from != '\r')
			*text++ = *from;
		else if (from[1] != '\n')
			*text++ = '\n';
	}
	*text = '\0';
	return 0;
}

int fsd_text_read(int fd, size_t max_bytes, char **out)
{
	char *text = NULL;
	const ssize_t len = rlog_stream_read_all(fd, max_bytes, &text);
	const int rv = len < 0 ? (int)len : normalize(text, (size_t)len);

	if (rv)
		free(text);
	else
		*out = text;
	return rv;
}

int fsd_text_read_file(const char *path, size_t max_bytes, char **out)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	int rv;

	if (fd < 0)
		return -errno;
	rv = fsd_text_read(fd, max_bytes, out);
	close(fd);
	return rv;
}

const char *fsd_text_strerror(int rv)
{
	if (rv == -EILSEQ)
		return "the file is UTF-16, or not text: save it as UTF-8";
	return rv == -EFBIG ? "the file is too long" : strerror(-rv);
}
