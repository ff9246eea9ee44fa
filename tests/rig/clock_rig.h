/* A clock for the product that runs only while the test's thread waits, and by at most 20 ms for each wait. So a busy
 * machine cannot make one of the product's time limits pass between two steps of a test.
 *
 * This file is linked in the place of raftlog/base/clock.c, and with --wrap=usleep. The test's thread must wait
 * only in usleep() or in the product, never in pthread_join(). */
#ifndef TESTS_RIG_CLOCK_RIG_H
#define TESTS_RIG_CLOCK_RIG_H

/* The clock leaps forward. */
void pass_time(unsigned ms);

#endif
