/* Paths in the mount, and what a directory that gets another one makes of them. Private to walrepl. */
#ifndef WALREPL_BASE_PATH_H
#define WALREPL_BASE_PATH_H

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

/* A directory was called `from`, and is called `to`. */
struct wrep_move {
	const char *from, *to;
	bool exchanges; /* and what was called `to` is called `from`; neither is below the other */
};

/* Is `path` in the directory `dir`, at any depth? */
static inline bool wrep_path_is_below(const char *path, const char *dir)
{
	size_t len = strlen(dir);

	return strncmp(path, dir, len) == 0 && path[len] == '/';
}

/* The last component of `path` if that is directly in the directory `dir` ("": the top); else NULL. */
static inline const char *wrep_dir_name_in(const char *path, const char *dir)
{
	if (*dir && !wrep_path_is_below(path, dir))
		return NULL;
	path += *dir ? strlen(dir) + 1 : 0;
	return strchr(path, '/') ? NULL : path;
}

/* The one direction of the move that may change `path`. */
static inline struct wrep_move wrep_move_for(const char *path, const struct wrep_move *m)
{
	if (m->exchanges && (strcmp(path, m->to) == 0 || wrep_path_is_below(path, m->to)))
		return (struct wrep_move){.from = m->to, .to = m->from};
	return (struct wrep_move){.from = m->from, .to = m->to};
}

/* Does the move change that path? */
static inline bool wrep_path_moves(const char *path, const struct wrep_move *m)
{
	const char *from = wrep_move_for(path, m).from;

	return strcmp(path, from) == 0 || wrep_path_is_below(path, from);
}

/* How many bytes its new one has, with the NUL. */
static inline size_t wrep_path_moved_size(const char *path, const struct wrep_move *m)
{
	const struct wrep_move one = wrep_move_for(path, m);

	return strlen(one.to) + strlen(path + strlen(one.from)) + 1;
}

/* Write that to `out`, which has room for it, and is not `path`. */
static inline void wrep_path_moved(char *out, const char *path, const struct wrep_move *m)
{
	const struct wrep_move one = wrep_move_for(path, m);
	size_t len = strlen(one.to);

	assert(wrep_path_moves(path, m));
	memcpy(out, one.to, len);
	strcpy(out + len, path + strlen(one.from));
}

#endif
