/* dqlitefs backup MOUNTPOINT FILE [DATABASE...] */
#include <inttypes.h>
#include <stdio.h>
#include "backup/backup.h"
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"

static void print_summary(const struct fsd_backed_up *b)
{
	FILE *out = b->is_stdout ? stderr : stdout;

	fprintf(out,
		"backed up %zu database%s as of log index %" PRIu64
		", and %zu other file%s, %" PRIu64 " MiB\n",
		b->databases, b->databases == 1 ? "" : "s", b->index, b->files,
		b->files == 1 ? "" : "s", b->bytes >> 20);
}

int fsd_cmd_backup(int argc, char **argv)
{
	const struct fsd_size_range rates = {.min_bytes = 1,
					     .max_bytes = UINT64_MAX,
					     .is_rate = true};
	struct fsd_backup_request b = {0};
	struct fsd_backed_up done;
	const char *arguments[2];
	int c, first;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		b.wants_progress |= c == FSD_OPT_PROGRESS;
		if (c == FSD_OPT_RATE && !fsd_option_size("rate", optarg, &rates, &b.rate))
			return FSD_EXIT_USAGE;
	}
	first = optind + 2 < argc ? optind + 2 : argc; /* of the databases' names */
	b.wanted = argv + first;
	if (!fsd_two_arguments(first, argv, "MOUNTPOINT and a FILE", arguments))
		return FSD_EXIT_USAGE;
	b.file = arguments[1];
	if (fsd_client_hint_at_order(fsd_client_find(arguments[0], b.mountpoint, &b.mount),
				     b.file) ||
	    fsd_client_wants_databases(&b.mount) || fsd_backup(&b, &done))
		return FSD_EXIT_FAILED;
	print_summary(&done);
	return 0;
}
