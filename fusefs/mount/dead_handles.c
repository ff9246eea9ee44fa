/* See dead_handles.h. */
#include "mount/dead_handles.h"

#include <ctype.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "base/json.h"
#include "base/values.h"
#include "mount/numbers.h"
#include "scope.h"

uint64_t fsd_ticks_now(void)
{
	const uint64_t per_second = (uint64_t)sysconf(_SC_CLK_TCK);
	struct timespec t;

	clock_gettime(CLOCK_BOOTTIME, &t);
	return (uint64_t)t.tv_sec * per_second + (uint64_t)t.tv_nsec * per_second / 1000000000;
}

/* The process's ID in its own PID namespace, which is the same for every observer. It ends the line "NSpid". 0: not known. */
static uint64_t innermost_pid(const struct fsd_process *process)
{
	AUTO_FREE char *status = NULL;
	uint64_t pid = 0;

	fsd_process_read_all(process->pid, "status", &status);
	for (char *at = (char *)fsd_process_field(status, "NSpid");
	     isdigit((unsigned char)at[*at == '\t']);)
		pid = strtoull(at, &at, 10);
	return pid;
}

static int describe_user(const struct fsd_process *process, void *arg)
{
	json_object_set_new(arg, "user_pid", fsd_number_json(innermost_pid(process)));
	json_object_set_new(arg, "user_ticks", fsd_number_json(process->started_ticks));
	return 0;
}

json_t *fsd_dead_handle_json(const struct fsd_dead_handle *handle)
{
	json_t *json =
		json_pack("{s:o, s:o, s:b, s:o}", "device", fsd_number_json(handle->file.device),
			  "inode", fsd_number_json(handle->file.inode), "writable",
			  (int)handle->file.is_writable, "alone_ticks",
			  fsd_number_json(handle->alone_ticks));

	if (json && handle->user > 0)
		fsd_process_visit(handle->user, describe_user, json);
	return json;
}

bool fsd_dead_handle_is(const json_t *handle, const struct fsd_process *process,
			const struct fsd_open_file *file)
{
	if (file->is_path || file->device != fsd_number_at(handle, "device") ||
	    (file->inode & ~FSD_LOST_ITS_NAME) != fsd_number_at(handle, "inode") ||
	    file->is_writable != fsd_flag_at(handle, "writable"))
		return false;
	return process->started_ticks < fsd_number_at(handle, "alone_ticks") ||
	       (process->started_ticks == fsd_number_at(handle, "user_ticks") &&
		innermost_pid(process) == fsd_number_at(handle, "user_pid"));
}

void fsd_dead_handles_doubt(json_t *handles, uint64_t ticks)
{
	FSD_EACH(handle, handles)
		if (fsd_number_at(handle, "alone_ticks") <= ticks)
			json_object_set_new(handle, "alone_ticks", fsd_number_json(0));
}

struct taking {
	json_t *handles;
	const struct fsd_process *process;
};

static void take(const struct fsd_open_file *file, void *arg)
{
	const struct taking *t = arg;

	for (size_t i = json_array_size(t->handles); i-- > 0;)
		if (fsd_dead_handle_is(json_array_get(t->handles, i), t->process, file))
			json_array_remove(t->handles, i);
}

bool fsd_dead_handles_take(json_t *handles, const struct fsd_process *process)
{
	const size_t count = json_array_size(handles);

	if (count)
		fsd_process_descriptors(process, take, &(struct taking){handles, process});
	return json_array_size(handles) < count;
}
