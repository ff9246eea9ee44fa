/* Sets the content of a data directory aside if the directory itself cannot be renamed, because it is a mount point.
 *
 * The content moves to DATA/.dqlitefs/before-undo, which is then a whole data directory. A new node refuses or removes unknown
 * files anywhere else on that file system.
 */
#ifndef COMMANDS_SETUP_DATA_OLD_DATA_H
#define COMMANDS_SETUP_DATA_OLD_DATA_H

/* An unused path in `data` for its content. It lasts as long as the process. */
const char *fsd_old_data_name(const char *data);

/* Moves the content of a stopped node's `data` to that path. It continues an interrupted move. False after an error message. */
bool fsd_old_data_move(const char *data, const char *aside);

/* Does `data` hold nothing but what was set aside? False also if it cannot be read. Prints nothing. */
bool fsd_old_data_is_all(const char *data);

#endif
