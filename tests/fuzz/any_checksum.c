/* Makes every XXH3 checksum the same, through the linker's --wrap. A mutated frame or record then
 * passes its checksum and reaches the checks behind it. */
#include "fuzz.h"

#define CHECKSUM 0x6d75736b63656863u

uint64_t __wrap_XXH3_64bits(const void *bytes, size_t len);
uint64_t __wrap_XXH3_64bits_digest(const void *state);

uint64_t __wrap_XXH3_64bits(const void *bytes, size_t len)
{
	fuzz_touch(bytes, len);
	return CHECKSUM;
}

uint64_t __wrap_XXH3_64bits_digest(const void *state)
{
	return CHECKSUM;
}
