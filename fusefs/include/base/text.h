/* Text that people read, write or paste: line ends, byte order marks, and blanks, which are ASCII white space. */
#ifndef FUSEFS_TEXT_H
#define FUSEFS_TEXT_H

#include <stdarg.h>
#include <stddef.h>

#define FSD_NO_BREAK_SPACE "\u00a0" /* looks like a blank, and is none */

/* Append to the string in the `size` bytes at `text`, and cut off what does not fit. No argument may point into `text`. */
void fsd_text_append(char *text, size_t size, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
void fsd_text_vappend(char *text, size_t size, const char *format, va_list args)
	__attribute__((format(printf, 3, 0)));
#define FSD_APPEND(array, ...) fsd_text_append(array, sizeof(array), __VA_ARGS__)

/* Returns the first character of `text` that is no blank. */
const char *fsd_text_skip_blanks(const char *text);

/* Cuts the blanks off the end of `text`, and returns its first character that is no blank. */
char *fsd_text_trim(char *text);

/* Like fsd_text_trim(), but for what a terminal does not show, or shows as a space without being one: control characters, and
 * Unicode's other spaces, zero-width characters and direction marks. Spaces go only together with such a character. */
char *fsd_text_trim_invisible(char *text);

/* Reads all of a small text file, which may be a pipe. `*out` is the text, which the caller frees. It
 * has no byte order mark, and its lines end with LF, also where the file has CRLF or CR.
 *
 * Returns 0, -EFBIG if the file has more than `max_bytes`, -EILSEQ if it has a NUL byte, or -errno. */
int fsd_text_read(int fd, size_t max_bytes, char **out);

/* As fsd_text_read(), for the file at `path`. */
int fsd_text_read_file(const char *path, size_t max_bytes, char **out);

/* Describes an error of fsd_text_read() or fsd_text_read_file(). */
const char *fsd_text_strerror(int rv);

#endif
