/* When an archiver counts as gone, and its archive as behind. */
#ifndef FUSEFS_BASE_ARCHIVE_H
#define FUSEFS_BASE_ARCHIVE_H

/* An archiver reports every second, and every ten while its disk fails. */
#define FSD_ARCHIVER_SILENT_MS 30000
#define FSD_ARCHIVE_BEHIND_SECONDS 60 /* beyond the interval */

#endif
