/* What the cluster remembers: walrepl's settings, for threads that may wait.
 *
 *   top.owner, top.mode    the mount point's "UID:GID" and octal permissions: core/top.h
 *   mode, mode.done        the mode, and the other values that all members share: daemon/mode.h
 *   application            an application is expected: daemon/app/application.h
 *   maintenance, restore   the reasons for which `run` stops its command: daemon/app/maintenance.h
 *   start                  changes with each `app start`: daemon/app/maintenance.h
 *   outdated               the application's versions that must not start: daemon/app/outdated.h
 *   replaced               the versions that `app exec` has replaced: daemon/app/outdated.h
 *   timers                 when each persistent timer last elapsed: daemon/app/timers.h
 *   options                which options of setup are current: daemon/app/shared_options.h
 *   ran                    when the application last ran on each server: daemon/app/run_history.h
 *   tour                   the last tour, and the failed visits: daemon/app/tours.h
 *   url                    how the URL of setup has answered: daemon/app/url.h
 *   clients                the member that clients reach: daemon/app/clients.h
 *   unclaimed              the members that have failed to claim the clients: daemon/app/clients.h
 *   archiver.0 ... .7      the directories of the expected archivers: daemon/archivers.h
 */
#ifndef FUSEFS_DAEMON_SETTINGS_H
#define FUSEFS_DAEMON_SETTINGS_H

#include "cluster_settings.h"
#include "mount/mount.h"

#define FSD_SETTING_SIZE WREP_SETTING_SIZE

/* As wrep_setting_get(). [any thread, no lock of walrepl held] */
bool fsd_setting_get(const struct fsd *fs, const char *name, char out[FSD_SETTING_SIZE]);

/* As wrep_setting_set(), but waits for the outcome, at most the commit timeout. Returns 0 or -errno. [any thread that may wait] */
int fsd_setting_set(struct fsd *fs, const char *name, const char *value);
/* The same for wrep_setting_replace(). */
int fsd_setting_replace(struct fsd *fs, const char *name, const char *value, uint64_t version);

/* The cause and the remedy for an error of fsd_setting_set(), as a constant text. */
const char *fsd_setting_strerror(int rv);

#endif
