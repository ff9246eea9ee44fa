/* For LD_PRELOAD: HMAC() refuses a key of fewer than $HMAC_KEY_BYTES bytes, as a FIPS module does below 14. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>

void *HMAC(void *digest, void *key, int key_bytes, void *data, size_t len, void *out, void *out_len)
{
	__typeof__(&HMAC) real = dlsym(RTLD_NEXT, "HMAC");
	const char *least = getenv("HMAC_KEY_BYTES");

	if (least && key_bytes < strtol(least, NULL, 10))
		return NULL;
	return real(digest, key, key_bytes, data, len, out, out_len);
}
