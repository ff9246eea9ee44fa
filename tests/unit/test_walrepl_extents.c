/* The hashes of uncommitted writes, against a record of which bytes were written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include "../rig/random.h"
#include "pages/extents.h"

#define BYTES 40000

static struct wrep_extents extents;
static uint8_t content[BYTES];
static bool is_hashed[BYTES];
static int fd;

static int set_up(void **state)
{
	fd = memfd_create("extents", MFD_CLOEXEC);
	memset(content, 0, sizeof content);
	memset(is_hashed, 0, sizeof is_hashed);
	return fd < 0;
}

static int tear_down(void **state)
{
	wrep_extents_clear(&extents);
	return close(fd);
}

static void write_random(uint32_t off, uint32_t len)
{
	for (uint32_t i = off; i < off + len; i++) {
		content[i] = (uint8_t)random64();
		is_hashed[i] = true;
	}
	assert_int_equal(wrep_extents_write(&extents, fd, content + off, len, off), 0);
}

static int read_checked(uint32_t off, uint32_t len)
{
	static uint8_t bytes[BYTES];
	const ssize_t got = pread(fd, bytes, len, off);

	assert_true(got >= 0);
	return wrep_extents_check(&extents, fd, &(struct wrep_piece){bytes, (size_t)got, off}, len);
}

static void put(uint32_t off, uint8_t byte)
{
	assert_int_equal(pwrite(fd, &byte, 1, off), 1);
}

static void exactly_the_written_bytes_are_judged(void **state)
{
	for (int step = 0; step < 3000; step++) {
		const uint32_t off = random_below(BYTES), at = random_below(BYTES);
		const uint32_t len = 1 + random_below(random_below(2) ? 30 : 9000);

		if (random_below(40)) {
			write_random(off, MIN(len, BYTES - off));
		} else {
			wrep_extents_forget(&extents, fd, off, UINT64_MAX);
			assert_int_equal(ftruncate(fd, off), 0);
			memset(content + off, 0, BYTES - off);
			memset(is_hashed + off, 0, BYTES - off);
		}
		assert_int_equal(read_checked(0, BYTES), 0);
		put(at, content[at] ^ 1);
		assert_int_equal(read_checked(at, 1), is_hashed[at] ? -EBADMSG : 0);
		assert_int_equal(read_checked(0, BYTES), is_hashed[at] ? -EBADMSG : 0);
		put(at, content[at]);
	}
}

static void overwriting_a_part_does_not_bless_damage_in_the_rest(void **state)
{
	write_random(0, 512);
	put(100, content[100] ^ 1);
	write_random(0, 12);
	assert_int_equal(read_checked(0, 12), 0);
	assert_false(extents.has_found_damage);
	assert_int_equal(read_checked(100, 1), -EBADMSG);
	assert_true(extents.has_found_damage);
}

static void read_that_ends_early_is_damage(void **state)
{
	write_random(0, 10000);
	assert_int_equal(ftruncate(fd, 8192), 0);
	assert_int_equal(read_checked(4096, 4096), 0);
	assert_int_equal(read_checked(8192, 4096), -EBADMSG);
}

static void bad_read_of_a_sound_disk_is_corrected(void **state)
{
	uint8_t bytes[5000] = {0};

	write_random(0, 10000);
	assert_int_equal(wrep_extents_check(&extents, fd,
					    &(struct wrep_piece){bytes, sizeof bytes, 100},
					    sizeof bytes),
			 0);
	assert_memory_equal(bytes, content + 100, sizeof bytes);
	assert_false(extents.has_found_damage);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(exactly_the_written_bytes_are_judged),
		TEST(overwriting_a_part_does_not_bless_damage_in_the_rest),
		TEST(read_that_ends_early_is_damage),
		TEST(bad_read_of_a_sound_disk_is_corrected),
	};

	return cmocka_run_group_tests_name("walrepl_extents", tests, NULL, NULL);
}
