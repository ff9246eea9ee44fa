/* See carry.h. The object is {"values": {NAME: ANY}, "fds": {NAME: NUMBER}}. */
#include "base/carry.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
#include "base/json.h"

#define VARIABLE "DQLITEFS_RELOAD"

static json_t *outgoing, *incoming;

static void put(const char *part, const char *name, json_t *value)
{
	if (!outgoing)
		outgoing = json_pack("{s:{}, s:{}}", "values", "fds");
	if (json_object_set_new(fsd_at(outgoing, part), name, value))
		abort(); /* the successor could not tell that it is missing */
}

void fsd_carry(const char *name, json_t *value)
{
	put("values", name, value);
}

void fsd_carry_fd(const char *name, int fd)
{
	if (fd >= 0)
		put("fds", name, json_integer(fd));
}

/* 0 or -errno. */
static int flag_all(const json_t *object, int flags)
{
	const char *name;
	json_t *fd;

	json_object_foreach(fsd_at(object, "fds"), name, fd)
	{
		if (fcntl((int)json_integer_value(fd), F_SETFD, flags))
			return -errno;
	}
	return 0;
}

int fsd_carry_exec(const char *program, const char *const *argv)
{
	const int fd = memfd_create("reload", 0);
	char number[16];

	snprintf(number, sizeof(number), "%d", fd);
	if (fd >= 0 && !json_dumpfd(outgoing, fd, JSON_COMPACT) && !lseek(fd, 0, SEEK_SET) &&
	    !flag_all(outgoing, 0) && !setenv(VARIABLE, number, 1))
		execv(program, (char *const *)argv);
	return -errno;
}

int fsd_carried_load(void)
{
	const char *number = getenv(VARIABLE);

	if (!number)
		return 0;
	incoming = json_loadfd(atoi(number), 0, NULL);
	if (!incoming)
		return -EBADMSG;
	close(atoi(number));
	unsetenv(VARIABLE);
	return flag_all(incoming, FD_CLOEXEC);
}

bool fsd_is_successor(void)
{
	return incoming;
}

json_t *fsd_carried(const char *name)
{
	return fsd_at(fsd_at(incoming, "values"), name);
}

int fsd_carried_fd(const char *name)
{
	const json_t *fd = json_object_get(fsd_at(incoming, "fds"), name);

	return fd ? (int)json_integer_value(fd) : -1;
}
