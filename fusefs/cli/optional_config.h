/* Finds the file of `--config -/PATH`, which need not exist.
 *
 * The unit dqlitefs@.service names that file after its instance, where systemd has escaped the mount
 * point: /srv/my-app is "srv-my\x2dapp" (systemd.unit(5)). People write srv-my-app.conf.
 */
#ifndef FUSEFS_OPTIONAL_CONFIG_H
#define FUSEFS_OPTIONAL_CONFIG_H

/* Returns `path` if it exists; else the same name with each \xNN decoded, in a static buffer, if that
 * exists; else NULL. A broken symbolic link exists, so that reading it fails. One line on stderr
 * reports that neither name exists, or that both do. */
const char *fsd_optional_config_find(const char *path);

#endif
