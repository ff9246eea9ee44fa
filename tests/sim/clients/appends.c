/* Programs on all nodes append to one file with O_APPEND.
 *
 * A record is acknowledged by the next fsync or close of its writer. The file must consist of whole records, each at most once.
 * It must not have a refused one, and a record follows all that were acknowledged before it began. A reader finds the
 * acknowledged records where freshness.h promises that, and in the end on every node.
 *
 * A fault takes a writer's records only from their end: a record is never there without those that its descriptor had accepted
 * before it, whether or not they were acknowledged.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define JOURNAL "appended"
#define RECORD_BYTES 64 /* divides the page size */
#define RECORDS_MAX 2000
#define BATCH_MAX 4

static struct record {
	enum outcome outcome;
	uint64_t began_at;
	unsigned previous; /* 1 + the last record that its descriptor had accepted, or 0 */
	struct change change;
} records[RECORDS_MAX];
static unsigned record_count;

struct batch {
	unsigned count, records[BATCH_MAX];
	unsigned last; /* 1 + the last accepted record, also of an earlier batch, or 0 */
};

static int append_record(int fd, struct batch *batch)
{
	const unsigned record = record_count;
	struct bytes content;
	int rv;

	if (record == RECORDS_MAX)
		return -EFBIG;
	records[record_count++] = (struct record){.outcome = OUTCOME_UNKNOWN,
						  .began_at = history_now(),
						  .previous = batch->last};
	change_begin(&records[record].change);
	content = bytes_pattern(record, RECORD_BYTES);
	sim_trace("appends record %u", record);
	rv = write_all(fd, content, 0);
	free(content.data);
	if (!rv) {
		batch->records[batch->count++] = record;
		batch->last = record + 1;
		return 0;
	}
	expect_no_error(JOURNAL, strerror(-rv));
	records[record].outcome = outcome_of_errno(rv);
	return rv;
}

/* `rv`: the result of fsync or close. */
static int settle(struct batch *batch, int rv)
{
	if (rv)
		expect_no_error(JOURNAL, strerror(-rv));
	for (unsigned i = 0; !rv && i < batch->count; i++) {
		records[batch->records[i]].outcome = OUTCOME_ACKNOWLEDGED;
		change_acknowledge(&records[batch->records[i]].change);
		sim_count("appends acknowledged");
	}
	batch->count = 0;
	return rv;
}

static int open_journal(void)
{
	return sys_open(JOURNAL, O_CREAT | O_APPEND | (sim_one_in(3) ? O_RDWR : O_WRONLY), 0644);
}

static void appender_main(void *arg)
{
	static const uint64_t paces_ns[] = {1, 5 * SIM_MS, 50 * SIM_MS, 600 * SIM_MS};
	const uint64_t pace_ns = ONE_OF(paces_ns);
	const int fd = sim_node_delegates(process_node()) ? open_journal() : -1;
	struct batch batch = {0};

	if (fd < 0)
		return;
	for (uint64_t n = sim_between(1, 12); n && !workloads_are_ending(); n--) {
		if (append_record(fd, &batch) && sim_one_in(2))
			break;
		process_sleep(sim_below(pace_ns));
		if (batch.count == BATCH_MAX || sim_one_in(3))
			settle(&batch, sys_fsync(fd));
	}
	settle(&batch, sys_close(fd));
}

static unsigned record_at(struct bytes journal, size_t off)
{
	uint64_t first = 0;
	struct bytes wanted;

	if (off + RECORD_BYTES <= journal.len)
		memcpy(&first, journal.data + off, sizeof(first));
	wanted = bytes_pattern(~first, RECORD_BYTES);
	if (~first >= record_count || memcmp(journal.data + off, wanted.data, RECORD_BYTES))
		sim_finding(JOURNAL " has no whole record at byte %zu of %zu on node %u", off,
			    journal.len, process_node()->index);
	free(wanted.data);
	return (unsigned)~first;
}

/* Sets `is_there` for each record of the file. */
static void parse(struct bytes journal, bool is_there[RECORDS_MAX])
{
	uint64_t latest_begin = 0;

	for (size_t off = 0; off < journal.len; off += RECORD_BYTES) {
		const unsigned record = record_at(journal, off);
		const struct record *r = &records[record];

		if (is_there[record] || r->outcome == OUTCOME_REFUSED)
			sim_finding("record %u of " JOURNAL " is there %s", record,
				    is_there[record] ? "twice" : "but was refused");
		if (r->outcome == OUTCOME_ACKNOWLEDGED && r->change.acknowledged_at < latest_begin)
			sim_finding("record %u of " JOURNAL " follows a later one", record);
		if (r->previous && !is_there[r->previous - 1])
			sim_finding("record %u of " JOURNAL " lacks its writer's earlier record %u",
				    record, r->previous - 1);
		is_there[record] = true;
		if (r->began_at > latest_begin)
			latest_begin = r->began_at;
	}
}

/* `is_final`: no record is being written, and the node has had time to catch up. */
static const char *look(bool is_final)
{
	static bool is_there[RECORDS_MAX];
	const uint64_t began_at = history_now();
	struct bytes journal = {0};
	const int rv = read_file(JOURNAL, &journal);

	if (rv && rv != -ENOENT)
		return missing(JOURNAL " cannot be read: %s", strerror(-rv));
	memset(is_there, 0, sizeof(is_there));
	parse(journal, is_there);
	free(journal.data);
	for (unsigned i = 0; i < record_count; i++) {
		if (is_there[i] || records[i].outcome != OUTCOME_ACKNOWLEDGED)
			continue;
		if (change_is_due(&records[i].change, began_at))
			change_missed(JOURNAL " lacks record %u on node %u, after node %u has "
					      "acknowledged it",
				      i, process_node()->index, records[i].change.node);
		if (is_final)
			return missing("record %u of " JOURNAL " is lost", i);
	}
	return NULL;
}

static void tail_main(void *arg)
{
	look(false);
}

static const char *is_current(void *arg)
{
	return look(true);
}

static const char *takes_a_record(void *arg)
{
	struct batch batch = {0};
	int fd, rv;

	if (record_count == RECORDS_MAX || !sim_node_delegates(process_node()))
		return NULL;
	fd = open_journal();
	rv = fd < 0 ? fd : append_record(fd, &batch);
	if (fd >= 0 && settle(&batch, sys_close(fd)) && !rv)
		rv = -EIO;
	return rv ? missing(JOURNAL " takes no record: %s", strerror(-rv)) : NULL;
}

static void appends_finish(void)
{
	eventually_on_each_writer(takes_a_record, NULL);
	eventually_on_each_node(is_current, NULL);
}

static void appends_begin(void)
{
	for (uint64_t n = sim_between(2, 3); n; n--)
		role_start(&(struct program){.name = "appender", .run = appender_main},
			   300 * SIM_MS, 0);
	role_start(&(struct program){.name = "tail", .run = tail_main}, 200 * SIM_MS, 0);
}

const struct workload appends_workload = {"appends", 25, true, appends_begin, appends_finish};
