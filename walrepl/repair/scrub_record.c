/* See scrub_record.h. All numbers are little-endian, and the checksum is XXH3 of the bytes before it:
 *
 *	0: u64 wall_ms | 8: u64 age_ms | 16: u64 id | 24: u64 offset | 32: u64 flags | 40: u64 checksum
 */
#include "repair/scrub_record.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <xxhash.h>
#include "bytes.h"
#include "scope.h"
#include "whole.h"

#define NAME "scrub"

enum {
	AT_WALL = 0,
	AT_AGE = 8,
	AT_ID = 16,
	AT_OFFSET = 24,
	AT_FLAGS = 32,
	AT_SUM = 40,
	BYTES = 48
};
enum { IS_COMPLETE = 1, MET_DAMAGE = 2 };

bool wrep_scrub_record_read(int state_fd, struct wrep_scrub_record *out)
{
	AUTO_CLOSE const int fd = openat(state_fd, NAME, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	uint8_t bytes[BYTES];

	if (fd < 0 || rlog_read_exact(fd, bytes, BYTES, 0) ||
	    rlog_get64(bytes + AT_SUM) != XXH3_64bits(bytes, AT_SUM))
		return false;
	*out = (struct wrep_scrub_record){
		.wall_ms = rlog_get64(bytes + AT_WALL),
		.age_ms = rlog_get64(bytes + AT_AGE),
		.id = rlog_get64(bytes + AT_ID),
		.offset = rlog_get64(bytes + AT_OFFSET),
		.is_complete = rlog_get64(bytes + AT_FLAGS) & IS_COMPLETE,
		.met_damage = rlog_get64(bytes + AT_FLAGS) & MET_DAMAGE,
	};
	return true;
}

int wrep_scrub_record_write(int state_fd, const struct wrep_scrub_record *record)
{
	AUTO_CLOSE const int fd =
		openat(state_fd, NAME, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	uint8_t bytes[BYTES];

	if (fd < 0)
		return -errno;
	rlog_put64(bytes + AT_WALL, record->wall_ms);
	rlog_put64(bytes + AT_AGE, record->age_ms);
	rlog_put64(bytes + AT_ID, record->id);
	rlog_put64(bytes + AT_OFFSET, record->offset);
	rlog_put64(bytes + AT_FLAGS,
		   (record->is_complete ? IS_COMPLETE : 0) | (record->met_damage ? MET_DAMAGE : 0));
	rlog_put64(bytes + AT_SUM, XXH3_64bits(bytes, AT_SUM));
	return rlog_write_all(fd, bytes, BYTES, 0);
}

uint64_t wrep_scrub_age_ms(const struct wrep_scrub_record *record, uint64_t wall_ms,
			   uint64_t running_ms)
{
	const uint64_t by_wall_ms = wall_ms > record->wall_ms ? wall_ms - record->wall_ms : 0;

	return record->age_ms + MAX(by_wall_ms, running_ms);
}
