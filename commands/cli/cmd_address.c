/* dqlitefs address ADDRESS...: the command line, and the checks of cmd_address.h. The folder address/ does the work. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "address/address.h"
#include "base/text.h"
#include "cli/cmd_address.h"
#include "cli/command.h"
#include "cli/config.h"
#include "client/cli.h"
#include "client/units.h"
#include "scope.h"

#define FILE_SIZE (FSD_UNITS_INSTANCE_SIZE + 32)

enum action { HOLD, WAIT, CHECK, CHECK_UNUSED };

struct given {
	struct fsd_floating addresses[FSD_ADDRESSES_MAX];
	size_t count;
	const char *device, *config;
	enum action action;
	bool are_routed;
};

static bool take_address(struct given *g, const char *text)
{
	struct fsd_floating a;

	if (fsd_address_parse(text, &a))
		return false;
	for (size_t i = 0; i < g->count; i++)
		if (!strcmp(g->addresses[i].text, a.text))
			return true;
	if (g->count == FSD_ADDRESSES_MAX) {
		fsd_complain("give at most %d addresses", FSD_ADDRESSES_MAX);
		return false;
	}
	g->addresses[g->count++] = a;
	return true;
}

static bool take_addresses(struct given *g, char *list)
{
	const char *items[FSD_ADDRESSES_MAX + 1] = {NULL}, *why;

	if (fsd_list_parse(list, FSD_LIST_WORDS, items, FSD_ADDRESSES_MAX, &why)) {
		fsd_complain("give 1 to %d addresses: %s", FSD_ADDRESSES_MAX, why);
		return false;
	}
	for (size_t i = 0; items[i]; i++)
		if (!take_address(g, items[i]))
			return false;
	return true;
}

static bool take_action(struct given *g, enum action action)
{
	if (g->action != HOLD && g->action != action) {
		fsd_complain("give only one of --check and --wait");
		return false;
	}
	g->action = action;
	return true;
}

static bool take_option(struct given *g, int option, char *value)
{
	switch (option) {
	case FSD_OPT_ADDRESS:
		return take_addresses(g, value);
	case FSD_OPT_DEVICE:
		g->device = value;
		return true;
	case FSD_OPT_ROUTED:
		g->are_routed = true;
		return true;
	case FSD_OPT_CONFIG:
		g->config = value;
		return true;
	case FSD_OPT_WAIT:
		return take_action(g, WAIT);
	case FSD_OPT_CHECK:
		if (!value || !strcmp(value, "local"))
			return take_action(g, CHECK);
		if (!strcmp(value, "unused"))
			return take_action(g, CHECK_UNUSED);
		fsd_complain("--check=%s is not one of local, unused", value);
		return false;
	default:
		return false;
	}
}

static bool take_line(void *arg, int option, char *value)
{
	if (option == FSD_OPT_ADDRESS || option == FSD_OPT_DEVICE || option == FSD_OPT_ROUTED)
		return take_option(arg, option, value);
	fsd_complain("this file takes only 'address' and 'device', and a line 'routed'");
	return false;
}

/* Reads the addresses of the configuration file. The command line's device overrides the file's. False after an error
 * message. */
static bool take_file(struct given *g)
{
	const struct fsd_config file = {.command = fsd_command_find("address"),
					.take = take_line,
					.arg = g};
	const char *device = g->device;

	if (!fsd_config_read(&file, g->config))
		return false;
	if (device)
		g->device = device;
	if (!g->count)
		fsd_complain("%s names no address: add 'address = IP'", g->config);
	return g->count;
}

static size_t place_file(const char *path, struct fsd_floating out[FSD_ADDRESSES_MAX])
{
	struct given g = {.config = path};

	if (!take_file(&g))
		return 0;
	for (size_t i = 0; i < g.count; i++) {
		out[i] = g.addresses[i];
		out[i].is_routed = g.are_routed;
		if (fsd_address_place(&out[i], g.device))
			return 0;
	}
	return g.count;
}

static bool find_file(const char *mountpoint, char path[FILE_SIZE])
{
	snprintf(path, FILE_SIZE, FSD_UNITS_ETC "/address/%s.conf", FSD_UNITS_INSTANCE(mountpoint));
	return !access(path, F_OK);
}

bool fsd_addresses_of_mount(const char *mountpoint, struct fsd_floating out[FSD_ADDRESSES_MAX],
			    size_t *count, char why[FSD_SHOWN_SIZE])
{
	char path[FILE_SIZE];

	*count = 0;
	if (!find_file(mountpoint, path))
		return true;
	*count = place_file(path, out);
	if (!*count)
		snprintf(why, FSD_SHOWN_SIZE,
			 "the floating address cannot be checked: correct or remove %.4000s", path);
	return *count;
}

void fsd_addresses_advise(const char *mountpoint, const char *machine, char why[FSD_SHOWN_SIZE])
{
	/* This machine's addresses may be the outdated ones, so the command names none. */
	if (fsd_units_is_set_up(mountpoint))
		fsd_text_append(
			why, FSD_SHOWN_SIZE,
			"if you gave --address on only one machine, repeat 'setup --join' on the "
			"others with its invitation; otherwise, on %s, run: dqlitefs setup %.4000s",
			machine, FSD_DIRECTORY_WORD(mountpoint));
	else
		fsd_text_append(why, FSD_SHOWN_SIZE,
				"on %s, configure and start the unit dqlitefs-address@", machine);
}

static bool parse(int argc, char **argv, struct given *g)
{
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1)
		if (!take_option(g, c, optarg))
			return false;
	for (int i = optind; i < argc; i++)
		if (!take_addresses(g, argv[i]))
			return false;
	if (g->config && !take_file(g))
		return false;
	if (!g->count)
		fsd_complain("address needs an ADDRESS: see 'dqlitefs help address'");
	for (size_t i = 0; i < g->count; i++)
		g->addresses[i].is_routed = g->are_routed;
	return g->count;
}

/* Returns a copy in one allocation, or NULL. */
static char **copy_words(char *const *words, size_t count)
{
	size_t bytes = (count + 1) * sizeof(*words);
	char **copy;

	for (size_t i = 0; i < count; i++)
		bytes += strlen(words[i]) + 1;
	copy = malloc(bytes);
	if (!copy)
		return NULL;
	copy[0] = (char *)(copy + count + 1);
	for (size_t i = 0; i < count; i++)
		copy[i + 1] = stpcpy(copy[i], words[i]) + 1;
	copy[count] = NULL;
	return copy;
}

void fsd_addresses_of_command(const struct fsd_run_options *options, struct fsd_run_address *out)
{
	/* The parser changes its words. */
	AUTO_FREE char **argv = copy_words(options->command + 1, options->words - 1);
	struct given g = {0};

	optind = 0;
	out->survey.count = argv && parse((int)options->words - 1, argv, &g) ? g.count : 0;
	snprintf(out->config, sizeof(out->config), "%s", g.config ? g.config : "");
	for (size_t i = 0; i < out->survey.count; i++) {
		out->survey.addresses[i] = g.addresses[i];
		snprintf(out->survey.addresses[i].device, IF_NAMESIZE, "%s",
			 g.device ? g.device : "");
	}
}

int fsd_cmd_address(int argc, char **argv)
{
	struct given g = {0};
	int rv = 0;

	if (!parse(argc, argv, &g))
		return FSD_EXIT_USAGE;
	if (g.action == WAIT)
		return fsd_address_wait(g.addresses, g.count, g.device) ? FSD_EXIT_FAILED : 0;
	if (g.action == HOLD)
		return fsd_address_hold(g.addresses, g.count, g.device) ? FSD_EXIT_FAILED : 0;
	for (struct fsd_floating *a = g.addresses; !rv && a < g.addresses + g.count; a++) {
		rv = fsd_address_place(a, g.device);
		if (!rv && g.action == CHECK_UNUSED && !a->is_routed)
			rv = fsd_address_check(a->text, a->device);
		if (!rv)
			printf("%s can be held on %s\n", a->text, a->device);
	}
	return rv ? FSD_EXIT_FAILED : 0;
}
