/* The checker of tests/posix rejects wrong histories, and accepts each difference only if it is allowed.
 *
 * Each call lasts from the end of the one before, unless beside() makes it overlap that one.
 */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include <cmocka.h>

#include "posix/checker.h"
#include "posix/differences.h"

#define ON(n, ...) add((struct posix_call){.node = (n), .actor = (n), .verb = __VA_ARGS__})
#define TEXT(text) .content = {sizeof(text) - 1, text}
#define DATABASE(tag) .content = {POSIX_DATABASE_BYTES, {tag}}

static struct posix_history history;
static unsigned shown_differences;

static int reset(void **state)
{
	memset(&history, 0, sizeof(history));
	return 0;
}

static unsigned add(struct posix_call call)
{
	call.began = 10 * history.count + 1;
	call.ended = call.began + 5;
	history.calls[history.count] = call;
	return history.count++;
}

static void beside(unsigned call)
{
	history.calls[call].began = history.calls[call - 1].began;
}

static void forget_last(void)
{
	history.count--;
}

static unsigned opened(unsigned node, const char *path, int flags)
{
	const unsigned call = ON(node, CALL_OPEN, .flags = flags, .mode = 0600);

	snprintf(history.calls[call].path, POSIX_PATH_BYTES, "%s", path);
	return call;
}

static void make(const char *path, enum posix_verb verb, char tag)
{
	const unsigned file = opened(0, path, O_WRONLY | O_CREAT | O_EXCL);

	ON(0, verb, .file = file, .tag = tag);
	ON(0, CALL_CLOSE, .file = file);
}

static bool is_explained(unsigned differences)
{
	struct posix_result result;

	history.differences = differences;
	result = posix_check(&history, POSIX_STATES_MAX);
	assert_int_not_equal(result.verdict, VERDICT_GAVE_UP);
	return result.verdict == VERDICT_EXPLAINED;
}

#define assert_local() assert_true(is_explained(0))
/* All calls but the last are fine, and no difference excuses that one. It is then forgotten. */
#define assert_last_is_wrong()                               \
	do {                                                 \
		assert_false(is_explained(DIFFERENCES_ALL)); \
		forget_last();                               \
		assert_true(is_explained(DIFFERENCES_ALL));  \
	} while (0)
#define assert_needs(name)                                                       \
	do {                                                                     \
		assert_true(is_explained(DIFFERENCES_ALL));                      \
		assert_false(is_explained(DIFFERENCES_ALL & ~DIFFERENCE(name))); \
		shown_differences |= DIFFERENCE(name);                           \
	} while (0)
/* The same two without faults, for errors that a fault would explain. */
#define assert_calmly_wrong()                                           \
	do {                                                            \
		assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS)); \
		forget_last();                                          \
		assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));  \
	} while (0)
#define assert_calmly_needs(name)                                                           \
	do {                                                                                \
		assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));                      \
		assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS & ~DIFFERENCE(name))); \
	} while (0)

static void racing_changes_of_one_name_have_one_winner(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(1, CALL_RENAME, .path = "a", .target = "b");
	beside(ON(2, CALL_RENAME, .path = "a", .target = "d"));
	assert_last_is_wrong();
	beside(ON(2, CALL_UNLINK, .path = "a"));
	assert_last_is_wrong();
	beside(ON(2, CALL_UNLINK, .path = "a", .error = ENOENT));
	opened(1, "d", O_WRONLY | O_CREAT | O_EXCL);
	beside(opened(2, "d", O_WRONLY | O_CREAT | O_EXCL));
	assert_last_is_wrong();
	assert_local();
}

static void only_overlapping_calls_may_change_places(void **state)
{
	ON(0, CALL_MKDIR, .path = "a");
	beside(ON(1, CALL_STAT, .path = "a", .error = ENOENT));
	assert_local();
	ON(1, CALL_STAT, .path = "a", .error = ENOENT);
	assert_last_is_wrong();
	ON(1, CALL_LIST, .names = POSIX_NAME_BIT('a') | POSIX_STRANGE_NAME);
	assert_last_is_wrong();
	ON(0, CALL_CHMOD, .path = "a", .mode = 0700);
	ON(1, CALL_STAT, .path = "a", .mode = S_IFDIR);
	assert_last_is_wrong();
}

static void directories_stay_a_tree(void **state)
{
	ON(0, CALL_MKDIR, .path = "a");
	ON(0, CALL_MKDIR, .path = "b");
	ON(1, CALL_SYMLINK, .path = "a/d");
	beside(ON(2, CALL_RMDIR, .path = "a"));
	assert_last_is_wrong();
	ON(1, CALL_RENAME, .path = "a", .target = "b/a");
	beside(ON(2, CALL_RENAME, .path = "b", .target = "a/b"));
	assert_last_is_wrong();
}

/* No single moment has both "a" and, in that directory, "d". */
static void walk_and_change_are_two_steps(void **state)
{
	unsigned slow;

	ON(0, CALL_MKDIR, .path = "a");
	slow = ON(1, CALL_RMDIR, .path = "a/d");
	ON(2, CALL_RENAME, .path = "a", .target = "b");
	ON(2, CALL_MKDIR, .path = "b/d");
	assert_false(is_explained(DIFFERENCES_ALL));
	history.calls[slow].ended = 1000;
	assert_local();
}

static void other_node_may_keep_a_directory_until_its_removal_returns(void **state)
{
	unsigned removal;

	ON(0, CALL_MKDIR, .path = "a");
	removal = ON(0, CALL_RMDIR, .path = "a");
	ON(1, CALL_STAT, .path = "a", .error = ENOENT);
	ON(2, CALL_MKDIR, .path = "a", .error = EEXIST);
	assert_false(is_explained(DIFFERENCES_ALL));
	history.calls[removal].ended = 1000;
	assert_needs(CHANGE_UNDER_WAY);
	ON(2, CALL_RMDIR, .path = "a");
	assert_last_is_wrong();
}

static void rename_under_way_excuses_no_change_by_the_previous_path(void **state)
{
	unsigned slow;

	ON(0, CALL_MKDIR, .path = "a");
	make("a/c", CALL_WRITE, 'x');
	slow = ON(0, CALL_RENAME, .path = "a", .target = "b");
	history.calls[slow].ended = 1000;
	ON(1, CALL_STAT, .path = "a", .error = ENOENT);
	ON(2, CALL_CAT, .path = "a/c", TEXT("x"));
	assert_needs(CHANGE_UNDER_WAY);
	ON(2, CALL_UNLINK, .path = "a/c");
	assert_last_is_wrong();
}

static void truncation_may_show_on_its_own_node_first_until_it_returns(void **state)
{
	unsigned slow;

	make("a", CALL_WRITE, 'x');
	slow = ON(0, CALL_TRUNCATE, .path = "a");
	ON(0, CALL_CAT, .path = "a", TEXT(""));
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_false(is_explained(DIFFERENCES_ALL));
	history.calls[slow].ended = history.calls[history.count - 1].ended;
	assert_needs(CHANGE_UNDER_WAY);
	ON(2, CALL_CAT, .path = "a", TEXT("x"));
	assert_last_is_wrong();
}

static void synchronous_write_may_show_on_its_own_node_first_until_it_returns(void **state)
{
	unsigned file, slow;

	make("a", CALL_WRITE, 'x');
	file = opened(0, "a", O_RDWR | O_DSYNC);
	slow = ON(0, CALL_WRITE, .file = file, .tag = 'y');
	ON(0, CALL_CAT, .path = "a", TEXT("y"));
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	history.calls[slow].ended = history.calls[history.count - 1].ended;
	ON(0, CALL_CLOSE, .file = file);
	assert_needs(CHANGE_UNDER_WAY);
	history.calls[slow].ended = history.calls[slow].began + 1;
	assert_false(is_explained(DIFFERENCES_ALL));
}

static void call_that_commits_is_not_lost_with_an_earlier_write(void **state)
{
	for (int truncates = 0; truncates < 2; truncates++) {
		unsigned plain, synced;

		reset(NULL);
		make("a", CALL_WRITE, 'x');
		plain = opened(0, "a", O_RDWR);
		synced = opened(0, "a", O_RDWR | O_DSYNC);
		ON(0, CALL_WRITE, .file = plain, .tag = 'y');
		if (truncates)
			ON(0, CALL_TRUNCATE, .path = "a");
		else
			ON(0, CALL_WRITE, .file = synced, .tag = 'z');
		ON(0, CALL_CLOSE, .file = plain, .error = ENOTCONN);
		ON(0, CALL_CLOSE, .file = synced, .error = ENOTCONN);
		ON(1, CALL_CAT, .path = "a", TEXT("x"));
		assert_last_is_wrong();
	}
}

static void open_of_a_database_may_fail_beside_two_removals_but_not_one(void **state)
{
	unsigned slow;

	make("a", CALL_COPY, 'x');
	slow = ON(1, CALL_TRUNCATE, .path = "a", .error = ESTALE);
	history.calls[slow].ended = 1000;
	ON(0, CALL_UNLINK, .path = "a");
	make("a", CALL_WRITE, 'y');
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	ON(0, CALL_UNLINK, .path = "a");
	assert_true(is_explained(DIFFERENCE(OVERTAKEN_OPEN)));
	history.calls[slow + 1].node = 1;
	assert_true(is_explained(DIFFERENCE(OVERTAKEN_OPEN)));
	shown_differences |= DIFFERENCE(OVERTAKEN_OPEN);
}

static void link_of_a_database_may_fail_beside_one_removal(void **state)
{
	static const enum posix_verb verbs[] = {CALL_WRITE, CALL_COPY};

	for (unsigned i = 0; i < 2; i++) {
		reset(NULL);
		make("a", verbs[i], 'x');
		ON(1, CALL_UNLINK, .path = "a");
		beside(ON(0, CALL_LINK, .path = "a", .target = "b", .error = ESTALE));
		assert_int_equal(is_explained(DIFFERENCES_WITHOUT_FAULTS), verbs[i] == CALL_COPY);
	}
}

static void lock_may_outlast_only_a_close_that_a_store_has_failed(void **state)
{
	for (int has_store = 0; has_store < 2; has_store++) {
		unsigned file, late;

		reset(NULL);
		make("a", CALL_COPY, 'x');
		file = opened(0, "a", O_RDWR);
		ON(0, CALL_FLOCK, .file = file, .flags = LOCK_SH);
		ON(0, has_store ? CALL_STORE : CALL_WRITE, .file = file, .tag = 'y');
		ON(0, CALL_CLOSE, .file = file, .error = EIO);
		assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));
		file = opened(1, "a", O_RDONLY);
		ON(1, CALL_FLOCK, .file = file, .flags = LOCK_EX | LOCK_NB, .error = EWOULDBLOCK);
		assert_int_equal(is_explained(DIFFERENCES_WITHOUT_FAULTS), has_store);
		forget_last();
		ON(1, CALL_FLOCK, .file = file, .flags = LOCK_SH | LOCK_NB, .error = EWOULDBLOCK);
		assert_calmly_wrong();
		late = ON(1, CALL_FLOCK, .file = file, .flags = LOCK_EX | LOCK_NB,
			  .error = EWOULDBLOCK);
		history.calls[late].ended = history.calls[late].began = 3000000000;
		assert_calmly_wrong();
	}
}

static void replaced_name_is_never_missing(void **state)
{
	make("a", CALL_WRITE, 'x');
	make("b", CALL_WRITE, 'y');
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	beside(ON(1, CALL_CAT, .path = "b", .error = ENOENT));
	assert_last_is_wrong();
}

static void other_node_may_lag_until_the_close_and_its_next_open(void **state)
{
	unsigned reader, writer;

	make("a", CALL_WRITE, 'x');
	reader = opened(1, "a", O_RDONLY);
	writer = opened(0, "a", O_WRONLY | O_APPEND);
	ON(0, CALL_WRITE, .file = writer, .tag = 'y');
	ON(0, CALL_CAT, .path = "a", TEXT("x"));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	forget_last();
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	ON(0, CALL_CLOSE, .file = writer);
	ON(1, CALL_READ, .file = reader, TEXT("x"));
	assert_needs(CLOSE_TO_OPEN);
	ON(1, CALL_READ, .file = reader, TEXT("xz"));
	assert_last_is_wrong();
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_last_is_wrong();
}

static void read_may_end_early_beside_a_write_of_its_node(void **state)
{
	unsigned file;

	make("a", CALL_WRITE, 'x');
	file = opened(1, "a", O_RDWR);
	ON(0, CALL_TRUNCATE, .path = "a", .number = 3);
	ON(1, CALL_WRITE, .file = file, .tag = 'y', .number = 1);
	ON(1, CALL_CAT, .path = "a", TEXT("xy"));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	beside(history.count - 1);
	ON(1, CALL_CLOSE, .file = file);
	assert_needs(WAITING_WRITE);
}

static void read_may_end_early_beside_a_truncation_of_its_node(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_TRUNCATE, .path = "a", .number = 2);
	ON(1, CALL_TRUNCATE, .path = "a", .number = 3);
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	beside(history.count - 1);
	assert_needs(WAITING_WRITE);
}

static void read_may_show_a_write_of_its_node_that_takes_effect_later(void **state)
{
	unsigned slow;

	make("a", CALL_WRITE, 'x');
	ON(0, CALL_TRUNCATE, .path = "a", .number = 2);
	slow = ON(1, CALL_WRITE, .file = opened(1, "a", O_RDWR | O_DSYNC), .tag = 'y', .number = 1);
	ON(1, CALL_CAT, .path = "a", TEXT("xy"));
	history.calls[slow].ended = history.calls[ON(0, CALL_TRUNCATE, .path = "a")].ended;
	ON(0, CALL_CAT, .path = "a", TEXT("\0y"));
	assert_calmly_needs(WAITING_WRITE);
	history.calls[slow + 1].node = 2;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void removed_file_is_shared_within_a_node_only(void **state)
{
	unsigned one, two;

	make("a", CALL_WRITE, 'x');
	one = opened(0, "a", O_RDWR | O_APPEND | O_DSYNC);
	two = opened(1, "a", O_RDWR | O_APPEND | O_DSYNC);
	ON(0, CALL_UNLINK, .path = "a");
	ON(0, CALL_WRITE, .file = one, .tag = 'y');
	ON(0, CALL_READ, .file = one, TEXT("x"));
	assert_calmly_wrong();
	ON(1, CALL_WRITE, .file = two, .tag = 'z');
	ON(1, CALL_READ, .file = two, TEXT("xz"));
	assert_needs(REMOVED_FILE);
}

static void mode_may_wait_for_the_first_content_but_not_for_later_writes(void **state)
{
	const unsigned file = opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);

	ON(0, CALL_WRITE, .file = file, .tag = 'x');
	ON(0, CALL_CHMOD, .path = "a", .mode = 0640);
	ON(1, CALL_STAT, .path = "a", .mode = S_IFREG | 0600);
	assert_needs(KEPT_MODE);
	ON(0, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, TEXT("x"));
	assert_calmly_wrong();
	ON(0, CALL_FSYNC, .file = file);
	ON(1, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, TEXT("x"));
	assert_last_is_wrong();
	ON(0, CALL_WRITE, .file = file, .tag = 'y');
	ON(0, CALL_CHMOD, .path = "a", .mode = 0644);
	ON(1, CALL_STAT, .path = "a", .mode = S_IFREG | 0640, TEXT("x"));
	assert_last_is_wrong();
}

static void appends_do_not_overwrite_each_other(void **state)
{
	const unsigned one = opened(0, "a", O_WRONLY | O_CREAT | O_APPEND | O_DSYNC);
	const unsigned two = opened(1, "a", O_WRONLY | O_CREAT | O_APPEND | O_DSYNC);

	ON(0, CALL_WRITE, .file = one, .tag = 'x');
	beside(ON(1, CALL_WRITE, .file = two, .tag = 'y'));
	ON(2, CALL_CAT, .path = "a", TEXT("y"));
	assert_last_is_wrong();
	ON(2, CALL_CAT, .path = "a", TEXT("yx"));
	assert_local();
}

static void new_file_may_be_missing_until_its_first_write(void **state)
{
	const unsigned file = opened(0, "a", O_RDWR | O_CREAT);

	ON(1, CALL_STAT, .path = "a", .error = ENOENT);
	assert_needs(LATE_CREATION);
	ON(0, CALL_WRITE, .file = file, .tag = 'x');
	ON(1, CALL_STAT, .path = "a", .error = ENOENT);
	assert_last_is_wrong();
}

static void lock_excludes_and_hands_over_what_was_mapped(void **state)
{
	unsigned one, two;

	make("a", CALL_WRITE, 'x');
	one = opened(0, "a", O_RDWR);
	two = opened(1, "a", O_RDWR);
	ON(0, CALL_FLOCK, .file = one, .flags = LOCK_EX);
	ON(0, CALL_STORE, .file = one, .tag = 'y');
	ON(0, CALL_FLOCK, .file = one, .flags = LOCK_UN);
	ON(1, CALL_FLOCK, .file = two, .flags = LOCK_SH);
	ON(1, CALL_READ, .file = two, TEXT("x"));
	assert_last_is_wrong();
	ON(0, CALL_FLOCK, .file = one, .flags = LOCK_EX);
	ON(1, CALL_CLOSE, .file = two);
	assert_false(is_explained(DIFFERENCES_ALL));
	history.calls[history.count - 1].error = EIO;
	assert_needs(LOST_LOCK);
}

static void mapping_may_undo_a_write_of_another_node(void **state)
{
	unsigned one, two;

	make("a", CALL_WRITE, 'x');
	one = opened(0, "a", O_RDWR);
	two = opened(1, "a", O_RDWR);
	ON(0, CALL_STORE, .file = one, .tag = 'y');
	ON(1, CALL_WRITE, .file = two, .tag = 'z', .number = 1);
	ON(1, CALL_CLOSE, .file = two);
	ON(0, CALL_CLOSE, .file = one);
	ON(0, CALL_CAT, .path = "a", TEXT("y"), .is_quiet = true);
	assert_needs(WHOLE_PAGES);
	ON(1, CALL_CAT, .path = "a", TEXT("yz"), .is_quiet = true);
	assert_last_is_wrong();
}

static void database_has_its_own_refusals(void **state)
{
	unsigned file;

	make("a", CALL_COPY, 'x');
	ON(1, CALL_RENAME, .path = "a", .target = "b", .error = EBUSY);
	assert_last_is_wrong();
	file = opened(1, "a", O_RDWR);
	ON(1, CALL_RENAME, .path = "a", .target = "b", .error = EBUSY);
	assert_last_is_wrong();
	ON(2, CALL_LINK, .path = "a", .target = "b", .error = EPERM);
	assert_needs(BUSY_DATABASE);
	ON(1, CALL_FLOCK, .file = file, .flags = LOCK_EX);
	ON(2, CALL_FLOCK, .file = opened(2, "a", O_RDONLY), .flags = LOCK_EX);
	ON(1, CALL_FLOCK, .file = file, .flags = LOCK_UN);
	assert_needs(DATABASE_FLOCK);
	ON(2, CALL_STAT, .path = "a", .mode = S_IFREG | 0600);
	assert_last_is_wrong();
	ON(0, CALL_STAT, .path = "a", .mode = S_IFREG | 0600);
	assert_needs(DATABASE_SIZE);
	ON(2, CALL_CAT, .path = "a", DATABASE('y'));
	assert_last_is_wrong();

	ON(1, CALL_READ, .file = file, .error = EIO);
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	beside(ON(0, CALL_RENAME, .path = "a", .target = "b"));
	assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS & ~DIFFERENCE(REVOKED_DATABASE)));
	ON(0, CALL_WRITE, .file = opened(0, "b", O_RDWR), .tag = 'y', .error = EROFS);
	assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS & ~DIFFERENCE(WHOLE_DATABASES)));
	shown_differences |= DIFFERENCE(REVOKED_DATABASE) | DIFFERENCE(WHOLE_DATABASES);
}

static void exchange_swaps_both_names_at_once(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(1, CALL_WRITE, .file = opened(1, "b", O_WRONLY | O_CREAT), .tag = 'y');
	ON(1, CALL_RENAME, .path = "a", .target = "b", .flags = RENAME_EXCHANGE, .error = EINVAL);
	assert_last_is_wrong();
	ON(1, CALL_RENAME, .path = "a", .target = "b", .flags = RENAME_EXCHANGE);
	beside(ON(2, CALL_CAT, .path = "a", .error = ENOENT));
	assert_last_is_wrong();
	ON(2, CALL_CAT, .path = "a", TEXT(""));
	assert_last_is_wrong();
	ON(2, CALL_CAT, .path = "a", TEXT("y"));
	ON(2, CALL_CAT, .path = "b", TEXT("x"));
	assert_local();
}

static void link_has_one_winner_and_shares_content_and_count(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(1, CALL_LINK, .path = "a", .target = "b");
	beside(ON(2, CALL_LINK, .path = "a", .target = "b"));
	assert_last_is_wrong();
	ON(2, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, TEXT("x"));
	assert_last_is_wrong();
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	ON(2, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, TEXT("x"), .other_names = 1);
	ON(0, CALL_TRUNCATE, .path = "a");
	ON(0, CALL_UNLINK, .path = "a");
	ON(1, CALL_CAT, .path = "b", TEXT("x"));
	assert_last_is_wrong();
	ON(1, CALL_STAT, .path = "b", .mode = S_IFREG | 0600);
	assert_local();
}

static void call_that_changes_nothing_now_may_take_effect_later(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_LINK, .path = "a", .target = "b");
	ON(1, CALL_RENAME, .path = "a", .target = "b");
	beside(ON(2, CALL_UNLINK, .path = "b"));
	ON(0, CALL_CAT, .path = "b", TEXT("x"));
	assert_local();
	ON(0, CALL_CAT, .path = "a", TEXT("x"));
	assert_last_is_wrong();

	ON(1, CALL_CHMOD, .path = "b", .mode = 0600);
	beside(ON(2, CALL_CHMOD, .path = "b", .mode = 0640));
	ON(0, CALL_STAT, .path = "b", .mode = S_IFREG | 0600, TEXT("x"));
	assert_local();
}

static void unnamed_file_appears_with_its_content_and_only_once(void **state)
{
	const unsigned file = opened(0, "", O_RDWR | O_TMPFILE);

	ON(0, CALL_WRITE, .file = file, .tag = 'x');
	ON(0, CALL_LIST, .names = 0);
	ON(0, CALL_LINKAT, .file = file, .target = "a");
	beside(ON(1, CALL_CAT, .path = "a", TEXT("")));
	assert_last_is_wrong();
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	ON(1, CALL_UNLINK, .path = "a");
	ON(0, CALL_LINKAT, .file = file, .target = "b");
	assert_last_is_wrong();
	ON(0, CALL_LINKAT, .file = file, .target = "b", .error = ENOENT);
	assert_local();
}

static void removal_may_be_refused_after_a_missed_change(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(1, CALL_UNLINK, .path = "a", .error = EBUSY);
	assert_last_is_wrong();
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	ON(0, CALL_TRUNCATE, .path = "a");
	ON(1, CALL_UNLINK, .path = "a", .error = EBUSY);
	assert_needs(CHANGED_SINCE_READ);
}

static void stale_node_may_read_old_names_but_not_change_them(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	ON(1, CALL_CAT, .path = "a", TEXT("x"), .is_stale = true);
	ON(1, CALL_RENAME, .path = "a", .target = "a", .is_stale = true);
	assert_needs(STALE_NODE);
	ON(1, CALL_UNLINK, .path = "a", .is_stale = true);
	assert_last_is_wrong();
}

static void unknown_call_takes_effect_later_or_never_but_once(void **state)
{
	ON(0, CALL_MKDIR, .path = "a", .error = EIO);
	ON(1, CALL_LIST, .names = 0);
	assert_needs(UNKNOWN_OUTCOME);
	ON(1, CALL_RMDIR, .path = "a");
	ON(1, CALL_LIST, .names = POSIX_NAME_BIT('a'));
	assert_last_is_wrong();
}

/* Node 0 writes, makes one more call, and dies. */
static void write_and_die(int flags, struct posix_call then)
{
	reset(NULL);
	then.file = opened(0, "a", O_WRONLY | O_CREAT | O_EXCL | flags);
	ON(0, CALL_WRITE, .file = then.file, .tag = 'x');
	add(then);
	ON(0, CALL_CLOSE, .file = then.file, .error = ENOTCONN);
}

static void crash_loses_only_what_was_not_synced(void **state)
{
	const struct posix_call look = {.verb = CALL_CAT, .path = "a", TEXT("x")};

	write_and_die(0, look);
	ON(0, CALL_CAT, .path = "a", TEXT(""));
	assert_needs(LOST_WRITES);
	write_and_die(O_SYNC, look);
	ON(1, CALL_CAT, .path = "a", TEXT(""));
	assert_last_is_wrong();
	write_and_die(0, (struct posix_call){.verb = CALL_FSYNC});
	ON(1, CALL_CAT, .path = "a", TEXT(""));
	assert_last_is_wrong();
	write_and_die(0, (struct posix_call){.verb = CALL_RENAME, .path = "a", .target = "b"});
	ON(1, CALL_CAT, .path = "b", TEXT(""));
	assert_last_is_wrong();
}

static void commit_that_meets_a_fault_can_show_and_then_be_lost(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_WRITE, .file = opened(0, "a", O_WRONLY | O_DSYNC), .tag = 'y',
	   .error = ENOTCONN);
	beside(ON(0, CALL_CAT, .path = "a", TEXT("y")));
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_needs(LOST_WRITES);

	reset(NULL);
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_TRUNCATE, .path = "a", .error = ENOTCONN);
	beside(ON(0, CALL_CAT, .path = "a", TEXT("")));
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_needs(LOST_WRITES);
}

static void failed_commit_takes_no_synced_write_with_it(void **state)
{
	unsigned file;

	make("a", CALL_WRITE, 'x');
	ON(0, CALL_TRUNCATE, .path = "a", .error = EIO);
	file = opened(0, "a", O_WRONLY);
	ON(0, CALL_WRITE, .file = file, .tag = 'y');
	ON(0, CALL_FSYNC, .file = file);
	ON(0, CALL_CLOSE, .file = file);
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_last_is_wrong();
}

/* Node 0 appends through two descriptors, and ends the second with `sync`. The first fails. */
static void append_twice(struct posix_call sync)
{
	unsigned first;

	reset(NULL);
	make("a", CALL_WRITE, 'x');
	first = opened(0, "a", O_WRONLY | O_APPEND);
	sync.file = opened(0, "a", O_WRONLY | O_APPEND);
	ON(0, CALL_WRITE, .file = first, .tag = 'y');
	ON(0, CALL_WRITE, .file = sync.file, .tag = 'z');
	ON(0, CALL_CAT, .path = "a", TEXT("xyz"));
	add(sync);
	ON(0, CALL_CLOSE, .file = first, .error = EIO);
	ON(0, CALL_CAT, .path = "a", TEXT("x"));
}

static void lost_write_takes_no_synced_write_with_it(void **state)
{
	for (enum posix_verb verb = CALL_FSYNC; verb <= CALL_CLOSE; verb++) {
		append_twice((struct posix_call){.verb = verb, .error = EIO});
		assert_needs(LOST_WRITES);
		append_twice((struct posix_call){.verb = verb});
		assert_last_is_wrong();
	}
}

static void close_need_not_repeat_the_error_of_a_lost_write(void **state)
{
	unsigned file;

	make("a", CALL_WRITE, 'x');
	file = opened(0, "a", O_WRONLY | O_APPEND);
	ON(0, CALL_WRITE, .file = file, .tag = 'y');
	ON(0, CALL_WRITE, .file = file, .tag = 'z', .flags = RWF_DSYNC, .error = EIO);
	beside(ON(0, CALL_CAT, .path = "a", TEXT("xyz")));
	ON(0, CALL_CLOSE, .file = file);
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_needs(LOST_WRITES);

	reset(NULL);
	make("a", CALL_WRITE, 'x');
	file = opened(0, "a", O_WRONLY | O_DSYNC);
	ON(0, CALL_WRITE, .file = file, .tag = 'y', .error = EIO);
	beside(ON(0, CALL_CAT, .path = "a", TEXT("y")));
	ON(0, CALL_CLOSE, .file = file);
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_needs(LOST_WRITES);
}

static void loss_that_empties_a_file_drops_its_mapped_page(void **state)
{
	const unsigned writer = opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);
	const unsigned mapper = opened(0, "a", O_RDWR);

	ON(0, CALL_WRITE, .file = writer, .tag = 'x');
	ON(0, CALL_STORE, .file = mapper, .tag = 'y');
	ON(0, CALL_CLOSE, .file = writer, .error = EIO);
	ON(0, CALL_CLOSE, .file = mapper);
	ON(1, CALL_CAT, .path = "a", TEXT(""));
	assert_needs(LOST_WRITES);
}

static void fsync_commits_the_writes_of_all_descriptors_on_its_node(void **state)
{
	for (unsigned node = 0; node < 2; node++) {
		unsigned file;

		reset(NULL);
		file = opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);
		ON(0, CALL_WRITE, .file = file, .tag = 'x');
		ON(node, CALL_FSYNC, .file = opened(node, "a", O_RDONLY));
		ON(0, CALL_CAT, .path = "a", TEXT("x"));
		ON(0, CALL_CLOSE, .file = file, .error = ENOTCONN);
		ON(1, CALL_CAT, .path = "a", TEXT(""));
		assert_int_equal(is_explained(DIFFERENCES_ALL), node != 0);
	}
}

/* Node 0 writes through descriptor 0, and makes the call `between`. Its rename then publishes the file without the write. */
static void rename_without_write(struct posix_call between, int error)
{
	unsigned other;

	reset(NULL);
	opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);
	ON(0, CALL_MKDIR, .path = "d");
	other = opened(0, "d/a", O_WRONLY | O_CREAT | O_EXCL);
	ON(0, CALL_WRITE, .tag = 'x');
	between.file = between.file ? other : 0;
	add(between);
	ON(0, CALL_RENAME, .path = "a", .target = "b", .error = error);
	if (between.verb != CALL_CLOSE || between.file)
		ON(0, CALL_CLOSE, .error = EIO);
	ON(1, CALL_CAT, .path = "b", TEXT(""));
}

static void rename_succeeds_without_lost_writes_only_after_their_report(void **state)
{
	const struct posix_call reports[] = {
		{.verb = CALL_FSYNC, .error = EIO},
		{.verb = CALL_CLOSE, .error = EIO},
		{.verb = CALL_RENAME, .path = "a", .target = "e", .error = EIO},
	};
	const struct posix_call others[] = {
		{.verb = CALL_CLOSE, .file = 1, .error = EIO},
		{.verb = CALL_FLOCK, .flags = LOCK_EX, .error = ENOLCK},
		{.verb = CALL_WRITE, .tag = 'y', .error = EROFS},
		{.verb = CALL_RENAME, .path = "d/a", .target = "e", .error = EIO},
		{.verb = CALL_RENAME, .path = "a", .target = "e", .error = EROFS},
		{.verb = CALL_RENAME, .node = 1, .path = "a", .target = "e", .error = EIO},
	};

	for (size_t i = 0; i < sizeof(reports) / sizeof(*reports); i++) {
		rename_without_write(reports[i], 0);
		assert_needs(LOST_WRITES);
	}
	for (size_t i = 0; i < sizeof(others) / sizeof(*others); i++) {
		rename_without_write(others[i], 0);
		assert_last_is_wrong();
	}
}

static void report_excuses_no_later_write_and_no_earlier_rename(void **state)
{
	opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);
	ON(0, CALL_WRITE, .tag = 'x');
	ON(0, CALL_FSYNC, .error = EIO);
	ON(0, CALL_WRITE, .tag = 'y');
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	ON(0, CALL_CLOSE, .error = EIO);
	ON(1, CALL_CAT, .path = "b", TEXT(""));
	assert_last_is_wrong();

	reset(NULL);
	opened(0, "a", O_WRONLY | O_CREAT | O_EXCL);
	ON(0, CALL_WRITE, .tag = 'x');
	history.calls[ON(0, CALL_RENAME, .path = "a", .target = "b")].ended = 0;
	ON(1, CALL_CAT, .path = "b", TEXT(""));
	ON(0, CALL_CLOSE, .error = EIO);
	assert_false(is_explained(DIFFERENCES_ALL));
}

static void creation_may_fail_beside_two_new_links_but_not_one(void **state)
{
	const unsigned slow = ON(1, CALL_OPEN, .path = "a", .flags = O_CREAT, .error = ESTALE);

	history.calls[slow].ended = 1000;
	ON(0, CALL_SYMLINK, .path = "a", .tag = 'x');
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	ON(0, CALL_UNLINK, .path = "a");
	ON(0, CALL_SYMLINK, .path = "a", .tag = 'y');
	assert_calmly_needs(OVERTAKEN_OPEN);
	history.calls[slow].flags = O_CREAT | O_EXCL;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[slow].flags = O_RDWR;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void overwrite_of_an_own_open_database_may_fail_beside_one_other(void **state)
{
	unsigned own, slow, other;

	make("a", CALL_COPY, 'x');
	own = opened(1, "a", O_RDWR);
	slow = ON(1, CALL_OPEN, .path = "a", .flags = O_RDWR | O_TRUNC, .error = ESTALE);
	history.calls[slow].ended = 1000;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	other = opened(0, "a", O_RDWR | O_TRUNC);
	ON(0, CALL_CLOSE, .file = other);
	assert_calmly_needs(OVERTAKEN_OPEN);

	history.calls[slow].flags = O_RDWR;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[slow].flags = O_RDWR | O_TRUNC;
	history.calls[own].actor++;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[own].actor--;
	history.calls[1].verb = CALL_WRITE; /* a regular file */
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void own_database_counts_as_open_only_just_after_its_close(void **state)
{
	for (unsigned later_calls = 0; later_calls < 2; later_calls++) {
		reset(NULL);
		make("a", CALL_COPY, 'x');
		ON(1, CALL_CLOSE, .file = opened(1, "a", O_RDONLY));
		if (later_calls)
			ON(1, CALL_MKDIR, .path = "b");
		ON(1, CALL_OPEN, .path = "a", .flags = O_RDWR | O_TRUNC, .error = ESTALE);
		beside(ON(0, CALL_UNLINK, .path = "a"));
		assert_int_equal(is_explained(DIFFERENCES_WITHOUT_FAULTS), !later_calls);
	}
}

static void refused_overwrite_may_revoke_only_its_own_descriptors(void **state)
{
	unsigned own, other, refused;

	make("a", CALL_COPY, 'x');
	own = opened(1, "a", O_RDWR);
	other = opened(1, "a", O_RDWR);
	history.calls[other].actor++;
	refused = ON(1, CALL_OPEN, .path = "a", .flags = O_RDWR | O_TRUNC, .error = EBUSY);
	ON(1, CALL_FLOCK, .file = own, .flags = LOCK_SH, .error = ESTALE);
	assert_calmly_needs(REVOKED_DATABASE);
	history.calls[refused].actor++;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void descriptor_may_be_revoked_by_an_overwrite_that_began_before_its_open(void **state)
{
	unsigned copier, file;

	make("a", CALL_COPY, 'x');
	copier = opened(0, "a", O_WRONLY | O_TRUNC);
	file = opened(1, "a", O_RDWR);
	ON(0, CALL_FSYNC, .file = copier);
	ON(1, CALL_WRITE, .file = file, .tag = 'y', .error = ESTALE);
	assert_calmly_needs(REVOKED_DATABASE);
	ON(1, CALL_WRITE, .file = opened(1, "a", O_RDWR), .tag = 'z', .error = ESTALE);
	assert_calmly_wrong();
}

static void open_on_a_stale_node_may_fail_after_one_removal_and_beside_another(void **state)
{
	unsigned earlier, slow;

	make("a", CALL_WRITE, 'x');
	ON(0, CALL_LINK, .path = "a", .target = "b");
	earlier = ON(0, CALL_UNLINK, .path = "a");
	ON(0, CALL_UNLINK, .path = "b");
	slow = ON(1, CALL_OPEN, .path = "b", .flags = O_RDONLY, .error = ESTALE, .is_stale = true);
	beside(slow);
	assert_calmly_needs(OVERTAKEN_OPEN);
	history.calls[earlier].node = 1;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void open_on_a_stale_node_may_fail_after_a_replacement_only_for_a_writer(void **state)
{
	unsigned late;

	make("a", CALL_WRITE, 'x');
	make("b", CALL_WRITE, 'y');
	ON(0, CALL_RENAME, .path = "b", .target = "a");
	late = ON(1, CALL_OPEN, .path = "a", .flags = O_WRONLY, .error = ESTALE, .is_stale = true);
	assert_calmly_needs(OVERTAKEN_OPEN);
	history.calls[late].flags = O_RDONLY;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[late].error = 0;
	history.calls[late].is_stale = false;
	assert_true(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	ON(1, CALL_OPEN, .path = "a", .flags = O_WRONLY, .error = ESTALE, .is_stale = true);
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void writer_on_a_stale_node_may_fail_beside_one_removal_by_another_node(void **state)
{
	unsigned removal, slow;

	make("c.db", CALL_COPY, 'x');
	removal = ON(2, CALL_UNLINK, .path = "c.db");
	slow = ON(1, CALL_OPEN, .path = "c.db", .flags = O_RDWR, .error = ESTALE, .is_stale = true);
	beside(slow);
	assert_calmly_needs(OVERTAKEN_OPEN);
	history.calls[slow].is_stale = false;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[slow].is_stale = true;
	history.calls[removal].node = 1;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void write_is_revoked_on_a_stale_node(void)
{
	const unsigned file = ON(1, CALL_OPEN, .path = "a", .flags = O_RDWR, .is_stale = true);

	ON(1, CALL_WRITE, .file = file, .tag = 'z', .error = ESTALE);
}

static void stale_node_revokes_a_descriptor_only_for_an_overwrite_that_it_has_not_seen(void **state)
{
	unsigned copier;

	make("a", CALL_COPY, 'x');
	write_is_revoked_on_a_stale_node();
	assert_calmly_wrong();
	copier = opened(0, "a", O_WRONLY | O_TRUNC);
	ON(0, CALL_COPY, .file = copier, .tag = 'y');
	ON(0, CALL_CLOSE, .file = copier);
	write_is_revoked_on_a_stale_node();
	assert_calmly_needs(REVOKED_DATABASE);
	opened(1, "a", O_RDONLY);
	write_is_revoked_on_a_stale_node();
	assert_calmly_wrong();
}

static void open_of_a_renamed_database_may_fail_beside_one_removal(void **state)
{
	make("c.db", CALL_COPY, 'x');
	ON(0, CALL_UNLINK, .path = "c.db");
	beside(ON(1, CALL_CHMOD, .path = "c.db", .error = ESTALE));
	assert_calmly_wrong();
	make("a", CALL_COPY, 'y');
	ON(0, CALL_RENAME, .path = "a", .target = "c.db");
	ON(0, CALL_UNLINK, .path = "c.db");
	beside(ON(1, CALL_CHMOD, .path = "c.db", .error = ESTALE));
	assert_calmly_needs(OVERTAKEN_OPEN);
	history.calls[history.count - 1].verb = CALL_STAT;
	assert_calmly_needs(OVERTAKEN_OPEN);
}

static void open_may_fail_beside_a_rename_of_a_database_only(void **state)
{
	make("a", CALL_WRITE, 'x');
	make("b", CALL_WRITE, 'y');
	ON(0, CALL_RENAME, .path = "b", .target = "b");
	beside(ON(1, CALL_CAT, .path = "b", .error = ESTALE));
	assert_calmly_wrong();
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	beside(ON(1, CALL_STAT, .path = "b", .error = ESTALE));
	assert_calmly_wrong();
	beside(ON(1, CALL_CAT, .path = "b", .error = ESTALE));
	assert_calmly_wrong();
	make("a", CALL_COPY, 'z');
	ON(0, CALL_RENAME, .path = "a", .target = "b");
	beside(ON(1, CALL_CHMOD, .path = "b", .error = ESTALE));
	assert_calmly_needs(OVERTAKEN_OPEN);
}

static void rename_to_itself_may_fail_only_while_another_node_changes_the_type(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(0, CALL_UNLINK, .path = "a");
	ON(0, CALL_MKDIR, .path = "a");
	ON(1, CALL_RENAME, .path = "a", .target = "a", .error = EISDIR);
	assert_calmly_wrong();
	beside(ON(0, CALL_RENAME, .path = "a", .target = "a", .error = EISDIR));
	assert_calmly_wrong();
	beside(ON(1, CALL_RENAME, .path = "a", .target = "a", .error = ENOTDIR));
	assert_calmly_wrong();
	beside(ON(1, CALL_RENAME, .path = "a", .target = "a", .error = EISDIR));
	assert_calmly_needs(OVERTAKEN_OPEN);
	ON(0, CALL_MKDIR, .path = "b");
	beside(ON(1, CALL_RENAME, .path = "b", .target = "b", .error = EISDIR));
	assert_calmly_wrong(); /* it has never been a file */
}

static void moved_directory_may_fail_calls_until_the_node_has_found_it(void **state)
{
	ON(0, CALL_MKDIR, .path = "a");
	ON(0, CALL_MKDIR, .path = "d");
	ON(0, CALL_RENAME, .path = "d", .target = "b");
	ON(1, CALL_RENAME, .path = "b", .target = "a/d", .error = ESTALE);
	assert_calmly_wrong(); /* its parent is the same */
	ON(0, CALL_RENAME, .path = "b", .target = "a/b");
	ON(1, CALL_RENAME, .path = "a/b", .target = "a/d", .error = ESTALE);
	assert_calmly_wrong();
	ON(1, CALL_RENAME, .path = "a/b", .target = "d", .error = ESTALE);
	assert_calmly_needs(OVERTAKEN_OPEN);
	ON(1, CALL_SYMLINK, .path = "d");
	ON(1, CALL_LIST, .path = "a/b", .error = ESTALE);
	assert_calmly_wrong();
	beside(ON(1, CALL_LIST, .path = "a/b", .error = ESTALE));
	assert_calmly_needs(OVERTAKEN_OPEN);
	ON(1, CALL_LIST, .path = "a/b");
	ON(1, CALL_RENAME, .path = "a/b", .target = "b", .error = ESTALE);
	assert_calmly_wrong();
}

static void other_node_may_keep_the_mode_of_a_directory_but_not_of_a_file(void **state)
{
	unsigned slow;

	ON(0, CALL_MKDIR, .path = "a", .mode = 0700);
	slow = ON(0, CALL_CHMOD, .path = "a", .mode = 0750);
	history.calls[slow].ended = 1000;
	ON(1, CALL_STAT, .path = "a", .mode = S_IFDIR | 0750);
	ON(2, CALL_STAT, .path = "a", .mode = S_IFDIR | 0700);
	assert_needs(CHANGE_UNDER_WAY);
	make("b", CALL_WRITE, 'x');
	slow = ON(0, CALL_CHMOD, .path = "b", .mode = 0640);
	history.calls[slow].ended = 1000;
	ON(1, CALL_STAT, .path = "b", .mode = S_IFREG | 0640, TEXT("x"));
	ON(2, CALL_STAT, .path = "b", .mode = S_IFREG | 0600, TEXT("x"));
	assert_last_is_wrong();
}

static void read_may_be_empty_beside_a_truncating_open_of_its_node(void **state)
{
	unsigned slow, writer;

	make("a", CALL_WRITE, 'x');
	writer = opened(0, "a", O_WRONLY | O_DSYNC);
	slow = opened(1, "a", O_WRONLY | O_TRUNC);
	history.calls[slow].ended = 1000;
	ON(0, CALL_CAT, .path = "a", TEXT(""));
	ON(0, CALL_WRITE, .file = writer, .tag = 'y');
	ON(2, CALL_CAT, .path = "a", TEXT(""));
	assert_calmly_wrong();
	ON(1, CALL_CAT, .path = "a", TEXT(""));
	assert_calmly_needs(WAITING_WRITE);
}

static void read_may_be_empty_beside_the_first_cached_write_of_its_node(void **state)
{
	const unsigned writer = opened(0, "a", O_RDWR | O_CREAT);
	const unsigned reader = opened(0, "a", O_RDONLY);
	const unsigned slow = ON(0, CALL_WRITE, .file = writer, .tag = 'x');

	ON(0, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, .content.size = 1);
	ON(0, CALL_READ, .file = reader, TEXT(""));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[slow].ended = 1000;
	assert_calmly_needs(WAITING_WRITE);
	history.calls[writer].flags = O_WRONLY | O_CREAT;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void read_may_end_at_the_previous_size_beside_any_cached_write(void **state)
{
	unsigned writer, slow;

	make("a", CALL_WRITE, 'x');
	writer = opened(0, "a", O_RDWR);
	slow = ON(0, CALL_WRITE, .file = writer, .tag = 'y', .number = 1);
	ON(0, CALL_STAT, .path = "a", .mode = S_IFREG | 0600, .content.size = 2);
	ON(0, CALL_CAT, .path = "a", TEXT("x"));
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	history.calls[slow].ended = 1000;
	assert_calmly_needs(WAITING_WRITE);
	ON(0, CALL_CAT, .path = "a", TEXT(""));
	assert_calmly_wrong();
}

static void rename_of_a_written_database_may_fail_beside_its_removal(void **state)
{
	unsigned written;

	make("a", CALL_COPY, 'x');
	make("b", CALL_WRITE, 'x');
	written = ON(1, CALL_WRITE, .file = opened(1, "a", O_WRONLY | O_APPEND), .tag = 'y');
	ON(1, CALL_RENAME, .path = "a", .target = "d", .error = EIO);
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
	beside(ON(2, CALL_RENAME, .path = "b", .target = "a"));
	assert_calmly_needs(WHOLE_DATABASES);
	history.calls[written].node = history.calls[written - 1].node = 0;
	assert_false(is_explained(DIFFERENCES_WITHOUT_FAULTS));
}

static void read_of_a_database_may_fail_only_beside_a_change_of_it(void **state)
{
	unsigned file;

	make("a", CALL_COPY, 'x');
	make("b", CALL_COPY, 'y');
	ON(0, CALL_UNLINK, .path = "b");
	beside(ON(1, CALL_CAT, .path = "a", .error = EIO));
	assert_calmly_wrong();
	ON(0, CALL_CHMOD, .path = "a", .mode = 0640);
	beside(ON(1, CALL_CAT, .path = "a", .error = EIO));
	assert_calmly_wrong();
	ON(1, CALL_UNLINK, .path = "a");
	beside(ON(1, CALL_CAT, .path = "a", .error = EIO));
	assert_calmly_needs(REVOKED_DATABASE);

	reset(NULL);
	make("a", CALL_COPY, 'x');
	file = opened(0, "a", O_RDONLY);
	ON(0, CALL_READ, .file = file, .error = ESTALE);
	assert_calmly_wrong();
	ON(0, CALL_UNLINK, .path = "a");
	ON(0, CALL_READ, .file = file, .error = ESTALE);
	assert_calmly_needs(REVOKED_DATABASE);

	reset(NULL);
	make("a", CALL_COPY, 'x');
	ON(0, CALL_LINK, .path = "a", .target = "b");
	file = opened(0, "a", O_RDONLY);
	ON(1, CALL_RENAME, .path = "a", .target = "b");
	ON(0, CALL_READ, .file = file, .error = ESTALE);
	assert_calmly_wrong();
	ON(1, CALL_RENAME, .path = "a", .target = "b", .flags = RENAME_EXCHANGE);
	ON(0, CALL_READ, .file = file, .error = ESTALE);
	assert_calmly_needs(REVOKED_DATABASE);
}

static void lock_outlasts_the_rename_of_a_file_or_database(void **state)
{
	for (int is_database = 0; is_database < 2; is_database++) {
		unsigned old;

		reset(NULL);
		make("a", is_database ? CALL_COPY : CALL_WRITE, 'x');
		old = opened(1, "a", O_RDONLY);
		ON(1, CALL_FLOCK, .file = old, .flags = LOCK_EX);
		ON(0, CALL_RENAME, .path = "a", .target = "b");
		ON(1, CALL_FLOCK, .file = opened(1, "b", O_RDONLY), .flags = LOCK_EX);
		ON(1, CALL_CLOSE, .file = old);
		assert_false(is_explained(DIFFERENCES_ALL));
	}
}

static void regular_file_has_none_of_the_refusals_of_a_database(void **state)
{
	unsigned file;

	make("a", CALL_WRITE, 'x');
	make("b", CALL_WRITE, 'y');
	file = opened(1, "a", O_RDWR);
	ON(1, CALL_RENAME, .path = "b", .target = "a", .error = EBUSY);
	assert_last_is_wrong();
	ON(1, CALL_WRITE, .file = file, .tag = 'z', .error = EBUSY);
	assert_last_is_wrong();
	ON(1, CALL_COPY, .file = opened(1, "a", O_WRONLY), .tag = 'z', .error = EBUSY);
	assert_last_is_wrong();
	ON(1, CALL_LINK, .path = "a", .target = "d", .error = EPERM);
	assert_last_is_wrong();
	ON(1, CALL_FALLOCATE, .file = file, .number = 2, .error = EOPNOTSUPP);
	assert_last_is_wrong();
	ON(1, CALL_STAT, .path = "a", .mode = S_IFREG | 0600);
	assert_last_is_wrong();
	ON(1, CALL_RENAME, .path = "b", .target = "a", .error = EINVAL);
	assert_last_is_wrong();

	make("d", CALL_COPY, 'z');
	ON(1, CALL_FALLOCATE, .file = opened(1, "d", O_RDWR), .number = 2, .error = EOPNOTSUPP);
	assert_needs(WHOLE_DATABASES);
	ON(1, CALL_LINK, .path = "d", .target = "c.db", .error = EPERM);
	assert_needs(BUSY_DATABASE);
}

static void open_may_be_refused_only_while_its_node_overwrites_the_database(void **state)
{
	make("a", CALL_COPY, 'x');
	opened(1, "a", O_RDWR);
	ON(1, CALL_CAT, .path = "a", .error = EBUSY);
	assert_last_is_wrong();
	opened(0, "a", O_WRONLY | O_TRUNC);
	ON(2, CALL_CAT, .path = "a", .error = EBUSY);
	assert_last_is_wrong();
	ON(0, CALL_CAT, .path = "a", .error = EBUSY);
	ON(0, CALL_RENAME, .path = "a", .target = "b", .error = EBUSY);
	assert_needs(BUSY_DATABASE);
	ON(2, CALL_OPEN, .path = "a", .flags = O_WRONLY, .error = EROFS);
	assert_calmly_wrong();
	ON(2, CALL_OPEN, .path = "a", .flags = O_WRONLY | O_TRUNC, .error = EROFS);
	assert_calmly_needs(WHOLE_DATABASES);
}

static void refused_write_shows_only_on_its_node_and_until_its_refusal(void **state)
{
	make("a", CALL_COPY, 'x');
	ON(1, CALL_WRITE, .file = opened(1, "a", O_RDWR), .tag = 'y', .error = EROFS);
	ON(1, CALL_CAT, .path = "a", DATABASE('y'));
	assert_calmly_wrong();
	beside(ON(2, CALL_CAT, .path = "a", DATABASE('y')));
	assert_calmly_wrong();
	beside(ON(1, CALL_CAT, .path = "a", DATABASE('y')));
	assert_calmly_needs(WHOLE_DATABASES);
}

static void refused_store_fails_other_descriptors_of_that_database_only(void **state)
{
	unsigned same, other;

	make("a", CALL_COPY, 'x');
	make("b", CALL_COPY, 'y');
	same = opened(1, "a", O_RDONLY);
	other = opened(1, "b", O_RDONLY);
	ON(1, CALL_STORE, .file = opened(1, "a", O_RDWR), .tag = 'z');
	ON(1, CALL_FSYNC, .file = other, .error = EIO);
	assert_calmly_wrong();
	ON(1, CALL_FSYNC, .file = same, .error = EIO);
	assert_calmly_needs(WHOLE_DATABASES);
	ON(1, CALL_FLOCK, .file = same, .flags = LOCK_UN, .error = EIO);
	assert_calmly_wrong();
	ON(1, CALL_FLOCK, .file = same, .flags = LOCK_EX);
	ON(1, CALL_FLOCK, .file = other, .flags = LOCK_EX);
	ON(1, CALL_FLOCK, .file = other, .flags = LOCK_UN, .error = EIO);
	assert_calmly_wrong();
	ON(1, CALL_FLOCK, .file = same, .flags = LOCK_UN, .error = EIO);
	assert_calmly_needs(WHOLE_DATABASES);
}

static void removal_may_be_refused_only_for_a_change_after_the_read(void **state)
{
	make("a", CALL_WRITE, 'x');
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	ON(1, CALL_TRUNCATE, .path = "a");
	ON(1, CALL_UNLINK, .path = "a", .error = EBUSY);
	assert_last_is_wrong();
	ON(2, CALL_CAT, .path = "a", TEXT(""), .is_stale = true);
	ON(2, CALL_UNLINK, .path = "a", .error = EBUSY);
	assert_needs(CHANGED_SINCE_READ);
}

static void new_file_may_lose_its_name_only_to_a_directory(void **state)
{
	const unsigned file = opened(0, "a", O_RDWR | O_CREAT);

	ON(0, CALL_WRITE, .file = file, .tag = 'x', .error = EISDIR);
	assert_last_is_wrong();
	ON(1, CALL_MKDIR, .path = "a");
	ON(0, CALL_WRITE, .file = file, .tag = 'x', .error = EISDIR);
	assert_needs(LATE_CREATION);
	opened(0, "b", O_WRONLY | O_CREAT);
	ON(1, CALL_STAT, .path = "b", .error = ENOENT);
	assert_last_is_wrong();
}

static void lost_write_may_arrive_after_all_but_once(void **state)
{
	write_and_die(0, (struct posix_call){.verb = CALL_CAT, .path = "a", TEXT("x")});
	ON(0, CALL_CAT, .path = "a", TEXT(""));
	ON(1, CALL_CAT, .path = "a", TEXT("x"));
	assert_needs(UNKNOWN_OUTCOME);
	ON(1, CALL_CAT, .path = "a", TEXT(""));
	assert_last_is_wrong();
}

static void search_beyond_its_budget_is_no_pass(void **state)
{
	make("a", CALL_WRITE, 'x');
	assert_int_equal(posix_check(&history, 2).verdict, VERDICT_GAVE_UP);
	while (history.count < POSIX_CALLS_MAX)
		ON(0, CALL_MKDIR, .path = "a", .error = EEXIST);
	assert_int_equal(posix_check(&history, POSIX_STATES_MAX).verdict, VERDICT_GAVE_UP);
}

static void report_keeps_the_contradiction_and_drops_other_reads(void **state)
{
	char *text = NULL;
	size_t size;
	FILE *out = open_memstream(&text, &size);

	ON(0, CALL_MKDIR, .path = "a");
	ON(1, CALL_LIST, .names = POSIX_NAME_BIT('a'));
	ON(1, CALL_RMDIR, .path = "a", .error = ENOENT);
	ON(2, CALL_MKDIR, .path = "b");
	posix_report(&history, out);
	fclose(out);
	assert_string_equal(text, "   began ms  ended ms\n"
				  "      0.000     0.000  n1 p0  mkdir a 0 = ok\n"
				  "!     0.000     0.000  n2 p1  rmdir a = ENOENT\n");
	free(text);
}

static void each_difference_has_a_history_that_needs_it(void **state)
{
	assert_int_equal(shown_differences, DIFFERENCES_ALL);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup(name, reset)
	const struct CMUnitTest tests[] = {
		TEST(racing_changes_of_one_name_have_one_winner),
		TEST(only_overlapping_calls_may_change_places),
		TEST(directories_stay_a_tree),
		TEST(walk_and_change_are_two_steps),
		TEST(other_node_may_keep_a_directory_until_its_removal_returns),
		TEST(rename_under_way_excuses_no_change_by_the_previous_path),
		TEST(truncation_may_show_on_its_own_node_first_until_it_returns),
		TEST(synchronous_write_may_show_on_its_own_node_first_until_it_returns),
		TEST(call_that_commits_is_not_lost_with_an_earlier_write),
		TEST(open_of_a_database_may_fail_beside_two_removals_but_not_one),
		TEST(link_of_a_database_may_fail_beside_one_removal),
		TEST(lock_may_outlast_only_a_close_that_a_store_has_failed),
		TEST(replaced_name_is_never_missing),
		TEST(other_node_may_lag_until_the_close_and_its_next_open),
		TEST(read_may_end_early_beside_a_write_of_its_node),
		TEST(read_may_end_early_beside_a_truncation_of_its_node),
		TEST(read_may_show_a_write_of_its_node_that_takes_effect_later),
		TEST(removed_file_is_shared_within_a_node_only),
		TEST(mode_may_wait_for_the_first_content_but_not_for_later_writes),
		TEST(appends_do_not_overwrite_each_other),
		TEST(new_file_may_be_missing_until_its_first_write),
		TEST(lock_excludes_and_hands_over_what_was_mapped),
		TEST(mapping_may_undo_a_write_of_another_node),
		TEST(database_has_its_own_refusals),
		TEST(exchange_swaps_both_names_at_once),
		TEST(link_has_one_winner_and_shares_content_and_count),
		TEST(call_that_changes_nothing_now_may_take_effect_later),
		TEST(unnamed_file_appears_with_its_content_and_only_once),
		TEST(removal_may_be_refused_after_a_missed_change),
		TEST(stale_node_may_read_old_names_but_not_change_them),
		TEST(unknown_call_takes_effect_later_or_never_but_once),
		TEST(crash_loses_only_what_was_not_synced),
		TEST(commit_that_meets_a_fault_can_show_and_then_be_lost),
		TEST(failed_commit_takes_no_synced_write_with_it),
		TEST(lost_write_takes_no_synced_write_with_it),
		TEST(close_need_not_repeat_the_error_of_a_lost_write),
		TEST(loss_that_empties_a_file_drops_its_mapped_page),
		TEST(fsync_commits_the_writes_of_all_descriptors_on_its_node),
		TEST(rename_succeeds_without_lost_writes_only_after_their_report),
		TEST(report_excuses_no_later_write_and_no_earlier_rename),
		TEST(creation_may_fail_beside_two_new_links_but_not_one),
		TEST(overwrite_of_an_own_open_database_may_fail_beside_one_other),
		TEST(own_database_counts_as_open_only_just_after_its_close),
		TEST(refused_overwrite_may_revoke_only_its_own_descriptors),
		TEST(open_on_a_stale_node_may_fail_after_one_removal_and_beside_another),
		TEST(descriptor_may_be_revoked_by_an_overwrite_that_began_before_its_open),
		TEST(open_on_a_stale_node_may_fail_after_a_replacement_only_for_a_writer),
		TEST(writer_on_a_stale_node_may_fail_beside_one_removal_by_another_node),
		TEST(stale_node_revokes_a_descriptor_only_for_an_overwrite_that_it_has_not_seen),
		TEST(open_of_a_renamed_database_may_fail_beside_one_removal),
		TEST(open_may_fail_beside_a_rename_of_a_database_only),
		TEST(rename_to_itself_may_fail_only_while_another_node_changes_the_type),
		TEST(moved_directory_may_fail_calls_until_the_node_has_found_it),
		TEST(other_node_may_keep_the_mode_of_a_directory_but_not_of_a_file),
		TEST(read_may_be_empty_beside_a_truncating_open_of_its_node),
		TEST(read_may_be_empty_beside_the_first_cached_write_of_its_node),
		TEST(read_may_end_at_the_previous_size_beside_any_cached_write),
		TEST(rename_of_a_written_database_may_fail_beside_its_removal),
		TEST(read_of_a_database_may_fail_only_beside_a_change_of_it),
		TEST(lock_outlasts_the_rename_of_a_file_or_database),
		TEST(regular_file_has_none_of_the_refusals_of_a_database),
		TEST(open_may_be_refused_only_while_its_node_overwrites_the_database),
		TEST(refused_write_shows_only_on_its_node_and_until_its_refusal),
		TEST(refused_store_fails_other_descriptors_of_that_database_only),
		TEST(removal_may_be_refused_only_for_a_change_after_the_read),
		TEST(new_file_may_lose_its_name_only_to_a_directory),
		TEST(lost_write_may_arrive_after_all_but_once),
		TEST(search_beyond_its_budget_is_no_pass),
		TEST(report_keeps_the_contradiction_and_drops_other_reads),
		TEST(each_difference_has_a_history_that_needs_it), /* last */
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
