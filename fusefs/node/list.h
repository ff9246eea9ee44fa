/* Lists as people type them, in flags, configuration files and fstab: "A,B" or "A, B". */
#ifndef FUSEFS_LIST_H
#define FUSEFS_LIST_H

#include <stddef.h>

enum fsd_list_kind {
	/* Items without blanks, such as addresses. Blanks separate them, too. */
	FSD_LIST_WORDS,
	/* Patterns of fnmatch(3). A comma in brackets or after a backslash belongs to its pattern. A
	 * text that would have a lone "*" as an item is one pattern: "*,v". So does one in
	 * braces. "*.a *.b", "*.a;*.b", "*.a|*.b" and a list in JSON are lists too. */
	FSD_LIST_PATTERNS,
};

/* Splits `text` in place and appends its items to `items`, an array that ends with NULL and has room
 * for `max` items and that NULL. Empty items and the blanks around a comma are dropped.
 *
 * Returns 0, -E2BIG if the items do not fit, or -EINVAL if the list is empty. After a
 * failure `*why` is a constant phrase that names the cause. */
int fsd_list_parse(char *text, enum fsd_list_kind kind, const char **items, size_t max,
		   const char **why);

/* Replaces each pattern like "*.{a,b}" by those that a shell makes of it, which are allocated and never freed. The order may
 * change. Arguments and results as above, and -ENOMEM. */
int fsd_list_expand_braces(const char **items, size_t max, const char **why);

#endif
