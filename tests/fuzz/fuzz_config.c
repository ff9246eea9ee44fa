/* What `mount` is configured with. An input is read as a configuration file, as the option list of
 * fstab, and as the file of --secret. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/secret.h"
#include "cli/command.h"
#include "cli/config.h"
#include "cli/mount_helper.h"
#include "fuzz.h"

static bool take(void *arg, int option, char *value)
{
	MUST(!value || !strchr(value, '\n'));
	return option != '?';
}

static bool reads_as_file(const uint8_t *input, size_t len)
{
	const struct fsd_config config = {.command = fsd_command_find("mount"), .take = take};
	const int fd = fuzz_file(input, len);
	char path[32];
	bool accepted;

	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	accepted = fsd_config_read(&config, path);
	close(fd);
	return accepted;
}

static bool reads_as_fstab(const uint8_t *input, size_t len)
{
	char *list = fuzz_text(input, len);
	struct fsd_fstab line;
	bool accepted;

	MUST(fsd_fstab_init(&line));
	accepted = fsd_fstab_add_options(&line, list, len % 2);
	MUST(line.argc <= FSD_FSTAB_ARGUMENTS_MAX && !line.argv[line.argc]);
	for (int i = 0; i < line.argc; i++)
		free(line.argv[i]);
	free(list);
	return accepted && !line.unknown && !memchr(input, '\n', len);
}

static bool reads_as_secret(const uint8_t *input, size_t len)
{
	const int fd = fuzz_file(input, len);
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_secret_list secrets;
	bool accepted;

	MUST(fchmod(fd, 0600) == 0);
	accepted = fsd_secret_read(fd, "secret", &secrets, errmsg) == 0;
	if (accepted)
		fsd_secret_unwrap(&secrets, len % 2);
	MUST(!accepted || (secrets.count && secrets.count <= RLOG_SECRETS_MAX));
	for (unsigned i = 0; accepted && i < secrets.count; i++)
		MUST(strlen(secrets.texts[i]) >= FSD_SECRET_MIN_CHARACTERS);
	close(fd);
	return accepted;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	const bool is_file = reads_as_file(input, len), is_list = reads_as_fstab(input, len);

	return reads_as_secret(input, len) || is_file || is_list;
}

void fuzz_seeds(void)
{
	static const char *const texts[] = {
		"# a node\ndata = /srv/data\nlisten = 10.0.0.1:7000 ; here\ninsecure\n",
		"\xef\xbb\xbfmatch = \"a #1.data\" # quoted\r\nmatch = '*.db'\r\nforeground = no\r\n",
		"OPTIONS=\"--log-size 1G -o 'ro' \\\n --join=a:1,b:2\" # as systemd has it\n",
		"data=/srv/data,ro,nosuid,_netdev,x-systemd.automount,join=\"a:1,b:2\",log_size=1G",
		"# the older one\n0123456789abcdefghijklmnopqrstuvwxyz\n ABCDEFGHIJKLMNOPQRSTUVWXYZ+/=9876543210\n",
		"\"0123456789abcdefghijklmnopqrstuvwxyz\" # quoted\n0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ ; bare\n",
	};

	fuzz_seed_texts(texts, FUZZ_COUNT(texts));
}
