/* Which seeds draw which features, in both simulators.
 *
 * One more random draw changes the whole run of a seed. Tests and reports name seeds, so a new feature is drawn only from a
 * certain seed on. In scripts/simulate, `--set` forces it on a lower seed.
 */
#ifndef TESTS_SIM_SEEDS_H
#define TESTS_SIM_SEEDS_H

#define SIM_FIRST_TIEBREAKER_SEED 10000000
#define SIM_FIRST_SETTINGS_SEED 10000000
#define SIM_FIRST_SLOW_MACHINE_SEED 10000000
#define SIM_FIRST_HOUSEKEEPING_SEED 20000000
#define SIM_FIRST_REORDERING_SEED 4294967296
/* Removed backing files, renamed databases, and bits that flip beside commits and in side files. */
#define SIM_FIRST_EVERYDAY_SEED 4294967296

#endif
