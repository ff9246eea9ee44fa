/* Text that people write or paste: blanks, line ends and byte order marks.
 *
 * A blank is ASCII white space or a no-break space (U+00A0), which text copied from a web page has.
 */
#ifndef FUSEFS_TEXT_H
#define FUSEFS_TEXT_H

#include <stddef.h>

/* Returns the first character of `text` that is no blank. */
const char *fsd_text_skip_blanks(const char *text);

/* Cuts the blanks off the end of `text`, and returns its first character that is no blank. */
char *fsd_text_trim(char *text);

/* Like fsd_text_trim(), but for what a terminal does not show, or shows as a space without being one: control characters, and
 * Unicode's other spaces, zero-width characters and direction marks. Spaces go only together with such a character. */
char *fsd_text_trim_invisible(char *text);

/* Reads all of a small text file, which may be a pipe. `*out` is the text, which the caller frees. It
 * has no byte order mark, and its lines end with LF, also where the file has CRLF or CR. A file that
 * starts with the byte order mark of UTF-16 is converted to UTF-8.
 *
 * Returns 0, -EFBIG if the file has more than `max_bytes`, -EILSEQ if it is no text, or -errno. */
int fsd_text_read(int fd, size_t max_bytes, char **out);

/* As fsd_text_read(), for the file at `path`. */
int fsd_text_read_file(const char *path, size_t max_bytes, char **out);

/* Describes an error of fsd_text_read() or fsd_text_read_file(). */
const char *fsd_text_strerror(int rv);

#endif
