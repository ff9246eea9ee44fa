/* See staleness.h. */
#include "backup/staleness.h"

#include <fcntl.h>
#include <string.h>
#include "backup/tree/tar.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "scope.h"

#define ELECTION_MS 3000
#define LOOK_US 200000
#define TIME_SIZE 32

/* Formats a time in UTC, so that the texts sort as their times do. */
static const char *time_text(time_t at, char text[TIME_SIZE])
{
	strftime(text, TIME_SIZE, "%Y-%m-%dT%H:%M:%SZ", gmtime(&at));
	return text;
}

static json_t *catch_up(const char *data)
{
	return fsd_client_ask(data, json_pack("{s:s}", "command", "catch_up"));
}

/* Does the daemon's answer show that the node is current? */
static bool has_caught_up(const char *data, const json_t *answer)
{
	return fsd_flag_at(answer, "current") && fsd_is_in_touch(data);
}

bool fsd_is_current(const char *data)
{
	json_auto_t *answer = catch_up(data);

	return has_caught_up(data, answer);
}

struct fsd_staleness fsd_staleness_ask(const char *data)
{
	const uint64_t until_ms = rlog_clock_ms() + ELECTION_MS;

	for (;; usleep(LOOK_US)) {
		json_auto_t *answer = catch_up(data);
		const time_t age_s = (time_t)((fsd_number_at(answer, "age_ms") + 999) / 1000);

		if (has_caught_up(data, answer))
			return (struct fsd_staleness){0};
		if (!answer || rlog_clock_ms() >= until_ms)
			return (struct fsd_staleness){true, age_s ? time(NULL) - age_s : 0};
	}
}

void fsd_staleness_report(const struct fsd_staleness *s, const char *shown)
{
	char text[TIME_SIZE];

	if (s->is_stale)
		fsd_complain(
			"this node does not reach a majority of the voters, or lags: %s is only a "
			"rescue copy as of %s, and other nodes may have committed more; repeat the "
			"command on a node that is up to date",
			shown, s->current_at ? time_text(s->current_at, text) : "an unknown time");
}

void fsd_staleness_date(const struct fsd_staleness *s, time_t read_at, json_t *list)
{
	char text[TIME_SIZE];

	time_text(s->is_stale ? s->current_at : read_at, text);
	json_object_set_new(list, "taken", json_string(text));
	if (s->is_stale)
		json_object_set_new(list, FSD_TAR_STALE, json_true());
}

static bool refuse(const char *shown)
{
	fsd_complain("%s may be newer than this node's data, and is unchanged: run the command on "
		     "a node that is up to date, or give a new name",
		     shown);
	return false;
}

/* Is the existing backup with this `list` newer than one as of `index`? The time counts too, because the indexes of a
 * rebuilt cluster begin again. */
static bool is_better(json_t *list, const struct fsd_staleness *s, uint64_t index)
{
	const uint64_t its_index = fsd_number_at(list, "index");
	char taken[FSD_SHOWN_SIZE], own[TIME_SIZE];

	if (its_index == index)
		return !fsd_flag_at(list, FSD_TAR_STALE);
	return its_index > index ||
	       strcmp(fsd_client_text(list, "taken", taken), time_text(s->current_at, own)) > 0;
}

bool fsd_staleness_may_replace(const struct fsd_staleness *s, uint64_t index, const char *file)
{
	AUTO_CLOSE int fd = -1;
	struct fsd_tar *tar;
	bool may;

	if (!s->is_stale)
		return true;
	fd = open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	tar = fd < 0 ? NULL : fsd_tar_read(fd, NULL);
	may = tar && !fsd_tar_walk(tar, "comparing", NULL, NULL) &&
	      !is_better(fsd_tar_list(tar), s, index);
	fsd_tar_free(tar);
	return may || refuse(file);
}

/* Stops the walk at a file that was exported after the node was last current. An export records no index, and copies the
 * modification times, so only the change time tells when it ran. */
static int stop_at_newer(void *current_at, struct fsd_entry *e)
{
	return !S_ISDIR(e->st.st_mode) && e->st.st_ctime >= *(time_t *)current_at ? FSD_WALK_STOP
										  : 0;
}

bool fsd_staleness_may_export(const struct fsd_staleness *s, int dir_fd, const char *shown)
{
	time_t current_at = s->current_at;
	const struct fsd_walk walk = {stop_at_newer, .ctx = &current_at, .root = shown};

	return !s->is_stale || !fsd_walk(&walk, dir_fd) || refuse(shown);
}
