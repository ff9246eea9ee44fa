/* Times, durations and sizes as people type them. An accepted value is printed in a form that gives
 * the same value again, and a refusal names its cause. */
#include <stdlib.h>
#include <time.h>
#include "backup/archive/archive.h"
#include "backup/point_in_time.h"
#include "base/parse.h"
#include "fuzz.h"

#define YEAR_10000_MS 253402300800000

static bool is_time(const char *text)
{
	char printed[FSD_TIME_SIZE];
	const char *why = NULL;
	int64_t ms, again;

	if (fsd_timestamp_parse(text, &ms, &why)) {
		MUST(why);
		return false;
	}
	if (ms >= 0 && ms < YEAR_10000_MS)
		MUST(!fsd_timestamp_parse(fsd_time_text(ms, printed), &again, &why) && again == ms);
	return true;
}

static bool is_duration(const char *text, uint64_t bare_unit_ms)
{
	char printed[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t ms, again;

	if (fsd_duration_parse(text, bare_unit_ms, &ms, &why)) {
		MUST(why);
		return false;
	}
	MUST(!fsd_duration_parse(fsd_duration_text(ms, printed), 1, &again, &why) && again == ms);
	return true;
}

static bool is_rate(const char *text)
{
	char printed[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t bytes, again;

	if (fsd_rate_parse(text, &bytes, &why)) {
		MUST(why);
		return false;
	}
	MUST(!fsd_size_parse(fsd_size_text(bytes, printed), &again, &why) && again == bytes);
	return true;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	char *text = fuzz_text(input, len);
	struct fsd_moment moment;
	unsigned accepted;

	/* A zone whose clock changes. */
	MUST(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1) == 0);
	tzset();
	accepted = is_time(text) + is_rate(text);
	accepted += is_duration(text, 1) + is_duration(text, FSD_DAY_MS);
	accepted += fsd_moment_parse("--to", text, &moment);
	free(text);
	return accepted;
}

void fuzz_seeds(void)
{
	static const char *const texts[] = {
		"2026-12-23 21:04:05.678",
		"2026-10-25T02:30:00+02:00",
		"20261223T210405.678Z",
		"@1798059845.678",
		"Wed Dec 23 21:04:05 CET 2026",
		"Wed, 23 Dec 2026 21:04:05 +0000",
		"Wed 2026-12-23 21:04:05 UTC",
		"yesterday at 02:30 CET",
		"an hour ago",
		"4096",
		"1.5 GiB",
		"64M/s",
		"0.5",
		"1h30m",
		"2 hours",
		"500ms",
	};

	fuzz_seed_texts(texts, FUZZ_COUNT(texts));
}
