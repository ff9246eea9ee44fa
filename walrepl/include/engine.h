/* The SQLite that is compiled into walrepl. Applications use their own. [any thread] */
#ifndef WALREPL_ENGINE_H
#define WALREPL_ENGINE_H

/* The version of the daemon's own SQLite, as a constant text such as "3.50.4". */
const char *wrep_sqlite_version(void);

#endif
