/* The notifiers' policy, for three machines on a fake clock. Each look sees what the others reported one step before. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "notify/cluster_state.h"
#include "notify/policy.h"

enum { MACHINES = 3, STEP_SECONDS = 5, MINUTE = 60, HOUR = 3600, DAY = 86400 };
enum { HEALTHY = 0, GONE_1 = 1, GONE_2 = 2, AT_RISK = 4, DISK_LOW = 8 };

static const struct fsd_notify_problem faults[] = {{.key = 2, .node = 1, .delays = 1},
						   {.key = 4, .node = 2, .delays = 1},
						   {.key = 7, .delays = 1, .follows_absence = true},
						   {.key = 8, .node = 3, .delays = 1}};

static struct {
	struct fsd_notify_policy policies[MACHINES];
	uint64_t now_ms, away;
	bool is_touring;
	unsigned broken, attempts; /* a bit for each machine whose command fails */
	char messages[256];	   /* Problem, Better or Daily */
} world;

static struct fsd_notify_cluster_state sight_of(unsigned machine, unsigned present)
{
	struct fsd_notify_cluster_state s = {.away = {world.away},
					     .away_count = world.away != 0,
					     .is_touring = world.is_touring};

	for (unsigned i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
		if (present & 1u << i)
			s.problems[s.problem_count++] = faults[i];
	for (unsigned m = 0; m < MACHINES; m++) {
		const struct fsd_notify_told told =
			fsd_notify_last(&world.policies[m], world.now_ms);

		if (told.serial > s.told.serial)
			s.told = told;
		s.other_claims |= m != machine && world.policies[m].turn;
		s.other_wins |= m < machine && world.policies[m].turn;
	}
	return s;
}

static void look(unsigned machine, const struct fsd_notify_cluster_state *observed)
{
	struct fsd_notify_policy *p = &world.policies[machine];
	const enum fsd_notify_reason reason = fsd_notify_decide(p, observed, world.now_ms);
	const bool works = !(world.broken & 1u << machine);

	if (reason == FSD_NOTIFY_NOTHING)
		return;
	world.attempts++;
	fsd_notify_sent(p, works, world.now_ms);
	assert_true(strlen(world.messages) + 1 < sizeof(world.messages));
	if (works)
		world.messages[strlen(world.messages)] = " PBD"[reason];
}

/* Returns all messages so far. A machine that is gone loses its memory. */
static const char *pass(unsigned seconds, unsigned present)
{
	for (unsigned step = 0; step < 2 * seconds / STEP_SECONDS; step++) {
		struct fsd_notify_cluster_state sights[MACHINES];

		/* The look after a claim comes a second later. */
		world.now_ms += (step % 2 ? 1 : STEP_SECONDS - 1) * UINT64_C(1000);
		for (unsigned m = 0; m < MACHINES; m++)
			sights[m] = sight_of(m, present);
		for (unsigned m = 0; m < MACHINES; m++) {
			world.policies[m].delay_ms = MINUTE * UINT64_C(1000);
			if (present & (GONE_1 | GONE_2) & 1u << m)
				world.policies[m] = (struct fsd_notify_policy){0};
			else
				look(m, &sights[m]);
		}
	}
	return world.messages;
}

static int reset(void **state)
{
	(void)state;
	memset(&world, 0, sizeof(world));
	return 0;
}

static void outage_is_told_once_then_daily_then_at_its_end(void **state)
{
	(void)state;
	assert_string_equal(pass(2 * DAY, HEALTHY), "");
	assert_string_equal(pass(MINUTE, GONE_1 | AT_RISK), "");
	assert_string_equal(pass(10, GONE_1 | AT_RISK), "P");
	assert_string_equal(pass(2 * DAY + HOUR, GONE_1 | AT_RISK), "PDD");
	assert_string_equal(pass(MINUTE - STEP_SECONDS, HEALTHY), "PDD");
	assert_string_equal(pass(10, HEALTHY), "PDDB");
	assert_string_equal(pass(2 * DAY, HEALTHY), "PDDB");
}

static void second_problem_is_told_although_the_sender_died(void **state)
{
	(void)state;
	assert_string_equal(pass(HOUR, DISK_LOW), "P");
	assert_string_equal(pass(HOUR, DISK_LOW | GONE_1 | AT_RISK), "PP");
	assert_string_equal(pass(HOUR, DISK_LOW), "PPB");
	assert_string_equal(pass(HOUR, HEALTHY), "PPBB");
}

static void recovery_in_stages_gives_one_message(void **state)
{
	(void)state;
	pass(HOUR, DISK_LOW | AT_RISK);
	pass(30, DISK_LOW);
	assert_string_equal(pass(HOUR, HEALTHY), "PB");
}

static void rolling_reboots_are_silent_until_a_machine_stays_away(void **state)
{
	(void)state;
	for (unsigned round = 0; round < 10; round++) {
		world.away = 1 + round % 2;
		pass(5 * MINUTE, (unsigned)world.away | AT_RISK);
		world.away = 0;
		pass(40, AT_RISK);
		pass(10, HEALTHY);
	}
	world.away = 1;
	assert_string_equal(pass(9 * MINUTE, GONE_1 | AT_RISK), "");
	assert_string_equal(pass(70, GONE_1 | AT_RISK), "P");
}

static void tour_is_told_once_at_its_end_or_when_it_drags_on(void **state)
{
	(void)state;
	world.is_touring = true;
	pass(3 * MINUTE, AT_RISK);
	world.is_touring = false;
	assert_string_equal(pass(HOUR, HEALTHY), "");

	world.is_touring = true;
	pass(3 * MINUTE, DISK_LOW);
	pass(3 * MINUTE, DISK_LOW | AT_RISK);
	world.is_touring = false;
	assert_string_equal(pass(HOUR, DISK_LOW | AT_RISK), "P");
	assert_string_equal(pass(HOUR, HEALTHY), "PB");

	world.is_touring = true;
	assert_string_equal(pass(9 * MINUTE, AT_RISK), "PB");
	assert_string_equal(pass(70, AT_RISK), "PBP");
}

/* Lets one notifier see the critical condition `name`, or none for NULL, while a member has these `facts`. Returns all messages. */
static const char *pass_with_facts(unsigned seconds, const char *name, const char *facts)
{
	json_auto_t *status = json_pack("{s:s, s:[{s:s}], s:{s:o}}", "node", "1", "members", "node",
					"1", "facts", "1", json_loads(facts, 0, NULL));
	json_auto_t *conditions =
		name ? json_pack("[{s:s, s:s}]", "name", name, "severity", "critical")
		     : json_array();
	struct fsd_notify_cluster_state observed;

	world.policies[0].delay_ms = MINUTE * UINT64_C(1000);
	fsd_notify_see(status, conditions, NULL, &observed);
	for (unsigned i = 0; i < seconds; i++) {
		world.now_ms += 1000;
		look(0, &observed);
	}
	return world.messages;
}

static void upgrade_is_silent_unless_it_drags_on_or_leaves_the_application_stopped(void **state)
{
	const char *executes = "{\"exec\": {}}", *banned = "{\"application\": {\"banned\": true}}";

	(void)state;
	for (unsigned upgrades = 0; upgrades < 4; upgrades++) {
		pass_with_facts(2 * MINUTE, "no-standby", executes);
		pass_with_facts(3 * MINUTE, "no-standby", banned);
		pass_with_facts(STEP_SECONDS, "no-standby", "{}");
		assert_string_equal(pass_with_facts(MINUTE, NULL, "{}"), "");
	}
	assert_string_equal(pass_with_facts(9 * MINUTE, "no-standby", banned), "");
	assert_string_equal(pass_with_facts(70, "no-standby", banned), "P");
	assert_string_equal(pass_with_facts(HOUR, NULL, "{}"), "PB");
	assert_string_equal(pass_with_facts(3 * MINUTE, "maintenance", executes), "PB");
	assert_string_equal(pass_with_facts(70, "maintenance", banned), "PBP");
	assert_string_equal(pass_with_facts(70, "application-down", banned), "PBPP");
}

static void reboot_does_not_excuse_another_machine(void **state)
{
	(void)state;
	world.away = 1;
	assert_string_equal(pass(70, GONE_1 | GONE_2 | AT_RISK), "P");
}

static void flapping_neither_floods_nor_stays_silent(void **state)
{
	static const struct {
		unsigned on_seconds, off_seconds;
		const char *messages;
	} cases[] = {{20, 20, "PB"},
		     {20, 200, "PB"},
		     {90, 20, "PB"},
		     {90, 90, "PBPBPB"},
		     {5, 20, "PB"}};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		reset(state);
		for (unsigned round = 0; round < 100; round++) {
			pass(cases[i].on_seconds, DISK_LOW | AT_RISK);
			pass(cases[i].off_seconds, HEALTHY);
		}
		assert_string_equal(pass(16 * MINUTE, HEALTHY), cases[i].messages);
	}
}

static void different_faults_in_a_row_do_not_flap(void **state)
{
	static const unsigned row[] = {GONE_1, GONE_2, DISK_LOW, GONE_1};

	(void)state;
	for (size_t i = 0; i < sizeof(row) / sizeof(row[0]); i++) {
		pass(80, row[i] | AT_RISK);
		pass(80, HEALTHY);
	}
	assert_string_equal(world.messages, "PBPBPBPB");
}

static void failed_command_is_replaced_or_retried(void **state)
{
	(void)state;
	world.broken = 3;
	assert_string_equal(pass(100, DISK_LOW), "P");
	world.broken = 7;
	assert_string_equal(pass(HOUR, HEALTHY), "P");
	assert_in_range(world.attempts, 10, 40);
	world.broken = 0;
	assert_string_equal(pass(16 * MINUTE, HEALTHY), "PB");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(outage_is_told_once_then_daily_then_at_its_end, reset),
		cmocka_unit_test_setup(second_problem_is_told_although_the_sender_died, reset),
		cmocka_unit_test_setup(recovery_in_stages_gives_one_message, reset),
		cmocka_unit_test_setup(rolling_reboots_are_silent_until_a_machine_stays_away,
				       reset),
		cmocka_unit_test_setup(tour_is_told_once_at_its_end_or_when_it_drags_on, reset),
		cmocka_unit_test_setup(
			upgrade_is_silent_unless_it_drags_on_or_leaves_the_application_stopped,
			reset),
		cmocka_unit_test_setup(reboot_does_not_excuse_another_machine, reset),
		cmocka_unit_test(flapping_neither_floods_nor_stays_silent),
		cmocka_unit_test_setup(different_faults_in_a_row_do_not_flap, reset),
		cmocka_unit_test_setup(failed_command_is_replaced_or_retried, reset),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
