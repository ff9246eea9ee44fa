/* A list of strings: an array that ends with NULL, like argv. NULL itself is an empty list. A string may hold any bytes.
 *
 *     AUTO_STRV const char **names = fsd_strv_split("b a", " ");
 *     fsd_strv_add(&names, "c");
 *     FSD_EACH_STRING(name, names)
 *             puts(name);
 *
 * A `const char **` owns its array and its strings, and a `const char *const *` is borrowed. Functions copy the strings that they
 * add, which may move the array but never a string. They abort if memory has run out. [any thread]
 */
#ifndef FUSEFS_BASE_STRV_H
#define FUSEFS_BASE_STRV_H

#include <jansson.h>

/* A borrowed list of the arguments up to the first NULL. It lasts until the end of the block. */
#define FSD_STRV(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Frees the list at the end of the block, like AUTO_FREE of scope.h. */
#define AUTO_STRV __attribute__((cleanup(fsd_strv_clear)))

// NOLINTBEGIN(bugprone-macro-parentheses): they declare `string`
/* Declares `string`, and loops over `list`, which is evaluated once and must not change meanwhile. */
#define FSD_EACH_STRING(string, list)                          \
	for (const char *const *string##_at = (list), *string; \
	     string##_at && (string = *string##_at); string##_at++)

/* Loops over the new list `owned`, and frees it when the loop is left in any way. */
#define FSD_EACH_OWNED(string, owned)                                                              \
	for (const char **string##_all AUTO_STRV = (owned), **string##_at = string##_all, *string; \
	     string##_at && (string = *string##_at); string##_at++)
// NOLINTEND(bugprone-macro-parentheses)

/* Loops over the parts of `text`, as fsd_strv_split() finds them. A part lasts until the loop is left. */
#define FSD_EACH_PART(part, text, separators) FSD_EACH_OWNED(part, fsd_strv_split(text, separators))

/* Loops over the strings of a JSON array, as fsd_strv_of_json() finds them. A string lasts until the loop is left. */
#define FSD_EACH_TEXT(text, array) FSD_EACH_OWNED(text, fsd_strv_of_json(array))

/* ---- reading ------------------------------------------------------------------------------------ */

size_t fsd_strv_length(const char *const *list);
/* Returns the string at `index`, or "" if the list is shorter. */
const char *fsd_strv_get(const char *const *list, size_t index);
bool fsd_strv_contains(const char *const *list, const char *string);
/* Have both lists the same strings in the same order? */
bool fsd_strv_equal(const char *const *a, const char *const *b);

/* Returns the strings with `separator` between them, as a text that the caller frees. */
char *fsd_strv_join(const char *const *list, const char *separator);
/* Writes the strings as a command line that a shell reads back, cut off if it does not fit. Returns `out`. */
#define FSD_STRV_LINE_SIZE 2048
const char *fsd_strv_line(const char *const *list, char out[FSD_STRV_LINE_SIZE]);
/* Returns a new JSON array of the strings. Their bytes are neither checked nor escaped. */
json_t *fsd_strv_json(const char *const *list);

/* ---- making: the result is NULL if it is empty -------------------------------------------------- */

/* Returns the parts of `text` between any of the characters in `separators`, without the empty ones. `text` may be NULL. */
const char **fsd_strv_split(const char *text, const char *separators);
const char **fsd_strv_copy(const char *const *list);
/* Returns the strings of `first`, followed by those of `second`. */
const char **fsd_strv_concat(const char *const *first, const char *const *second);
/* Return, each once and in their order, the strings that are in either list; or those of `first` that `second` lacks. */
const char **fsd_strv_union(const char *const *first, const char *const *second);
const char **fsd_strv_difference(const char *const *first, const char *const *second);
/* Returns the strings of a JSON array, with "" for an element of another type. */
const char **fsd_strv_of_json(const json_t *array);

/* ---- changing ----------------------------------------------------------------------------------- */

void fsd_strv_add(const char ***list, const char *string);
void fsd_strv_addf(const char ***list, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
/* Appends `string`, unless the list contains it. */
void fsd_strv_add_once(const char ***list, const char *string);
/* Inserts `string` into a list in the order of strcmp(), unless the list contains it. */
void fsd_strv_add_sorted(const char ***list, const char *string);
/* Appends the strings of another list. */
void fsd_strv_extend(const char ***list, const char *const *more);
/* Removes the string at `index`, which must exist. */
void fsd_strv_remove(const char ***list, size_t index);
/* Frees the list and its strings, and sets it to NULL. Keeps errno. */
void fsd_strv_clear(const char ***list);

#endif
