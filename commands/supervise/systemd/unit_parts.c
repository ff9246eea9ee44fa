/* Which units belong to a target, or to a service. See unit.h. */
#include <errno.h>
#include <string.h>
#include "base/json.h"
#include "supervise/base/step.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES \
	"Id,LoadState,Documentation,Wants,Requires,BindsTo,Upholds,PartOf,WantedBy,RequiredBy,TriggeredBy,User"

static bool is_of_the_system(const json_t *unit)
{
	return strstr(fsd_text_at(unit, "Documentation"), "man:systemd.special");
}

static bool stops_with(const json_t *unit, const char *name)
{
	AUTO_STRV const char **stoppers = fsd_unit_related(unit, "PartOf BindsTo Requires");

	return fsd_strv_contains(stoppers, name);
}

static bool is_part(const json_t *unit, const char *target, const char *const *siblings)
{
	const char *const *types = FSD_STRV(".service", ".socket", ".timer", ".path", ".target");
	const char *type = strrchr(fsd_text_at(unit, "Id"), '.');

	if (!type || !fsd_strv_contains(types, type) || is_of_the_system(unit) ||
	    !fsd_says_at(unit, "LoadState", "loaded"))
		return false;
	FSD_EACH_OWNED(starter, fsd_unit_related(unit, "WantedBy RequiredBy"))
		if (strcmp(starter, target) != 0 && !fsd_strv_contains(siblings, starter))
			return stops_with(unit, target);
	return true;
}

/* Adds the direct parts of `target` to `parts`. One that is a target itself is also appended to `targets`. */
static int add_parts(struct fsd_workload *w, const json_t *target, const char ***parts,
		     json_t *targets)
{
	AUTO_STRV const char **names = fsd_unit_related(target, "Wants Requires BindsTo Upholds");
	json_auto_t *found = NULL;
	const int rv = fsd_unit_show(w, PROPERTIES, names, &found);

	for (size_t i = 0; !rv && i < json_array_size(found); i++) {
		json_t *unit = json_array_get(found, i);
		const char *id = fsd_text_at(unit, "Id");

		if (fsd_strv_contains(*parts, id) ||
		    !is_part(unit, fsd_text_at(target, "Id"), names))
			continue;
		fsd_strv_add_sorted(parts, id);
		if (fsd_unit_is(id, ".target"))
			json_array_append(targets, unit);
	}
	return rv;
}

int fsd_unit_find_wanted(struct fsd_workload *w)
{
	json_auto_t *services = NULL, *found = NULL;
	int rv = fsd_unit_show(w, PROPERTIES, FSD_STRV(w->service), &services);
	const json_t *service = json_array_get(services, 0);
	AUTO_STRV const char **names = fsd_unit_related(service, "Wants Requires BindsTo Upholds");

	if (!rv)
		rv = fsd_unit_show(w, PROPERTIES, names, &found);
	fsd_strv_clear(&w->wanted);
	FSD_EACH(unit, found) {
		const bool has_its_user = w->user && w->user != FSD_UNKNOWN_USER &&
					  fsd_says_at(unit, "TriggeredBy", "") &&
					  fsd_says_at(unit, "User", fsd_text_at(service, "User"));

		/* A machine may need any other unit, such as an engine or an NFS helper. */
		if (is_part(unit, w->service, names) &&
		    (has_its_user || stops_with(unit, w->service)) &&
		    !fsd_strv_contains(w->units, fsd_text_at(unit, "Id")))
			fsd_strv_add_sorted(&w->wanted, fsd_text_at(unit, "Id"));
	}
	return rv;
}

int fsd_unit_parts(struct fsd_workload *w, const char *target, const char ***parts)
{
	json_auto_t *targets = NULL;
	int rv = fsd_unit_show(w, PROPERTIES, FSD_STRV(target), &targets);
	const json_t *named = json_array_get(targets, 0);

	if (rv || !fsd_says_at(named, "LoadState", "loaded"))
		return rv; /* finding the target tells what is wrong with it */
	if (is_of_the_system(named))
		return fsd_step_fail(
			w, -EINVAL,
			"%s is no service, but a target of the system: name the application's units",
			target);
	for (size_t i = 0; !rv && i < json_array_size(targets); i++)
		rv = add_parts(w, json_array_get(targets, i), parts, targets);
	if (rv || *parts)
		return rv;
	return fsd_step_fail(
		w, -EINVAL,
		"%s starts no unit of its own: enable its units, or name each with --service",
		target);
}
