#include "daemon/daemon.h"

#include <stdlib.h>
#include <string.h>
#include "base/stop.h"
#include "cluster_settings.h"
#include "core/admission.h"
#include "core/after_write.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/mapped.h"
#include "core/name_cache.h"
#include "core/request.h"
#include "core/settle.h"
#include "daemon/app/application.h"
#include "daemon/app/maintenance.h"
#include "daemon/app/shared_options.h"
#include "daemon/app/tours.h"
#include "daemon/archivers.h"
#include "daemon/control.h"
#include "daemon/facts.h"
#include "daemon/follow.h"
#include "daemon/host.h"
#include "daemon/leaving.h"
#include "daemon/lock_mode.h"
#include "daemon/machine_names.h"
#include "daemon/own_files.h"
#include "daemon/probe.h"
#include "daemon/questions.h"
#include "daemon/revoked.h"
#include "daemon/starts.h"
#include "daemon/wish.h"
#include "mount/clone.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "mount/session.h"
#include "mount/status_socket.h"
#include "ops/readers.h"

static void read_daemon(struct fsd *fs, struct fsd_readings *r)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	const struct fsd_daemon *d = fs->daemon;

	if (r->asks_members)
		fsd_ask_states(d->questions, r->raft.members, r->raft.member_count, states);
	for (unsigned i = 0; r->asks_members && i < r->raft.member_count; i++) {
		r->replies[i].is_disk_full = states[i].bits & FSD_IS_FULL;
		r->replies[i].is_drained =
			r->raft.members[i].is_self ? d->drained : states[i].bits & FSD_IS_DRAINED;
		memcpy(r->replies[i].zone, states[i].zone, FSD_ZONE_SIZE);
	}
	fsd_follow_state(d->follow, &r->follow);
	fsd_wish_state(d->wish, &r->wish);
	r->revoked = fsd_revoked_json(d->revoked);
	if (!r->is_for_status)
		return;
	r->is_drained = d->drained;
	r->lost_own_file = fsd_own_files_lost();
	r->config = d->config;
	r->missing_config = d->missing_config;
	r->is_config_empty = d->is_config_empty;
	r->starts = fsd_starts_json(fs, &r->raft);
	r->paths = fsd_paths_in_use(fs);
	r->facts = fsd_facts_json(&r->raft);
	fsd_shared_options_add_current(fs, &r->raft, r->facts);
	r->machines = fsd_machine_names_json(&r->raft, r->facts);
	r->tour = fsd_tours_json(fs, &r->raft, r->facts);
	r->locks = fsd_lock_mode_json(fs);
}

static void read_expected(struct fsd *fs, const struct rlog_status *status, struct fsd_expected *e)
{
	e->application = fsd_application_json(fs, status);
	e->maintenance = fsd_maintenance_json(fs);
	e->archivers = fsd_archivers_json(fs, status, e->is_informed);
	e->is_application_expected = fsd_application_is_expected(fs);
}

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
	d->http_fd = -1;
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
	fs->refills = fsd_errands_new(fsd_refusals_clean);
	fs->ahead = fsd_errands_new(fsd_ahead_store);
	fs->caught_up = fsd_errands_new(fsd_fresh_resume);
	fs->settling = fsd_settling_new();
	d->host = fsd_host_new();
	d->wish = fsd_wish_new(fs);
	d->follow = fsd_follow_new(fs);
	d->questions = fsd_questions_new(fs);
	d->events = fsd_events_new();
	d->monitor = (struct fsd_monitor){.fs = fs,
					  .events = d->events,
					  .identity = &d->identity,
					  .unmounted = &d->unmounted,
					  .read_daemon = read_daemon,
					  .read_expected = read_expected,
					  .quorum = fsd_control_quorum,
					  .why_leaving = fsd_leaving_reason,
					  .is_revoked_in_use = fsd_revoked_in_use};
	if (fs->stop && fs->numbers && fs->place && fs->clone && d->revoked && fs->admission &&
	    fs->inodes && fs->handles && fs->catch_up && fs->refusals && fs->refills && fs->ahead &&
	    fs->caught_up && fs->settling && d->host && d->wish && d->follow && d->questions &&
	    d->events && fsd_monitor_init(&d->monitor))
		return fs;
	return NULL; /* and with it the process ends */
}

void fsd_end_errands(struct fsd *fs)
{
	fsd_name_cache_stop(fs);
	fsd_errands_stop(fs->refusals); /* while the requests are served that they may wait for */
	fsd_errands_stop(fs->refills);
	fsd_errands_stop(fs->ahead);
	fsd_errands_stop(fs->caught_up);
	fsd_readers_stop();
	fsd_mapped_stop();
}

void fsd_end_session(struct fsd *fs)
{
	fsd_end_errands(fs);
	fsd_status_socket_close(fs);
	fsd_clone_drop(fs->clone);
	fsd_session_stop(fs);
}
