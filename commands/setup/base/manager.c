/* See manager.h. */
#include "setup/base/manager.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include "base/open_files.h"
#include "base/process.h"
#include "setup/base/machine.h"
#include "setup/base/say.h"

#define TEXT_SIZE 8192
#define ID_LEN 64

static bool is_named(pid_t pid, const char *pattern)
{
	char name[FSD_PROCESS_NAME_SIZE * 2];

	fsd_process_name(pid, name, sizeof(name));
	return !fnmatch(pattern, name, 0);
}

/* The process's control group below systemd's top, or NULL. /proc has a line for each hierarchy, and systemd uses one in which its own
 * line is "NUMBER:NAME:TOP/init.scope". */
static char *control_group_of(pid_t pid, char text[TEXT_SIZE])
{
	char of_systemd[TEXT_SIZE], *end, *top;

	fsd_process_read(1, "cgroup", of_systemd, TEXT_SIZE);
	/* The hierarchies of single controllers have not every unit. */
	top = strstr(of_systemd, ":name=systemd:/");
	end = strstr(top ? top : of_systemd, "/init.scope\n");
	if (!end)
		return NULL;
	end[1] = '\0';
	top = strrchr(of_systemd, '\n');
	top = top ? top + 1 : of_systemd;
	fsd_process_read(pid, "cgroup", text, TEXT_SIZE);
	for (char *line; (line = strsep(&text, "\n"));)
		if (!strncmp(line, top, strlen(top)))
			return line + strlen(top);
	return NULL;
}

/* The process's service, from A.slice/B.slice/UNIT/...; or NULL. A user's systemd is none: it has all that user's programs. */
static const char *unit_of(pid_t pid)
{
	char text[TEXT_SIZE], *rest = control_group_of(pid, text), *part;

	if (!rest)
		return NULL;
	do
		part = strsep(&rest, "/");
	while (rest && !fnmatch("*.slice", part, 0));
	if (fnmatch("*.service", part, 0) || !fnmatch("user@*", part, 0))
		return NULL;
	return fsd_setup_text("%s", part + (part[0] ==
					    '_')); /* systemd's escape for names of the kernel */
}

static const char *id_among_arguments(pid_t pid)
{
	char text[TEXT_SIZE];
	const size_t len = fsd_process_read(pid, "cmdline", text, TEXT_SIZE);

	for (const char *word = text; word < text + len; word += strlen(word) + 1)
		if (strspn(word, "0123456789abcdef") == ID_LEN && !word[ID_LEN])
			return fsd_setup_text("%s", word);
	return NULL;
}

struct fsd_manager fsd_manager_of(pid_t pid)
{
	struct fsd_manager manager = {.pid = pid,
				      .unit = unit_of(pid),
				      .has_terminal = fsd_process_stat(pid).has_terminal};

	/* A container's processes descend from conmon or a shim, which has the ID as an argument. If containers nest, the
	 * outermost counts. */
	for (; pid; pid = fsd_process_parent(pid)) {
		const bool is_podman = is_named(pid, "conmon");

		if (is_podman || is_named(pid, "containerd-shim")) {
			manager.container = id_among_arguments(pid);
			manager.engine = is_podman ? "podman" : "docker";
		}
	}
	return manager;
}

const char *fsd_manager_container_name(const struct fsd_manager *manager)
{
	const char *name;

	if (!manager->container)
		return NULL;
	/* The mark tells the name from the engine's warnings. */
	name = strstr(fsd_machine_ask(FSD_STRV(manager->engine, "container", "inspect",
					       "--format=name:{{.Name}}", manager->container)),
		      "name:");
	if (!name)
		return NULL;
	name += strlen("name:");
	name += name[0] == '/';
	return fsd_setup_text("%.*s", (int)strcspn(name, "\n"), name);
}

bool fsd_manager_is_engine_client(pid_t pid)
{
	return is_named(pid, "docker*") || is_named(pid, "podman*");
}

bool fsd_manager_descends_from(pid_t pid, const char *const *units)
{
	for (; pid; pid = fsd_process_parent(pid)) {
		const char *unit = unit_of(pid);

		if (unit && fsd_strv_contains(units, unit))
			return true;
	}
	return false;
}
