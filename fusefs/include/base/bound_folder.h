/* The folder at the top of a mount from which root binds further directories to their paths (client/layout.h). */
#ifndef FUSEFS_BASE_BOUND_FOLDER_H
#define FUSEFS_BASE_BOUND_FOLDER_H

#define FSD_LAYOUT_HIDDEN ".bound-by-dqlitefs"

#endif
