/* See certificates.h. No setting of these units names the directory, so the search for the application's state misses it. */
#include "setup/survey/certificates.h"

#include "setup/base/files.h"
#include "setup/data/places.h"

/* Warns if the application has one of `services`, and `directory` has certificates in its `folder`. The advice ends with `options`. */
static void check_store(struct fsd_job *job, const char *directory, const char *folder,
			const char *const *services, const char *options)
{
	const char *path = fsd_setup_text("%s/%s", directory, folder);
	bool is_used = false;

	FSD_EACH_MEMBER(member, &job->application)
		is_used |= fsd_strv_contains(services, member->service);
	if (is_used && !fsd_places_around(job, path) && fsd_setup_exists(path) &&
	    !fsd_plan_has(&job->plan, FSD_PLAN_LEAVE, directory))
		fsd_job_warn(
			job,
			fsd_setup_text(
				"the certificates in %s stay on this machine, so HTTPS may fail after a failover.\n"
				"To replicate them, repeat this command with: --directory %s%s",
				directory, directory, options));
}

/* The option that adds certbot's timer, which would fail on a standby; "" if it is off or already named. */
static const char *timer_option(const struct fsd_job *job)
{
	FSD_EACH_STRING(timer, FSD_STRV("certbot.timer", "certbot-renew.timer"))
		if (fsd_setup_exists(
			    fsd_setup_text("/etc/systemd/system/timers.target.wants/%s", timer)) &&
		    !fsd_plan_has(&job->plan, FSD_PLAN_SERVICE, timer))
			return fsd_setup_text(" --service %s", timer);
	return "";
}

bool fsd_certificates_check(struct fsd_job *job)
{
	if (!job->request->given.of[FSD_PLAN_SERVICE] || !job->application.kind ||
	    job->request->invitation || !fsd_job_is_single(job))
		return true;
	check_store(job, "/etc/letsencrypt", "live",
		    FSD_STRV("nginx.service", "apache2.service", "httpd.service", "certbot.service",
			     "certbot-renew.service"),
		    timer_option(job));
	check_store(job, "/var/lib/caddy", ".local/share/caddy/certificates",
		    FSD_STRV("caddy.service"), "");
	return true;
}
