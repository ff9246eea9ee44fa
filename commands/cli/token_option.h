/* The option --token of `dqlitefs mount`. [main thread] */
#ifndef COMMANDS_CLI_TOKEN_OPTION_H
#define COMMANDS_CLI_TOKEN_OPTION_H

#include "daemon/start.h"

/* Reads a token, the file that holds one, or standard input for "-". Changes `text`. Returns false after a complaint. */
bool fsd_token_option_parse(char *text, struct rlog_token *out);

/* Sets `member->join` to the addresses of its token, unless --join was given. They point into `member`. Returns false
 * after a complaint. */
bool fsd_token_option_join(struct fsd_member_options *member);

#endif
