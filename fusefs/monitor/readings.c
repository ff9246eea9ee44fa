/* Takes the readings (readings.h). */
#include <stdlib.h>
#include "core/catch_up.h"
#include "monitor/internal.h"

void fsd_readings_take(const struct fsd_monitor *m, struct fsd_readings *r)
{
	struct fsd *fs = m->fs;
	struct wrep *w = fs->wrep;

	r->is_listed = r->lists_databases &&
		       !wrep_databases(w, &r->databases, &r->database_count, &r->files);
	rlog_status(wrep_log(w), &r->raft);
	wrep_health(w, &r->health);
	rlog_tls_state(m->tls, &r->tls);
	if (r->tls.has_certificates)
		rlog_tls_expiry(m->tls, &r->expiry);
	if (r->is_for_status) {
		r->opens_wait_for = fsd_opens_reason(fs);
		r->leads = wrep_leads(w);
		r->can_write =
			!fs->read_only && !fs->removed && wrep_is_ready(w) && wrep_may_write(w);
	}
	m->read_daemon(fs, r);
	r->is_troubled = fsd_monitor_trouble(m, &r->trouble);
	wrep_delegations_count(w, &r->delegations);
	r->is_delegating = wrep_delegating(w);
	wrep_reads_status(w, &r->reads);
	r->commit_delays = wrep_commit_delays(w);
	r->log_write_delays = rlog_write_delays(wrep_log(w));
	r->archives = fsd_archives_json(m->state_fd);
}

void fsd_readings_clear(struct fsd_readings *r)
{
	free(r->databases);
	json_decref(r->archives);
	json_decref(r->revoked);
	json_decref(r->application);
	json_decref(r->paths);
	json_decref(r->locks);
}
