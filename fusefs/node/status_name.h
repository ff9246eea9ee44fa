/* How the commands find the status socket (mount/status_socket.h). */
#ifndef FUSEFS_STATUS_NAME_H
#define FUSEFS_STATUS_NAME_H

#define FSD_STATUS_SOCKET ".dqlitefs-status" /* in the top directory of the mount */
#define FSD_STATUS_SOCKET_ID 3		     /* its inode number, below those of mount/numbers.h */

#endif
