/* Ciphertext is always recognized, and the pages of a plain database never are. */
#include <string.h>
#include "../rig/random.h"
#include "sqlite/cipher.h"

#define RESERVED 32

static uint8_t page[65536];

static void scramble(size_t from, size_t end)
{
	for (size_t i = from; i < end; i++)
		page[i] = (uint8_t)(random64() >> 56);
}

static void make_empty_page1(uint32_t page_size, uint8_t reserved)
{
	static const uint8_t fractions[] = {64, 32, 32};

	memset(page, 0, page_size);
	strcpy((char *)page, "SQLite format 3");
	page[16] = (uint8_t)(page_size >> 8);
	page[17] = page_size == 65536;
	page[18] = page[19] = 2;
	page[20] = reserved;
	memcpy(page + 21, fractions, sizeof fractions);
}

static void ciphertext_of_any_page_size_is_recognized(void **state)
{
	random_begin();
	for (uint32_t size = 512; size <= sizeof page; size *= 2)
		for (uint32_t i = 0; i < (1U << 20) / size; i++) {
			make_empty_page1(size, RESERVED);
			scramble(i % 2 ? 32 : 112, size);
			check(wrep_cipher_page1_is_encrypted(page, size));
			scramble(0, size);
			check(wrep_cipher_page_is_encrypted(page, size, RESERVED));
		}
}

static void plain_page1_with_random_reserved_bytes_is_not_encrypted(void **state)
{
	random_begin();
	for (uint32_t size = 512; size <= sizeof page; size *= 2) {
		make_empty_page1(size, RESERVED);
		scramble(size - RESERVED, size);
		check(!wrep_cipher_page1_is_encrypted(page, size));
		/* A schema of Base64, which is more even than any SQL. */
		for (size_t i = 108; i < size - RESERVED; i++)
			page[i] = (uint8_t)('0' + random_below(64));
		check(!wrep_cipher_page1_is_encrypted(page, size));
	}
}

static void random_page_without_a_nonce_is_not_encrypted(void **state)
{
	random_begin();
	make_empty_page1(4096, 8);
	scramble(32, 4096);
	check(!wrep_cipher_page1_is_encrypted(page, 4096));
	make_empty_page1(4096, RESERVED);
	scramble(32, 4096 - RESERVED);
	check(!wrep_cipher_page1_is_encrypted(page, 4096));
	scramble(0, 32);
	check(!wrep_cipher_page_is_encrypted(page, 4096, RESERVED));
}

static void leaf_full_of_random_values_is_not_encrypted(void **state)
{
	static const uint8_t two_cells[] = {13, 0, 0, 0, 2, 0, 20, 0, 8, 0, 0, 20};

	random_begin();
	scramble(0, 4096);
	memcpy(page, two_cells, sizeof two_cells);
	check(wrep_cipher_looks_random(page, 4096));
	check(!wrep_cipher_page_is_encrypted(page, 4096, RESERVED));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(ciphertext_of_any_page_size_is_recognized),
		cmocka_unit_test(plain_page1_with_random_reserved_bytes_is_not_encrypted),
		cmocka_unit_test(random_page_without_a_nonce_is_not_encrypted),
		cmocka_unit_test(leaf_full_of_random_values_is_not_encrypted),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
