/* Reads this machine's floating addresses, for `run` and `drill`. [main thread] */
#ifndef COMMANDS_CLI_CMD_ADDRESS_H
#define COMMANDS_CLI_CMD_ADDRESS_H

#include <stddef.h>
#include "address/floating.h"
#include "client/cli.h"
#include "supervise/run/address_report.h"

/* Parses the `dqlitefs address` that `run` supervises, and sets the addresses and the file of `out`. After an error message,
 * it sets no address. It restarts getopt. */
void fsd_addresses_of_command(const struct fsd_run_options *options, struct fsd_run_address *out);

/* Reads this machine's file for the mount point's dqlitefs-address@.service, and places its addresses as fsd_address_place()
 * does. `*count` is 0 without such a file. False after an error message; `why` then gets the remedy, as a clause. */
bool fsd_addresses_of_mount(const char *mountpoint, struct fsd_floating out[FSD_ADDRESSES_MAX],
			    size_t *count, char why[FSD_SHOWN_SIZE]);

/* Appends to `why` the remedy for an address that `machine`, such as "the leader", lacks. */
void fsd_addresses_advise(const char *mountpoint, const char *machine, char why[FSD_SHOWN_SIZE]);

#endif
