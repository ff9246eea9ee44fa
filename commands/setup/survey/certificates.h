/* A web server's certificates are renewed on the leader alone, so they must be replicated if that server moves. */
#ifndef COMMANDS_SETUP_SURVEY_CERTIFICATES_H
#define COMMANDS_SETUP_SURVEY_CERTIFICATES_H

#include "setup/base/job.h"

/* If the command line names units, warns of their certificates that are neither replicated nor left on purpose. It never fails. */
fsd_step_fn fsd_certificates_check;

#endif
