/* SELinux's labels of files, such as "system_u:object_r:var_lib_t:s0", asked of the kernel without libselinux. [any thread] */
#ifndef FUSEFS_BASE_SELINUX_H
#define FUSEFS_BASE_SELINUX_H

#define FSD_SELINUX_LABEL_SIZE 256

enum fsd_selinux_mode { FSD_SELINUX_OFF, FSD_SELINUX_PERMISSIVE, FSD_SELINUX_ENFORCING };

/* It counts as off in a container that may not change it. */
enum fsd_selinux_mode fsd_selinux_mode(void);

/* Has the kernel loaded a policy? Only then does it accept a label for a mount. This also holds in a container. */
bool fsd_selinux_has_policy(void);

/* Reads the label of `path`, without following a link at its end. False if it has none. */
bool fsd_selinux_label_of(const char *path, char out[FSD_SELINUX_LABEL_SIZE]);

/* Does this machine's policy know the label? Needs root. */
bool fsd_selinux_knows(const char *label);

/* Gives the new file or directory `fd` the label of `model`. It keeps its inherited label if SELinux is off or refuses, if `model` is
 * missing, or if that lies in a FUSE mount without a label. */
void fsd_selinux_copy_label(const char *model, int fd);

#endif
