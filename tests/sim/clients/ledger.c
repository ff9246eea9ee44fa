/* Regular files that several programs write at once, and keep open.
 *
 * Each record of a ledger has a place of its own. A record is acknowledged by the next fsync or close of its writer. In the end every node
 * must have all acknowledged records, and none whose write was refused. Programs also create empty files, which must be on all
 * nodes once their close has succeeded.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define LEDGER "ledger"
#define RECORD_BYTES 128 /* a record lies in one page of the kernel's cache */
#define RECORDS_MAX 2000
#define BATCH_MAX 4
#define FLAGS_MAX 24

static enum outcome records[RECORDS_MAX], flags[FLAGS_MAX];
static unsigned record_count, flag_count;

struct batch {
	unsigned count, records[BATCH_MAX];
};

static int write_record(int fd, struct batch *batch)
{
	const unsigned record = record_count;
	struct bytes content;
	int rv;

	if (record == RECORDS_MAX)
		return -EFBIG;
	records[record_count++] = OUTCOME_UNKNOWN;
	content = bytes_pattern(record, RECORD_BYTES);
	rv = write_all(fd, content, (uint64_t)record * RECORD_BYTES);
	free(content.data);
	if (!rv)
		batch->records[batch->count++] = record;
	else if (outcome_of_errno(rv) == OUTCOME_REFUSED)
		records[record] = OUTCOME_REFUSED;
	return rv;
}

/* `rv`: the result of fsync or close. */
static void settle(struct batch *batch, int rv)
{
	for (unsigned i = 0; !rv && i < batch->count; i++) {
		records[batch->records[i]] = OUTCOME_ACKNOWLEDGED;
		sim_count("records of a shared file acknowledged");
	}
	batch->count = 0;
}

static void clerk_main(void *arg)
{
	static const uint64_t paces_ns[] = {1, 20 * SIM_MS, 400 * SIM_MS, 6 * SIM_S};
	const uint64_t pace_ns = ONE_OF(paces_ns);
	const int fd = sys_open(LEDGER, O_CREAT | (sim_one_in(2) ? O_RDWR : O_WRONLY), 0644);
	struct batch batch = {0};

	if (fd < 0)
		return;
	for (uint64_t n = sim_between(1, 12); n && !workloads_are_ending(); n--) {
		if (write_record(fd, &batch) && sim_one_in(2))
			break;
		process_sleep(sim_below(pace_ns));
		if (batch.count == BATCH_MAX || sim_one_in(3))
			settle(&batch, sim_one_in(4) ? sys_close(sys_dup(fd)) : sys_fsync(fd));
	}
	settle(&batch, sys_close(fd));
}

static void flag_path(unsigned flag, char path[PATH_BYTES])
{
	snprintf(path, PATH_BYTES, "flag%u", flag);
}

/* As touch. */
static void toucher_main(void *arg)
{
	const unsigned flag = flag_count;
	char path[PATH_BYTES];
	int fd;

	if (flag == FLAGS_MAX)
		return;
	flag_path(flag_count++, path);
	fd = sys_open(path, O_CREAT | O_WRONLY | (sim_one_in(2) ? O_EXCL : 0), 0644);
	if (fd < 0)
		return;
	process_sleep(sim_below(sim_one_in(2) ? SIM_MS : SIM_S));
	if (sim_one_in(3) && !sys_fsync(fd))
		flags[flag] = OUTCOME_ACKNOWLEDGED;
	if (!sys_close(fd))
		flags[flag] = OUTCOME_ACKNOWLEDGED;
}

static const char *check_record(struct bytes ledger, unsigned record)
{
	static const uint8_t zeros[RECORD_BYTES];
	const size_t off = (size_t)record * RECORD_BYTES;
	const uint8_t *found = off + RECORD_BYTES <= ledger.len ? ledger.data + off : zeros;
	struct bytes wanted = bytes_pattern(record, RECORD_BYTES);
	const bool is_there = !memcmp(found, wanted.data, RECORD_BYTES);

	free(wanted.data);
	if (!is_there && memcmp(found, zeros, RECORD_BYTES))
		return missing("record %u of " LEDGER " is torn", record);
	if (records[record] == (is_there ? OUTCOME_REFUSED : OUTCOME_ACKNOWLEDGED))
		return missing("record %u of " LEDGER " is %s", record,
			       is_there ? "there, but was refused" : "lost");
	return NULL;
}

static const char *is_current(void *arg)
{
	const char *lack = NULL;
	struct bytes ledger = {0};
	char path[PATH_BYTES];
	const int rv = read_file(LEDGER, &ledger);

	if (rv && rv != -ENOENT)
		return missing(LEDGER " cannot be read: %s", strerror(-rv));
	for (unsigned i = 0; !lack && i < record_count; i++)
		lack = check_record(ledger, i);
	free(ledger.data);
	for (unsigned i = 0; !lack && i < flag_count; i++) {
		flag_path(i, path);
		if (flags[i] == OUTCOME_ACKNOWLEDGED && sys_stat(path, &(struct stat){0}))
			lack = missing("the empty file %s is lost", path);
	}
	return lack;
}

static void ledger_finish(void)
{
	eventually_on_each_node(is_current, NULL);
}

static void ledger_begin(void)
{
	for (uint64_t n = sim_between(1, 3); n; n--)
		role_start(&(struct program){.name = "clerk", .run = clerk_main}, 300 * SIM_MS, 80);
	role_start(&(struct program){.name = "toucher", .run = toucher_main}, 300 * SIM_MS, 90);
}

const struct workload ledger_workload = {"ledger", 30, true, ledger_begin, ledger_finish};
