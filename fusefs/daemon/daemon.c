#include "daemon/daemon.h"

#include <stdlib.h>
#include "core/admission.h"
#include "core/after_write.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/kept.h"
#include "core/mapped.h"
#include "core/request.h"
#include "core/settle.h"
#include "daemon/events.h"
#include "daemon/follow.h"
#include "daemon/hasty.h"
#include "daemon/history.h"
#include "daemon/host.h"
#include "daemon/installed.h"
#include "daemon/questions.h"
#include "daemon/revoked.h"
#include "daemon/vitals.h"
#include "daemon/watch.h"
#include "daemon/wish.h"
#include "mount/clone.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "mount/session.h"
#include "mount/status_socket.h"
#include "node/stop.h"
#include "ops/ops.h"

struct fsd *fsd_new(void)
{
	struct fsd *fs = calloc(1, sizeof(*fs));
	struct fsd_daemon *d = calloc(1, sizeof(*d));

	if (!fs || !d) {
		free(fs);
		free(d);
		return NULL;
	}
	fs->daemon = d;
	fs->data_fd = fs->top_fd = d->state_fd = fs->shm_fd = d->lock_fd = fs->status_fd = -1;
	fsd_installed_init();
	fs->stop = fsd_stop_new();
	fs->numbers = fsd_numbers_new();
	fs->place = fsd_place_new();
	fs->clone = fsd_clone_new();
	d->revoked = fsd_revoked_new(fs);
	fs->admission = fsd_admission_new();
	fs->inodes = fsd_inodes_new();
	fs->handles = fsd_handles_new();
	fs->catch_up = fsd_catch_up_new();
	fs->refusals = fsd_errands_new(fsd_refusals_clean);
	fs->ahead = fsd_errands_new(fsd_ahead_store);
	fs->caught_up = fsd_errands_new(fsd_fresh_resume);
	fs->settling = fsd_settling_new();
	d->host = fsd_host_new();
	d->hasty = fsd_hasty_new(fs);
	d->wish = fsd_wish_new(fs);
	d->follow = fsd_follow_new(fs);
	d->questions = fsd_questions_new(fs);
	d->events = fsd_events_new();
	d->watch = fsd_watch_new(fs);
	d->vitals = fsd_vitals_new(fs);
	d->history = fsd_history_new(fs);
	if (fs->stop && fs->numbers && fs->place && fs->clone && d->revoked && fs->admission &&
	    fs->inodes && fs->handles && fs->catch_up && fs->refusals && fs->ahead &&
	    fs->caught_up && fs->settling && d->host && d->hasty && d->wish && d->follow &&
	    d->questions && d->events && d->watch && d->vitals && d->history)
		return fs;
	return NULL; /* and with it the process ends */
}

void fsd_end_session(struct fsd *fs)
{
	fsd_kept_stop(fs);
	fsd_errands_stop(fs->refusals); /* while the requests are served that they may wait for */
	fsd_errands_stop(fs->ahead);
	fsd_errands_stop(fs->caught_up);
	fsd_mapped_stop();
	fsd_status_socket_close(fs);
	fsd_clone_drop(fs->clone);
	fsd_session_stop(fs);
}
