/* See role.h. */
#include "kind/role.h"

#define NEVER_SQLITE (O_APPEND | O_NONBLOCK | O_SYNC | O_DIRECT)

bool wrep_opens_as(int flags, unsigned openers)
{
	/* The first row that matches decides. */
	static const struct {
		int mask, flags;
		enum wrep_opener opener;
	} rows[] = {
		{O_ACCMODE, O_WRONLY, WREP_OVERWRITER},
		{O_TRUNC, O_TRUNC, WREP_OVERWRITER},
		{O_ACCMODE | O_EXCL | O_APPEND, O_RDWR | O_EXCL, WREP_CREATOR},
		{O_EXCL, O_EXCL, WREP_OVERWRITER},
		{O_ACCMODE | O_APPEND, O_RDWR | O_APPEND, WREP_APPENDER},
		{O_ACCMODE | O_NOFOLLOW | NEVER_SQLITE, O_RDWR | O_NOFOLLOW, WREP_SQLITE_WRITER},
		{O_ACCMODE | O_NOFOLLOW | NEVER_SQLITE, O_RDONLY | O_NOFOLLOW, WREP_SQLITE_READER},
		{O_ACCMODE, O_RDWR, WREP_UPDATER},
		{O_ACCMODE, O_RDONLY, WREP_READER},
		{0, 0, 0},
	};
	size_t i = 0;

	while ((flags & rows[i].mask) != rows[i].flags)
		i++;
	return rows[i].opener & openers;
}
