/* The version of this program. meson.build reads it here. */
#ifndef FUSEFS_VERSION_H
#define FUSEFS_VERSION_H

#define FSD_VERSION "0.10.0"

#endif
