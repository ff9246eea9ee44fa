/* A linked list: a file has few of them, if any. See xattr.h. */
#include "base/xattr.h"

#include <stdlib.h>
#include <string.h>

#define HEAD_BYTES 16u /* that ext4 needs for each */

struct wrep_xattr *wrep_xattr_new(const char *name, const void *value, uint32_t size)
{
	const size_t name_size = strlen(name) + 1;
	struct wrep_xattr *x = malloc(sizeof *x + name_size + size);

	if (!x)
		return NULL;
	x->next = NULL;
	x->size = size;
	x->value = (uint8_t *)x->name + name_size;
	memcpy(x->name, name, name_size);
	if (size)
		memcpy(x->value, value, size);
	return x;
}

struct wrep_xattr *wrep_xattr_find(struct wrep_xattr *list, const char *name)
{
	while (list && strcmp(list->name, name) != 0)
		list = list->next;
	return list;
}

void wrep_xattr_remove(struct wrep_xattr **list, const char *name)
{
	struct wrep_xattr *x;

	while (*list && strcmp((*list)->name, name) != 0)
		list = &(*list)->next;
	x = *list;
	if (x)
		*list = x->next;
	free(x);
}

void wrep_xattr_put(struct wrep_xattr **list, struct wrep_xattr *x)
{
	wrep_xattr_remove(list, x->name);
	x->next = *list;
	*list = x;
}

size_t wrep_xattr_room_of(const char *name, size_t size)
{
	return HEAD_BYTES + strlen(name) + size;
}

size_t wrep_xattr_room(const struct wrep_xattr *list)
{
	size_t room = 0;

	for (; list; list = list->next)
		room += list->name[0] ? wrep_xattr_room_of(list->name, list->size) : 0;
	return room;
}

void wrep_xattr_free(struct wrep_xattr **list)
{
	struct wrep_xattr *x;

	while ((x = *list)) {
		*list = x->next;
		free(x);
	}
}
