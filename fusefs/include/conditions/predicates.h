/* The predicates of table.c, by file. */
#ifndef FUSEFS_CONDITIONS_PREDICATES_H
#define FUSEFS_CONDITIONS_PREDICATES_H

#include "conditions/inquiry.h"

/* address.c */
void fsd_find_address_missing(struct fsd_inquiry *q);
void fsd_find_address_taken(struct fsd_inquiry *q);
void fsd_find_address_unusable(struct fsd_inquiry *q);
void fsd_find_address_unit_stopped(struct fsd_inquiry *q);
void fsd_find_address_holder_missing(struct fsd_inquiry *q);
void fsd_find_addresses_differ(struct fsd_inquiry *q);

/* application.c */
void fsd_find_application_down(struct fsd_inquiry *q);
void fsd_find_maintenance(struct fsd_inquiry *q);
void fsd_find_restore_unfinished(struct fsd_inquiry *q);
void fsd_find_application_failed(struct fsd_inquiry *q);
void fsd_find_part_down(struct fsd_inquiry *q);
void fsd_find_url_down(struct fsd_inquiry *q);
void fsd_find_claim_failed(struct fsd_inquiry *q);
void fsd_find_run_missing(struct fsd_inquiry *q);
void fsd_find_no_standby(struct fsd_inquiry *q);

/* archives.c */
void fsd_find_archive_damaged(struct fsd_inquiry *q);
void fsd_find_archive_lost_history(struct fsd_inquiry *q);
void fsd_find_archiver_stopped(struct fsd_inquiry *q);
void fsd_find_archiver_failing(struct fsd_inquiry *q);
void fsd_find_archive_behind(struct fsd_inquiry *q);
void fsd_find_archive_disk_low(struct fsd_inquiry *q);
void fsd_find_archive_shared(struct fsd_inquiry *q);
void fsd_find_archive_unattended(struct fsd_inquiry *q);

/* databases.c */
void fsd_find_database_damaged(struct fsd_inquiry *q);
void fsd_find_reader_delays(struct fsd_inquiry *q);
void fsd_find_repair_failed(struct fsd_inquiry *q);
void fsd_find_repair_runs(struct fsd_inquiry *q);
void fsd_find_repair_waits(struct fsd_inquiry *q);
void fsd_find_encryption_refused(struct fsd_inquiry *q);
void fsd_find_wal_grows(struct fsd_inquiry *q);
void fsd_find_writes_uncommitted(struct fsd_inquiry *q);
void fsd_find_commit_missed(struct fsd_inquiry *q);
void fsd_find_cannot_open(struct fsd_inquiry *q);
void fsd_find_revoked_in_use(struct fsd_inquiry *q);
void fsd_find_revoked_held(struct fsd_inquiry *q);
void fsd_find_assumes_one_machine(struct fsd_inquiry *q);
void fsd_find_damage_found(struct fsd_inquiry *q);

/* members.c */
void fsd_find_split(struct fsd_inquiry *q);
void fsd_find_predecessor_runs(struct fsd_inquiry *q);
void fsd_find_too_few_voters(struct fsd_inquiry *q);
void fsd_find_majority_at_risk(struct fsd_inquiry *q);
void fsd_find_too_few_servers(struct fsd_inquiry *q);
void fsd_find_member_gone(struct fsd_inquiry *q);
void fsd_find_port_closed(struct fsd_inquiry *q);
void fsd_find_handshake_refused(struct fsd_inquiry *q);
void fsd_find_voter_unhealthy(struct fsd_inquiry *q);
void fsd_find_tiebreaker_leads(struct fsd_inquiry *q);
void fsd_find_plain_tcp(struct fsd_inquiry *q);
void fsd_find_secrets_conflict(struct fsd_inquiry *q);
void fsd_find_mode_changing(struct fsd_inquiry *q);
void fsd_find_settings_differ(struct fsd_inquiry *q);
void fsd_find_mounts_differ(struct fsd_inquiry *q);
void fsd_find_commit_unconfirmed(struct fsd_inquiry *q);
void fsd_find_versions_differ(struct fsd_inquiry *q);
void fsd_find_format_held(struct fsd_inquiry *q);

/* notifier.c */
void fsd_find_notifier_stopped(struct fsd_inquiry *q);
void fsd_find_notify_failed(struct fsd_inquiry *q);

/* node.c */
void fsd_find_disk_hung(struct fsd_inquiry *q);
void fsd_find_request_stuck(struct fsd_inquiry *q);
void fsd_find_removed(struct fsd_inquiry *q);
void fsd_find_no_leader(struct fsd_inquiry *q);
void fsd_find_catching_up(struct fsd_inquiry *q);
void fsd_find_mount_lost(struct fsd_inquiry *q);
void fsd_find_disk_full(struct fsd_inquiry *q);
void fsd_find_disk_low(struct fsd_inquiry *q);
void fsd_find_reads_stale(struct fsd_inquiry *q);
void fsd_find_writer_waits(struct fsd_inquiry *q);
void fsd_find_lock_blocks(struct fsd_inquiry *q); /* holders.c */
void fsd_find_certificate_expires(struct fsd_inquiry *q);
void fsd_find_secret_unusable(struct fsd_inquiry *q);
void fsd_find_drained(struct fsd_inquiry *q);
void fsd_find_config_missing(struct fsd_inquiry *q);
void fsd_find_config_empty(struct fsd_inquiry *q);
void fsd_find_own_file_lost(struct fsd_inquiry *q);
void fsd_find_restart_pending(struct fsd_inquiry *q);
void fsd_find_daemon_older(struct fsd_inquiry *q);

/* options.c */
void fsd_find_options_differ(struct fsd_inquiry *q);
void fsd_find_tiebreaker_options_differ(struct fsd_inquiry *q);
void fsd_find_setup_unfinished(struct fsd_inquiry *q);

/* standby.c */
void fsd_find_standby_unfit(struct fsd_inquiry *q);
void fsd_find_leader_unfit(struct fsd_inquiry *q);
void fsd_find_standby_failed(struct fsd_inquiry *q);
void fsd_find_standby_differs(struct fsd_inquiry *q);
void fsd_find_packages_not_compared(struct fsd_inquiry *q);
void fsd_find_unit_disabled(struct fsd_inquiry *q);

/* state.c */
void fsd_find_state_undecided(struct fsd_inquiry *q);

/* tours.c */
void fsd_find_tour_failed(struct fsd_inquiry *q);
void fsd_find_name_stays(struct fsd_inquiry *q);
void fsd_find_tour_overdue(struct fsd_inquiry *q);

/* uses.c */
void fsd_find_standby_port_taken(struct fsd_inquiry *q);
void fsd_find_standby_lacks_path(struct fsd_inquiry *q);
void fsd_find_configuration_differs(struct fsd_inquiry *q);

/* Is the "problem" of this entry of "archives" only that it also holds another cluster's files? Its archiver works then. */
bool fsd_archive_is_only_shared(const json_t *archive);

#endif
