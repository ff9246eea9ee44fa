/* With _FORTIFY_SOURCE, the compiler calls these in place of the plain functions. */
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>
#include "world/fiber.h"

SIM_WRAPS(open64);
SIM_WRAPS(openat64);
SIM_WRAPS(poll);
SIM_WRAPS(pread64);
SIM_WRAPS(read);
SIM_WRAPS(readlinkat);
SIM_WRAPS(recv);

#define FORTIFIED(type, name, parameters, call) \
	type __wrap___##name parameters;        \
	type __wrap___##name parameters         \
	{                                       \
		return __wrap_##call;           \
	}

FORTIFIED(int, open64_2, (const char *path, int flags), open64(path, flags))
FORTIFIED(int, openat64_2, (int at, const char *path, int flags), openat64(at, path, flags))
FORTIFIED(int, poll_chk, (struct pollfd * fds, nfds_t count, int ms, size_t room),
	  poll(fds, count, ms))
FORTIFIED(ssize_t, pread64_chk, (int fd, void *buf, size_t len, off64_t off, size_t room),
	  pread64(fd, buf, len, off))
FORTIFIED(ssize_t, read_chk, (int fd, void *buf, size_t len, size_t room), read(fd, buf, len))
FORTIFIED(ssize_t, readlinkat_chk, (int at, const char *path, char *buf, size_t len, size_t room),
	  readlinkat(at, path, buf, len))
FORTIFIED(ssize_t, recv_chk, (int fd, void *buf, size_t len, size_t room, int flags),
	  recv(fd, buf, len, flags))
