/* The listing of an archive, and the rules that work on it. An input has a name on each line. A restore gets a base with all the
 * log that it needs, or a refusal with a cause. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "backup/archive/expiry.h"
#include "backup/choice.h"
#include "fuzz.h"

#define NOW_MS 100000

/* Each part has the one mark that its name tells. */
static int read_part(void *ctx, const struct fsd_archived *file, const struct fsd_log_part **out)
{
	static struct fsd_mark mark;
	static const struct fsd_log_part part = {.marks = &mark, .mark_count = 1};

	mark = (struct fsd_mark){.index = file->last, .from_ms = file->at_ms, .to_ms = file->at_ms};
	*out = &part;
	return 0;
}

static bool chooses(const struct fsd_catalog *c, const struct fsd_lines *lines,
		    struct fsd_moment moment)
{
	struct fsd_choice choice = {.catalog = c, .lines = lines};
	const int rv = fsd_choose(&choice, &moment, &(struct fsd_part_reader){.read = read_part});

	if (rv) {
		MUST(rv == -ENOENT && choice.refusal[0]);
		return false;
	}
	MUST(choice.base->is_base && choice.base->cluster == choice.line->id);
	MUST(choice.base->last <= choice.index);
	MUST(fsd_catalog_reach(c, choice.line->id, choice.base->first) >= choice.index);
	return true;
}

static int check_expired(void *text, const char *name)
{
	MUST(strstr(text, name));
	return 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	char *text = fuzz_text(input, len), *names = fuzz_text(input, len), *rest = names;
	char description[FSD_LINE_TEXT_SIZE];
	struct fsd_catalog c = {0};
	struct fsd_lines lines = {0};
	bool accepted;

	while (rest)
		MUST(fsd_catalog_add(&c, strsep(&rest, "\n")) == 0);
	fsd_catalog_sort(&c);
	MUST(fsd_lines_find(&c, NOW_MS, &lines) == 0);
	accepted = chooses(&c, &lines, (struct fsd_moment){.kind = FSD_MOMENT_LAST});
	accepted |= chooses(&c, &lines, (struct fsd_moment){.kind = FSD_MOMENT_TIME, .ms = 2500});
	for (size_t i = 0; i < lines.count; i++) {
		const struct fsd_line *line = &lines.all[i];
		const struct fsd_moment moment = {.kind = FSD_MOMENT_INDEX,
						  .index = 15,
						  .has_line = true,
						  .line = line->id};

		MUST(*fsd_line_text(line, description));
		accepted |= chooses(&c, &lines, moment);
		MUST(fsd_expire(&c, line->id, line->end, check_expired, text) == 0);
	}
	free(lines.all);
	fsd_catalog_clear(&c);
	free(names);
	free(text);
	return accepted;
}

static void add_name(struct fuzz_bytes *listing, const char *name)
{
	fuzz_append(listing, name, strlen(name));
	fuzz_append(listing, "\n", 1);
}

void fuzz_seeds(void)
{
	static const struct fsd_archived files[] = {
		{.cluster = 1, .is_base = true, .first = 9, .last = 9, .at_ms = 1000},
		{.cluster = 1, .first = 10, .last = 20, .at_ms = 2000},
		{.cluster = 1, .is_base = true, .first = 20, .last = 22, .at_ms = 3000},
		{.cluster = 1, .first = 21, .last = 30, .at_ms = 4000},
		{.cluster = 2, .is_base = true, .first = 9, .last = 9, .at_ms = 7000},
		{.cluster = 2, .first = 10, .last = 20, .at_ms = 8000},
	};
	static const struct fsd_stamp stamps[] = {
		{.cluster = 1,
		 .kind = FSD_STAMP_IDLE,
		 .mark = {.index = 30, .from_ms = 4000, .to_ms = 5000},
		 .serial = 5000},
		{.cluster = 2,
		 .kind = FSD_STAMP_ORIGIN,
		 .mark.index = 9,
		 .parent = 1,
		 .fork = 30,
		 .serial = 5000},
		{.cluster = 1,
		 .kind = FSD_STAMP_STEP,
		 .mark.index = 20,
		 .next = 21,
		 .left_ms = 2600,
		 .reached_ms = 2400},
		{.cluster = 1, .kind = FSD_STAMP_RESET, .mark.index = 20, .next = 30},
		{.cluster = 1, .kind = FSD_STAMP_GAP},
		{.cluster = 1, .kind = FSD_STAMP_OLD_IDLE},
	};
	static struct fuzz_bytes listing;
	char name[FSD_ARCHIVED_NAME_SIZE];

	for (size_t i = 0; i < FUZZ_COUNT(files); i++)
		add_name(&listing, fsd_archived_name(&files[i], name));
	for (size_t i = 0; i < FUZZ_COUNT(stamps); i++) {
		add_name(&listing, fsd_stamp_name(&stamps[i], name));
		fuzz_seed(listing.data, listing.len);
	}
}
