/* A preloaded library: time() is a day behind while the file $DAY_BACK exists. */
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define DAY_S 86400

time_t time(time_t *timer)
{
	const char *file = getenv("DAY_BACK");
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	if (file && !access(file, F_OK))
		now.tv_sec -= DAY_S;
	if (timer)
		*timer = now.tv_sec;
	return now.tv_sec;
}
