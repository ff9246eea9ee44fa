/* See demand.h. */
#include "backup/demand.h"

#include <inttypes.h>
#include <sys/param.h>
#include <sys/statvfs.h>
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "peer_disks.h"

#define PAGE_BYTES 4096U /* a larger file takes a second inode, for its checksums */
#define DRAFT_INODES 3U	 /* such a file, in a private directory */

static void note_peak(struct fsd_demand *demand, uint64_t more_bytes, uint64_t file_bytes)
{
	if (demand->grown_bytes + (int64_t)more_bytes <= demand->peak_bytes)
		return;
	demand->peak_bytes = demand->grown_bytes + (int64_t)more_bytes;
	demand->peak_file_bytes = file_bytes;
}

void fsd_demand_add(struct fsd_demand *demand, uint64_t bytes, bool replaces)
{
	note_peak(demand, wrep_new_file_bytes(bytes), bytes);
	demand->grown_bytes += (int64_t)(replaces ? bytes : roundup(bytes, PAGE_BYTES));
	demand->inodes += replaces ? 0 : 1 + (bytes > PAGE_BYTES);
	demand->replaces |= replaces;
}

void fsd_demand_add_overwrite(struct fsd_demand *demand, uint64_t bytes, uint64_t previous_bytes,
			      uint64_t changed_bytes)
{
	const uint64_t growth = bytes - MIN(bytes, previous_bytes);
	const uint64_t everywhere = growth + MAX(growth, changed_bytes);

	note_peak(demand, everywhere, 0);
	demand->local_peak_bytes =
		MAX(demand->local_peak_bytes, demand->grown_bytes + (int64_t)(everywhere + bytes));
	demand->grown_bytes += (int64_t)bytes;
}

static bool daemon_refuses(const struct fsd_demand *demand, const char *data)
{
	json_auto_t *answer =
		fsd_client_ask(data,
			       json_pack("{s:s, s:o, s:o}", "command", "admits_room", "bytes",
					 fsd_number_json((uint64_t)demand->peak_bytes),
					 "file_bytes", fsd_number_json(demand->peak_file_bytes)));

	return fsd_number_at(answer, "refusal");
}

bool fsd_demand_fits(const struct fsd_demand *demand, int mount_fd, const char *data)
{
	const uint64_t inodes = demand->inodes + (demand->replaces ? DRAFT_INODES : 0);
	const uint64_t bytes = (uint64_t)MAX(demand->peak_bytes, demand->local_peak_bytes);
	uint64_t free_bytes;
	struct statvfs fs;

	if (fstatvfs(mount_fd, &fs) || !fs.f_blocks)
		return true;
	free_bytes = (uint64_t)fs.f_bfree * fs.f_frsize;
	if (fs.f_files && inodes > fs.f_favail)
		fsd_complain("the files need %" PRIu64 " inodes more, and the mount has %" PRIu64
			     " free: remove files from the disk of %s",
			     inodes, (uint64_t)fs.f_favail, data);
	else if (bytes && (daemon_refuses(demand, data) || bytes > free_bytes))
		fsd_complain("the files need %" PRIu64 " MiB more while they are written, plus a "
			     "reserve, and the mount has %" PRIu64 " MiB free: make room on the "
			     "disk of %s, or of the node that the daemon log names",
			     (bytes >> 20) + 1, free_bytes >> 20, data);
	else
		return true;
	return false;
}
