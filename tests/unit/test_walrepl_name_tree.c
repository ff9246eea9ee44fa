/* What names may be made, removed and renamed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "state/name_tree.h"
#include "walrepl.h"

static struct wrep_tree *t;

/* In the place of the C library's (the linker's --wrap): the one after so many fails. */
static int allocations_left = -1;

void *__real_malloc(size_t bytes);
void *__real_calloc(size_t count, size_t bytes);
void *__real_reallocarray(void *items, size_t count, size_t bytes);
char *__real_strdup(const char *text);
void *__wrap_malloc(size_t bytes);
void *__wrap_calloc(size_t count, size_t bytes);
void *__wrap_reallocarray(void *items, size_t count, size_t bytes);
char *__wrap_strdup(const char *text);

static bool fails(void)
{
	return allocations_left >= 0 && allocations_left-- == 0;
}

void *__wrap_malloc(size_t bytes)
{
	return fails() ? NULL : __real_malloc(bytes);
}

void *__wrap_calloc(size_t count, size_t bytes)
{
	return fails() ? NULL : __real_calloc(count, bytes);
}

void *__wrap_reallocarray(void *items, size_t count, size_t bytes)
{
	return fails() ? NULL : __real_reallocarray(items, count, bytes);
}

char *__wrap_strdup(const char *text)
{
	return fails() ? NULL : __real_strdup(text);
}

static int set_up(void **state)
{
	(void)state;
	t = wrep_tree_new();
	return t ? 0 : -1;
}

static int tear_down(void **state)
{
	(void)state;
	wrep_tree_free(t);
	return 0;
}

static void name_needs_its_directory(void **state)
{
	(void)state;
	assert_int_equal(wrep_tree_add(t, 1, "a/x.db", false), -ENOENT);
	assert_int_equal(wrep_tree_add(t, 2, "a", true), 0);
	assert_int_equal(wrep_tree_add(t, 3, "a/x.db", false), 0);
	assert_int_equal(wrep_tree_add(t, 4, "a/b/c", true), -ENOENT);
	assert_int_equal(wrep_tree_add(t, 5, "a/x.db/c", true), -ENOTDIR);
	assert_int_equal(wrep_tree_find_path(t, "a/x.db")->id, 3);
	assert_ptr_equal(wrep_tree_find(t, 3), wrep_tree_find_path(t, "a/x.db"));
	assert_null(wrep_tree_find(t, 1));
}

static void name_that_is_taken_is_refused(void **state)
{
	(void)state;
	assert_int_equal(wrep_tree_add(t, 2, "a", true), 0);
	assert_int_equal(wrep_tree_add(t, 3, "x.db", false), 0);
	assert_int_equal(wrep_tree_add(t, 4, "a", true), -EEXIST);
	assert_int_equal(wrep_tree_add(t, 4, "a", false), -EEXIST);
	assert_int_equal(wrep_tree_add(t, 4, "x.db", false), -EEXIST);
	assert_int_equal(wrep_tree_add(t, 3, "y.db", false), -EEXIST);
	assert_null(wrep_tree_find_path(t, "y.db"));
}

static void directory_goes_when_it_is_empty(void **state)
{
	(void)state;
	wrep_tree_add(t, 2, "a", true);
	wrep_tree_add(t, 3, "a/b", true);
	wrep_tree_add(t, 4, "a/b/x.db", false);
	assert_int_equal(wrep_tree_remove(t, 2), -ENOTEMPTY);
	assert_int_equal(wrep_tree_remove(t, 3), -ENOTEMPTY);
	assert_int_equal(wrep_tree_remove(t, 4), 0);
	assert_int_equal(wrep_tree_remove(t, 4), -ENOENT);
	assert_int_equal(wrep_tree_remove(t, 3), 0);
	assert_int_equal(wrep_tree_remove(t, 2), 0);
	assert_int_equal(wrep_tree_add(t, 5, "a/x.db", false), -ENOENT);
}

static void database_moves_and_replaces(void **state)
{
	uint64_t replaced;

	(void)state;
	wrep_tree_add(t, 2, "a", true);
	wrep_tree_add(t, 3, "x.db", false);
	wrep_tree_add(t, 4, "y.db", false);
	assert_int_equal(wrep_tree_rename(t, 3, "a/x.db", false, &replaced), 1);
	assert_int_equal(replaced, 0);
	assert_int_equal(wrep_tree_remove(t, 2), -ENOTEMPTY);
	assert_int_equal(wrep_tree_rename(t, 3, "a/x.db", false, &replaced), 0);
	assert_int_equal(wrep_tree_rename(t, 3, "y.db", true, &replaced), -EEXIST);
	assert_int_equal(wrep_tree_rename(t, 3, "y.db", false, &replaced), 1);
	assert_int_equal(replaced, 4);
	assert_null(wrep_tree_find(t, 4));
	assert_int_equal(wrep_tree_find_path(t, "y.db")->id, 3);
	assert_int_equal(wrep_tree_remove(t, 2), 0);
	/* a chain, and the freed name again */
	assert_int_equal(wrep_tree_add(t, 5, "x.db", false), 0);
	assert_int_equal(wrep_tree_rename(t, 3, "z.db", false, &replaced), 1);
	assert_int_equal(wrep_tree_rename(t, 5, "y.db", false, &replaced), 1);
	assert_int_equal(replaced, 0);
}

static void rename_without_sense_is_refused(void **state)
{
	uint64_t replaced;

	(void)state;
	wrep_tree_add(t, 2, "a", true);
	wrep_tree_add(t, 3, "x.db", false);
	assert_int_equal(wrep_tree_rename(t, 9, "y.db", false, &replaced), -ENOENT);
	assert_int_equal(wrep_tree_rename(t, 3, "a", false, &replaced), -EISDIR);
	assert_int_equal(wrep_tree_rename(t, 3, "b/x.db", false, &replaced), -ENOENT);
	assert_int_equal(wrep_tree_rename(t, 3, "x.db/y.db", false, &replaced), -ENOTDIR);
	assert_string_equal(wrep_tree_find(t, 3)->path, "x.db");
	wrep_tree_clear(t);
	assert_null(wrep_tree_find(t, 3));
	assert_null(wrep_tree_find_path(t, "a"));
}

static void directory_moves_with_all_that_is_in_it(void **state)
{
	uint64_t replaced;

	(void)state;
	wrep_tree_add(t, 2, "a", true);
	wrep_tree_add(t, 3, "a/b", true);
	wrep_tree_add(t, 4, "a/b/x.db", false);
	wrep_tree_add(t, 5, "a/y.db", false);
	wrep_tree_add(t, 6, "ab", true); /* begins like it, and is another */
	wrep_tree_add(t, 7, "ab/z.db", false);
	assert_int_equal(wrep_tree_rename(t, 2, "ab/c", false, &replaced), 1);
	assert_int_equal(replaced, 0);
	assert_string_equal(wrep_tree_find(t, 2)->path, "ab/c");
	assert_string_equal(wrep_tree_find(t, 4)->path, "ab/c/b/x.db");
	assert_int_equal(wrep_tree_find_path(t, "ab/c/b")->id, 3);
	assert_int_equal(wrep_tree_find_path(t, "ab/c/y.db")->id, 5);
	assert_int_equal(wrep_tree_find_path(t, "ab/z.db")->id, 7);
	assert_null(wrep_tree_find_path(t, "a"));
	assert_null(wrep_tree_find_path(t, "a/b/x.db"));
	/* the names are free, and what is in a directory counts there */
	assert_int_equal(wrep_tree_add(t, 8, "a", true), 0);
	assert_int_equal(wrep_tree_add(t, 9, "a/y.db", false), 0);
	assert_int_equal(wrep_tree_remove(t, 6), -ENOTEMPTY);
	assert_int_equal(wrep_tree_rename(t, 2, "c", false, &replaced), 1);
	assert_int_equal(wrep_tree_remove(t, 7), 0);
	assert_int_equal(wrep_tree_remove(t, 6), 0);
	assert_int_equal(wrep_tree_remove(t, 3), -ENOTEMPTY);
	assert_int_equal(wrep_tree_remove(t, 4), 0);
	assert_int_equal(wrep_tree_remove(t, 3), 0);
}

static void directory_takes_the_place_of_an_empty_one(void **state)
{
	uint64_t replaced;

	(void)state;
	wrep_tree_add(t, 2, "a", true);
	wrep_tree_add(t, 3, "a/x.db", false);
	wrep_tree_add(t, 4, "b", true);
	wrep_tree_add(t, 5, "b/c", true);
	wrep_tree_add(t, 6, "y.db", false);
	assert_int_equal(wrep_tree_rename(t, 2, "b", false, &replaced), -ENOTEMPTY);
	assert_int_equal(wrep_tree_rename(t, 5, "b", false, &replaced), -ENOTEMPTY);
	assert_int_equal(wrep_tree_rename(t, 2, "b/c", true, &replaced), -EEXIST);
	assert_int_equal(wrep_tree_rename(t, 2, "y.db", false, &replaced), -ENOTDIR);
	assert_int_equal(wrep_tree_rename(t, 6, "b/c", false, &replaced), -EISDIR);
	assert_int_equal(wrep_tree_rename(t, 2, "a/b", false, &replaced), -EINVAL);
	assert_int_equal(wrep_tree_rename(t, 4, "b/c/d", false, &replaced), -EINVAL);
	assert_int_equal(wrep_tree_rename(t, 2, "c/d", false, &replaced), -ENOENT);
	assert_int_equal(wrep_tree_rename(t, 2, "y.db/d", false, &replaced), -ENOTDIR);
	assert_int_equal(wrep_tree_rename(t, 2, "a", false, &replaced), 0);
	assert_int_equal(replaced, 0);
	assert_string_equal(wrep_tree_find(t, 3)->path, "a/x.db");
	assert_int_equal(wrep_tree_rename(t, 2, "b/c", false, &replaced), 1);
	assert_int_equal(replaced, 5);
	assert_null(wrep_tree_find(t, 5));
	assert_int_equal(wrep_tree_find_path(t, "b/c/x.db")->id, 3);
	assert_non_null(LIST_FIRST(&wrep_tree_find(t, 4)->children));
	assert_null(LIST_NEXT(LIST_FIRST(&wrep_tree_find(t, 4)->children), sibling));
}

static void directory_is_not_renamed_where_a_path_would_be_too_long(void **state)
{
	char part[258] = "", path[WREP_PATH_MAX + 1] = "a";
	uint64_t replaced, id = 2;

	(void)state;
	memset(part, 'p', 255);
	part[255] = '\0';
	wrep_tree_add(t, id, path, true);
	while (strlen(path) + 256 <= WREP_PATH_MAX) {
		strcat(path, "/");
		strcat(path, part);
		assert_int_equal(wrep_tree_add(t, ++id, path, true), 0);
	}
	part[WREP_PATH_MAX - strlen(path) + 1] = '\0';
	assert_int_equal(wrep_tree_rename(t, 2, part, false, &replaced), 1);
	assert_int_equal(strlen(wrep_tree_find(t, id)->path), WREP_PATH_MAX);
	strcat(part, "p");
	assert_int_equal(wrep_tree_rename(t, 2, part, false, &replaced), -ENAMETOOLONG);
	assert_int_equal(strlen(wrep_tree_find(t, id)->path), WREP_PATH_MAX);
	assert_int_equal(strlen(wrep_tree_find(t, 3)->path), strlen(part) - 1 + 256);
}

static void many_names_are_found(void **state)
{
	char path[32];

	(void)state;
	for (unsigned i = 1; i <= 3000; i++) {
		snprintf(path, sizeof(path), "%u.db", i);
		assert_int_equal(wrep_tree_add(t, i, path, false), 0);
	}
	for (unsigned i = 1; i <= 3000; i += 2)
		assert_int_equal(wrep_tree_remove(t, i), 0);
	for (unsigned i = 1; i <= 3000; i++) {
		snprintf(path, sizeof(path), "%u.db", i);
		assert_ptr_equal(wrep_tree_find(t, i), wrep_tree_find_path(t, path));
		assert_int_equal(wrep_tree_find(t, i) != NULL, i % 2 == 0);
	}
}

/* Each time another allocation fails, until the name is entered. */
static void add_despite_want_of_memory(uint64_t id, const char *path)
{
	int rc = -ENOMEM;

	for (int after = 0; rc == -ENOMEM; after++) {
		assert_true(after < 20);
		allocations_left = after;
		rc = wrep_tree_add(t, id, path, false);
		allocations_left = -1;
		assert_int_equal(wrep_tree_find(t, id) != NULL, rc == 0);
		assert_int_equal(wrep_tree_find_path(t, path) != NULL, rc == 0);
	}
	assert_int_equal(rc, 0);
}

static void want_of_memory_changes_nothing(void **state)
{
	uint64_t replaced;
	char path[32];
	int rc = -ENOMEM;

	(void)state;
	for (unsigned i = 1; i <= 1000; i++) { /* the tables grow meanwhile */
		snprintf(path, sizeof(path), "%u.db", i);
		add_despite_want_of_memory(i, path);
	}
	for (int after = 0; rc == -ENOMEM; after++) {
		assert_non_null(wrep_tree_find_path(t, "7.db"));
		assert_int_equal(wrep_tree_find_path(t, "8.db")->id, 8);
		allocations_left = after;
		rc = wrep_tree_rename(t, 7, "8.db", false, &replaced);
		allocations_left = -1;
	}
	assert_int_equal(rc, 1);
	assert_int_equal(replaced, 8);
	assert_null(wrep_tree_find_path(t, "7.db"));
	assert_int_equal(wrep_tree_find_path(t, "8.db")->id, 7);
	/* and of all that is in a directory */
	assert_int_equal(wrep_tree_add(t, 2000, "a", true), 0);
	for (unsigned i = 1; i <= 40; i++) {
		snprintf(path, sizeof(path), "a/%u.db", i);
		assert_int_equal(wrep_tree_add(t, 2000 + i, path, false), 0);
	}
	rc = -ENOMEM;
	for (int after = 0; rc == -ENOMEM; after++) {
		assert_int_equal(wrep_tree_find_path(t, "a/40.db")->id, 2040);
		assert_null(wrep_tree_find_path(t, "b"));
		for (unsigned i = 1; i <= 40; i++) {
			snprintf(path, sizeof(path), "b/%u.db", i);
			assert_null(wrep_tree_find_path(t, path));
		}
		allocations_left = after;
		rc = wrep_tree_rename(t, 2000, "b", false, &replaced);
		allocations_left = -1;
	}
	assert_int_equal(rc, 1);
	assert_null(wrep_tree_find_path(t, "a/40.db"));
	assert_int_equal(wrep_tree_find_path(t, "b/40.db")->id, 2040);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(name_needs_its_directory, set_up, tear_down),
		cmocka_unit_test_setup_teardown(name_that_is_taken_is_refused, set_up, tear_down),
		cmocka_unit_test_setup_teardown(directory_goes_when_it_is_empty, set_up, tear_down),
		cmocka_unit_test_setup_teardown(database_moves_and_replaces, set_up, tear_down),
		cmocka_unit_test_setup_teardown(rename_without_sense_is_refused, set_up, tear_down),
		cmocka_unit_test_setup_teardown(directory_moves_with_all_that_is_in_it, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(directory_takes_the_place_of_an_empty_one, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(
			directory_is_not_renamed_where_a_path_would_be_too_long, set_up, tear_down),
		cmocka_unit_test_setup_teardown(many_names_are_found, set_up, tear_down),
		cmocka_unit_test_setup_teardown(want_of_memory_changes_nothing, set_up, tear_down),
	};

	return cmocka_run_group_tests_name("walrepl_tree", tests, NULL, NULL);
}
