/* Reads values out of JSON that may lack any key, or have another type there. [any thread]
 *
 * A `path` is one key, or several with dots between them, as in "State.Status". Look up a key that may contain a dot, such as a
 * file's name, with json_object_get(). `object` may be NULL. Results are borrowed from `object`.
 */
#ifndef FUSEFS_BASE_JSON_H
#define FUSEFS_BASE_JSON_H

#include <jansson.h>
#include <stdint.h>

/* Returns the value at `path`, or NULL. */
json_t *fsd_at(const json_t *object, const char *path);
/* Return the string at `path`. Without one, fsd_string_at() returns NULL, and fsd_text_at() returns "". */
const char *fsd_string_at(const json_t *object, const char *path);
const char *fsd_text_at(const json_t *object, const char *path);
/* Returns the number at `path`, as fsd_number_of() reads it, or 0. */
uint64_t fsd_number_at(const json_t *object, const char *path);
/* Is the value at `path` JSON's true? */
bool fsd_flag_at(const json_t *object, const char *path);
/* Is the string at `path` equal to `text`? A missing string equals "". */
bool fsd_says_at(const json_t *object, const char *path, const char *text);

/* Returns the string at `index` of an array, or "". */
const char *fsd_array_text(const json_t *array, size_t index);
/* Is `text` among the results of fsd_array_text() for the array's elements? */
bool fsd_array_has(const json_t *array, const char *text);

/* Declares `item`, and loops over the array `list`. `break` does not end this loop. */
#define FSD_EACH(item, list)                                                    \
	for (size_t item##_i = 0; item##_i < json_array_size(list); item##_i++) \
		for (json_t *item = json_array_get(list, item##_i); item; item = NULL)

#endif
