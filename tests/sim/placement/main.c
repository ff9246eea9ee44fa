/* The command line of the placement simulator. See model.h. */
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "model.h"

#define FINDINGS_MAX 10

static const char usage[] =
	"usage: dqlitefs-placement [--states] [--first N] [--seeds COUNT] [--trace] [--plant NAME]\n"
	"       dqlitefs-placement --plants\n"
	"With --states, the numbers name the states of three members, by default all of them.\n";

static const char *const plants[PLANTS] = {[DRAINED_NEVER_TRIES] = "drained-never-tries",
					   [UNFIT_NEVER_TRIES] = "unfit-never-tries",
					   [ANY_PACKAGE_BANS] = "any-package-bans",
					   [REPLACED_VERSION_STARTS] = "replaced-version-starts",
					   [START_WITHOUT_LIMIT] = "start-without-limit",
					   [STOP_WITHOUT_LIMIT] = "stop-without-limit",
					   [NO_WATCHDOG] = "no-watchdog",
					   [TURNS_FORGOTTEN] = "turns-forgotten",
					   [DOUBTS_NOT_SHARED] = "doubts-not-shared",
					   [ADDRESSES_NOT_COMPARED] = "addresses-not-compared",
					   [PART_FAILS_THE_WHOLE] = "part-fails-the-whole",
					   [READY_BY_RUN_ALONE] = "ready-by-run-alone",
					   [CLAIM_NOT_TRIED] = "claim-not-tried",
					   [CLIENTS_FORGOTTEN] = "clients-forgotten",
					   [NO_TURN_TO_CLAIM] = "no-turn-to-claim",
					   [CLAIMS_FORGOTTEN] = "claims-forgotten"};

struct options {
	uint64_t first, count;
	bool enumerates, is_traced;
	enum plant plant;
};

void trace(const struct cluster *c, const struct member *m, const char *event)
{
	if (c->is_traced)
		printf("%8.1f s  %c%c %s\n", (double)c->now_ms / 1000, m ? 'm' : ' ',
		       m ? '0' + (int)m->id : ' ', event);
}

static _Noreturn void refuse(void)
{
	fputs(usage, stderr);
	exit(2);
}

static uint64_t parse_number(const char *text)
{
	if (!text[0] || text[strspn(text, "0123456789")])
		refuse();
	return strtoull(text, NULL, 10);
}

static enum plant parse_plant(const char *name)
{
	for (enum plant plant = NO_PLANT + 1; plant < PLANTS; plant++)
		if (!strcmp(name, plants[plant]))
			return plant;
	refuse();
}

static struct options parse(int argc, char **argv)
{
	static const struct option known[] = {{"first", required_argument, NULL, 'f'},
					      {"seeds", required_argument, NULL, 'n'},
					      {"plant", required_argument, NULL, 'p'},
					      {"plants", no_argument, NULL, 'l'},
					      {"states", no_argument, NULL, 's'},
					      {"trace", no_argument, NULL, 't'},
					      {0}};
	struct options o = {.first = 1};

	for (int option; (option = getopt_long(argc, argv, "", known, NULL)) != -1;)
		switch (option) {
		case 'f':
			o.first = parse_number(optarg);
			break;
		case 'n':
			o.count = parse_number(optarg);
			break;
		case 'p':
			o.plant = parse_plant(optarg);
			break;
		case 's':
			o.enumerates = true;
			break;
		case 't':
			o.is_traced = true;
			break;
		case 'l':
			for (enum plant plant = NO_PLANT + 1; plant < PLANTS; plant++)
				puts(plants[plant]);
			exit(0);
		default:
			refuse();
		}
	if (optind < argc)
		refuse();
	if (!o.count)
		o.count = o.enumerates && !o.is_traced ? state_count() : 1;
	return o;
}

int main(int argc, char **argv)
{
	const struct options o = parse(argc, argv);
	uint64_t played = 0, running = 0;
	unsigned findings = 0;

	for (; played < o.count && findings < FINDINGS_MAX; played++) {
		const uint64_t number = o.first + played;
		struct cluster c = {.random = number, .plant = o.plant, .is_traced = o.is_traced};

		if (o.enumerates)
			enter_state(&c, number);
		else
			play_history(&c);
		if (check_outcome(&c)) {
			running++;
			check_readiness(&c);
		}
		findings += c.finding != NULL;
		if (c.finding)
			printf("%s; to repeat it: %s--first %" PRIu64 " --trace\n", c.finding,
			       o.enumerates ? "--states " : "", number);
	}
	printf("%" PRIu64 " histories, of which %" PRIu64 " end with a running application\n",
	       played, running);
	/* A run counts as one test, so that its many histories do not drown the other tests in the totals. */
	printf("%d passed, %u failed\n", !findings, findings);
	return findings > 0;
}
