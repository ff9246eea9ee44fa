/* Small text files as editors save them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "base/text.h"

#define FILE_MAX 32
#define EXPECT(bytes, rv, text) expect(bytes, sizeof(bytes) - 1, rv, text)

static void expect(const char *bytes, size_t len, int rv, const char *expected)
{
	const int fd = memfd_create("text", MFD_CLOEXEC);
	char *text = NULL;

	assert_int_equal(pwrite(fd, bytes, len, 0), len);
	assert_int_equal(fsd_text_read(fd, FILE_MAX, &text), rv);
	if (!rv)
		assert_string_equal(text, expected);
	free(text);
	close(fd);
}

static void every_line_end_gives_the_same_text(void **state)
{
	(void)state;
	EXPECT("", 0, "");
	EXPECT("x\ny\n", 0, "x\ny\n");
	EXPECT("x\r\ny\r\n", 0, "x\ny\n");
	EXPECT("x\ry\r", 0, "x\ny\n");
	EXPECT("\xef\xbb\xbfx\ny\n", 0, "x\ny\n");
	EXPECT("x\xe9", 0, "x\xe9"); /* a path may hold any byte */
}

static void binary_or_long_file_is_refused(void **state)
{
	char *text;

	(void)state;
	EXPECT("x\0y\0", -EILSEQ, NULL);
	EXPECT("\xff\xfex\0\r\0\n\0", -EILSEQ, NULL); /* UTF-16 */
	EXPECT("\xfe\xff\0x", -EILSEQ, NULL);
	EXPECT("01234567890123456789012345678901", 0, "01234567890123456789012345678901");
	EXPECT("012345678901234567890123456789012", -EFBIG, NULL);
	assert_int_equal(fsd_text_read_file("/", FILE_MAX, &text), -EISDIR);
}

static void blanks_are_trimmed_at_both_ends(void **state)
{
	char padded[] = "\t x y\xc3\xa0 \r\n", blank[] = "  ";

	(void)state;
	assert_string_equal(fsd_text_trim(padded), "x y\xc3\xa0");
	assert_string_equal(fsd_text_trim(blank), "");
}

static void append_stops_at_the_end_of_the_buffer(void **state)
{
	char text[6] = "a";

	(void)state;
	FSD_APPEND(text, "%d", 12);
	assert_string_equal(text, "a12");
	FSD_APPEND(text, "%s", "345");
	FSD_APPEND(text, "6");
	assert_string_equal(text, "a1234");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_line_end_gives_the_same_text),
		cmocka_unit_test(binary_or_long_file_is_refused),
		cmocka_unit_test(append_stops_at_the_end_of_the_buffer),
		cmocka_unit_test(blanks_are_trimmed_at_both_ends),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
