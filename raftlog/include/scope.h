/* Releases descriptors, memory and locks at the end of a block, on every way out of it. [any thread]
 *
 *     AUTO_CLOSE int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
 *     AUTO_FREE char *text = malloc(size);
 *     LOCK_SCOPE(jar->lock);
 *
 * Initialize each such variable where it is declared, and let no goto or case label jump over the declaration. The
 * releases run in reverse order, after the return value has been computed, and keep errno.
 */
#ifndef RAFTLOG_SCOPE_H
#define RAFTLOG_SCOPE_H

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>
#include "guarded.h"

/* A negative descriptor is left alone. The result of close() is lost, so use rlog_sync_and_close() where it matters. */
#define AUTO_CLOSE __attribute__((cleanup(rlog_scope_close)))
#define AUTO_CLOSEDIR __attribute__((cleanup(rlog_scope_closedir)))
#define AUTO_FREE __attribute__((cleanup(rlog_scope_free)))

/* Pass ownership on: these return the variable's value, and leave nothing in it to release. */
#define TAKE_FD(variable) rlog_scope_take_fd(&(variable))
#define TAKE_POINTER(variable) ((__typeof__(variable))rlog_scope_take_pointer(&(variable)))

/* Holds the mutex from here to the end of the block, which must not unlock it otherwise. A block has at most one.
 *
 * The lock check of guarded.h still applies: clang takes the mutex as held from this line, and reports it if it is held
 * already. But clang cannot see the release, and forgets the lock only where two paths join. So use this in the body of a
 * function, an `if` or a loop, and never in a bare block. */
#define LOCK_SCOPE(lock)                                                                  \
	__attribute__((cleanup(rlog_scope_unlock), unused)) pthread_mutex_t *scope_lock = \
		rlog_scope_lock(&(lock))

static inline void rlog_scope_close(const int *fd)
{
	const int error = errno;

	if (*fd >= 0)
		close(*fd);
	errno = error;
}

static inline void rlog_scope_closedir(DIR *const *dir)
{
	const int error = errno;

	if (*dir)
		closedir(*dir);
	errno = error;
}

/* Frees the pointer at the address `variable`, which may be of any type, and keeps errno. */
static inline void rlog_scope_free(const void *variable)
{
	const int error = errno;

	free(*(void *const *)variable);
	errno = error;
}

static inline int rlog_scope_take_fd(int *variable)
{
	const int fd = *variable;

	*variable = -1;
	return fd;
}

static inline void *rlog_scope_take_pointer(void *variable)
{
	void *pointer = *(void **)variable;

	*(void **)variable = NULL;
	return pointer;
}

static inline pthread_mutex_t *rlog_scope_lock(pthread_mutex_t *mutex) EXCLUDES(*mutex)
	GUARDED_ATTRIBUTE(assert_capability(mutex)) UNCHECKED;
static inline pthread_mutex_t *rlog_scope_lock(pthread_mutex_t *mutex)
{
	pthread_mutex_lock(mutex);
	return mutex;
}

static inline UNCHECKED void rlog_scope_unlock(pthread_mutex_t *const *mutex)
{
	pthread_mutex_unlock(*mutex);
}

#endif
