/* Extended attributes of a file, as a list. Private to walrepl; pure, any thread, one at a time. */
#ifndef WALREPL_BASE_XATTR_H
#define WALREPL_BASE_XATTR_H

#include <stddef.h>
#include <stdint.h>

/* No application sees the attribute of this name, and it takes no room: see db/xattr.c. */
#define WREP_XATTR_STAMP ""

struct wrep_xattr {
	struct wrep_xattr *next;
	uint32_t size;	/* of the value */
	uint8_t *value; /* behind the name */
	char name[];
};

/* One with copies of both; NULL: out of memory. */
struct wrep_xattr *wrep_xattr_new(const char *name, const void *value, uint32_t size);
/* That of this name, or NULL. */
struct wrep_xattr *wrep_xattr_find(struct wrep_xattr *list, const char *name);
/* Take out that of this name, if there is one. */
void wrep_xattr_remove(struct wrep_xattr **list, const char *name);
/* Takes `x`, which replaces one of its name. */
void wrep_xattr_put(struct wrep_xattr **list, struct wrep_xattr *x);
/* What the list takes of the room that a file has for them. */
size_t wrep_xattr_room(const struct wrep_xattr *list);
size_t wrep_xattr_room_of(const char *name, size_t size); /* and one alone */
void wrep_xattr_free(struct wrep_xattr **list);

#endif
