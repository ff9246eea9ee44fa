/* See last_lines.h. */
#include "daemon/app/last_lines.h"

#include <pthread.h>
#include <time.h>
#include "conditions/inquiry.h"
#include "guarded.h"
#include "scope.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static bool is_ordered GUARDED_BY(lock);
static json_int_t since_s GUARDED_BY(lock);
static json_t *lines GUARDED_BY(lock);

json_t *fsd_last_lines_perform(const json_t *call)
{
	LOCK_SCOPE(lock);

	is_ordered = fsd_flag_at(call, "order");
	since_s = fsd_at(call, "age_ms")
			  ? time(NULL) - (time_t)(fsd_number_at(call, "age_ms") / 1000) - 1
			  : 0;
	return json_pack("{s:o*}", "lines", TAKE_POINTER(lines));
}

json_t *fsd_last_lines_answer(const json_t *request)
{
	LOCK_SCOPE(lock);

	if (is_ordered && json_is_array(fsd_at(request, "lines"))) {
		lines = json_deep_copy(fsd_at(request, "lines"));
		is_ordered = false;
	}
	return json_pack("{s:b, s:I}", "ordered", (int)is_ordered, "since_s", since_s);
}
