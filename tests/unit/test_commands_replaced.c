/* Which parts of an application a command of `app exec` forbids and allows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "supervise/run/replaced.h"

static char list[FSD_REPLACED_SIZE];
static uint32_t schemas;

static json_t *parts_of(const char *release)
{
	json_auto_t *proof = json_pack("{s:s}", "release", release);

	return fsd_version_parts(proof);
}

/* Each machine is its release, and its other packages. */
static struct fsd_replacement exec(const char *const before[2], const char *const after[2])
{
	struct fsd_software a = {parts_of(before[0]), parts_of(before[1]), schemas};
	struct fsd_software b = {parts_of(after[0]), parts_of(after[1]), 0};
	const bool was_current = before[0][0] && !fsd_replaced_find(list, a.parts) &&
				 !fsd_replaced_find_own(list, a.packages);
	const struct fsd_replacement r = fsd_replaced_update(list, &a, &b, was_current, false);

	json_decref(r.old);
	fsd_software_close(&a);
	fsd_software_close(&b);
	return r;
}

#define MACHINE(...) ((const char *const[]){__VA_ARGS__})
#define assert_standing(part, standing) \
	assert_int_equal(fsd_replaced_standing(list, part), FSD_PART_##standing)

static int clear(void **state)
{
	list[0] = '\0';
	return 0;
}

static void only_exchanged_parts_are_forbidden(void **state)
{
	exec(MACHINE("web 1 + web-php, app 1, user ID 7", "lib 1, libx 1, gone 1"),
	     MACHINE("web 1, app 2, user ID 8", "lib 2, libx 1, new 1"));
	assert_standing("app 1", REPLACED);
	assert_standing("lib 1", REPLACED);
	assert_int_equal(strlen(list), 3 * FSD_REPLACED_MARK_LEN);
	exec(MACHINE("web 1, app 2", ""), MACHINE("app 2", ""));
	exec(MACHINE("app 2", ""), MACHINE("", ""));
	assert_int_equal(strlen(list), 3 * FSD_REPLACED_MARK_LEN);
}

static void repair_of_an_old_machine_is_no_rollback(void **state)
{
	exec(MACHINE("app 1", ""), MACHINE("app 2", ""));
	exec(MACHINE("app 2", ""), MACHINE("app 3", ""));
	assert_true(exec(MACHINE("", ""), MACHINE("app 2", "")).stays_outdated);
	assert_false(exec(MACHINE("app 1", ""), MACHINE("app 2", "")).is_rollback);
	assert_standing("app 1", REPLACED);
	assert_standing("app 2", REPLACED);
}

static void rollback_can_be_followed_by_a_second_try(void **state)
{
	exec(MACHINE("app 1", "lib 5"), MACHINE("app 2", "lib 6"));
	exec(MACHINE("app 1", "lib 4"), MACHINE("app 2", "lib 6"));
	assert_true(exec(MACHINE("app 2", "lib 6"), MACHINE("app 1", "lib 5")).is_rollback);
	assert_false(exec(MACHINE("app 2", "lib 6"), MACHINE("app 1", "lib 4")).stays_outdated);
	assert_standing("app 2", WITHDRAWN);
	assert_false(exec(MACHINE("app 1", "lib 5"), MACHINE("app 2", "lib 6")).is_rollback);
	assert_standing("app 1", REPLACED);
	assert_standing("app 2", ALLOWED);
}

static void rollback_allows_the_machines_that_were_never_upgraded(void **state)
{
	exec(MACHINE("app 0", "lib 4"), MACHINE("app 1", "lib 5"));
	exec(MACHINE("app 1", "lib 5"), MACHINE("app 2", "lib 6"));
	assert_true(exec(MACHINE("app 2", "lib 6"), MACHINE("app 1", "lib 6")).is_rollback);
	assert_standing("lib 5", ALLOWED);
	assert_standing("lib 4", REPLACED);
	assert_standing("app 0", REPLACED);
}

static void library_may_be_updated_after_a_rollback_of_the_application(void **state)
{
	exec(MACHINE("app 1", "lib 5"), MACHINE("app 2", "lib 6"));
	exec(MACHINE("app 2", "lib 6"), MACHINE("app 1", "lib 5"));
	assert_standing("app 2", WITHDRAWN);
	assert_standing("lib 6", ALLOWED);
}

static void rollback_of_another_package_alone_withdraws_it(void **state)
{
	exec(MACHINE("web 1", "site 1"), MACHINE("web 1", "site 2"));
	assert_true(exec(MACHINE("web 1", "site 2"), MACHINE("web 1", "site 1")).is_rollback);
	assert_standing("site 2", WITHDRAWN);
}

static void interpreter_that_stays_installed_bars_nobody(void **state)
{
	exec(MACHINE("java-17 1", "java-17 1"), MACHINE("java-21 1", "java-17 1, java-21 1"));
	assert_standing("java-17 1", ALLOWED);
}

static void many_packages_do_not_displace_the_application(void **state)
{
	char part[32];

	fsd_replaced_set(list, "app 1", FSD_PART_REPLACED, false);
	for (int i = 0; i < 500; i++) {
		snprintf(part, sizeof(part), "lib %d", i);
		fsd_replaced_set(list, part, FSD_PART_REPLACED, true);
	}
	assert_int_equal(strlen(list), FSD_REPLACED_SIZE - 1);
	assert_standing("app 1", REPLACED);
	assert_standing("lib 499", REPLACED);
	assert_standing("lib 0", ALLOWED);
}

static bool bans(const char *package, const char *node)
{
	json_auto_t *parts = parts_of(package);

	return fsd_replaced_find_own(list, parts) ||
	       fsd_replaced_find_ban(list, parts, node, &schemas);
}

static void other_package_bans_after_a_migration_unless_the_node_has_run(void **state)
{
	exec(MACHINE("app 1", "lib 1"), MACHINE("app 1", "lib 2"));
	assert_false(bans("lib 1", "a") || fsd_outdated_has_own(list));
	fsd_replaced_note_run(list, "b");
	schemas++;
	exec(MACHINE("app 1", "site 1"), MACHINE("app 1", "site 2"));
	assert_true(bans("lib 1", "a"));
	assert_false(bans("lib 1", "b") || bans("site 1", "a"));
	schemas++;
	assert_true(bans("site 1", "b"));
}

static void package_is_the_applications_own_if_one_proof_names_it(void **state)
{
	exec(MACHINE("", "app 1"), MACHINE("app 2", "app 2"));
	exec(MACHINE("app 2", "app 2"), MACHINE("", "app 3"));
	assert_true(bans("app 1", "a") && bans("app 2", "a"));
}

static void full_list_keeps_the_schemas_of_its_packages(void **state)
{
	char old[32], new[32];

	for (int i = 0; i < 200; i++) {
		snprintf(old, sizeof(old), "a %d, b %d", i, i);
		snprintf(new, sizeof(new), "a %d, b %d", i + 1, i + 1);
		exec(MACHINE("app 1", old), MACHINE("app 1", new));
		assert_int_equal(list[strlen(list) - 1], 'S');
	}
	assert_false(exec(MACHINE("app 1", "a 198"), MACHINE("app 1", "a 199")).is_rollback);
	assert_standing("a 199", REPLACED);
}

/* Release 0.7.0 notes no schemas. */
static void package_without_schemas_stays_a_ban(void **state)
{
	fsd_replaced_set(list, "lib 1", FSD_PART_REPLACED, true);
	exec(MACHINE("app 1", "site 1"), MACHINE("app 1", "site 2"));
	assert_true(bans("lib 1", "a"));
}

static void proof_without_a_release_is_compared_by_its_version(void **state)
{
	json_auto_t *old = json_pack("{s:s}", "version", "image a");
	json_auto_t *classic = json_pack("{s:s, s:s}", "version", "image a", "release", "image x");
	json_auto_t *containerd =
		json_pack("{s:s, s:s}", "version", "image b", "release", "image x");

	assert_false(fsd_versions_differ(old, classic));
	assert_false(fsd_versions_differ(containerd, classic));
	assert_true(fsd_versions_differ(old, containerd));
}

static void stored_versions_keep_their_kinds(void **state)
{
	assert_int_equal(fsd_version_kind("nginx 1.22, kanboard 1.2"), FSD_VERSION_OF_PACKAGES);
	assert_int_equal(fsd_version_kind("image 0123456789ab"), FSD_VERSION_OF_IMAGES);
	assert_int_equal(fsd_version_kind("web image 0123456789ab"), FSD_VERSION_OF_IMAGES);
	assert_int_equal(fsd_version_kind("program 12ab"), FSD_VERSION_OF_PROGRAM);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(only_exchanged_parts_are_forbidden, clear),
		cmocka_unit_test_setup(repair_of_an_old_machine_is_no_rollback, clear),
		cmocka_unit_test_setup(rollback_can_be_followed_by_a_second_try, clear),
		cmocka_unit_test_setup(rollback_allows_the_machines_that_were_never_upgraded,
				       clear),
		cmocka_unit_test_setup(library_may_be_updated_after_a_rollback_of_the_application,
				       clear),
		cmocka_unit_test_setup(rollback_of_another_package_alone_withdraws_it, clear),
		cmocka_unit_test_setup(interpreter_that_stays_installed_bars_nobody, clear),
		cmocka_unit_test_setup(many_packages_do_not_displace_the_application, clear),
		cmocka_unit_test_setup(other_package_bans_after_a_migration_unless_the_node_has_run,
				       clear),
		cmocka_unit_test_setup(package_is_the_applications_own_if_one_proof_names_it,
				       clear),
		cmocka_unit_test_setup(full_list_keeps_the_schemas_of_its_packages, clear),
		cmocka_unit_test_setup(package_without_schemas_stays_a_ban, clear),
		cmocka_unit_test(proof_without_a_release_is_compared_by_its_version),
		cmocka_unit_test(stored_versions_keep_their_kinds),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
