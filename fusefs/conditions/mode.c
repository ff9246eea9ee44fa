/* Conditions of the mode and the other shared values. They read the topic of base/mode_values.h. */
#include "base/mode_values.h"
#include "conditions/predicates.h"

static const json_t *topic_of(const struct fsd_inquiry *q, const json_t *member)
{
	return fsd_member_facts(q->status, member, FSD_MODE_TOPIC);
}

void fsd_find_mode_changing(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(topic_of(q, q->status), "waits"));
}

void fsd_find_settings_differ(struct fsd_inquiry *q)
{
	const json_t *own = fsd_at(topic_of(q, q->status), "own");
	const json_t *cluster = fsd_at(topic_of(q, q->status), "cluster");

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const json_t *its = fsd_at(topic_of(q, member), "own");
		const struct fsd_mode_words outdated = fsd_mode_words(its, cluster);
		const char *address = fsd_text_at(member, "address");
		json_auto_t *undecided = fsd_mode_valid(own);

		if (outdated.text[0]) {
			fsd_found(q, member, "%s still runs with %s, and the cluster has %s",
				  address, outdated.text, fsd_mode_words(cluster, its).text);
			continue;
		}
		for (const char *const *name = fsd_mode_names; *name; name++)
			if (fsd_at(cluster, *name))
				json_object_del(undecided, *name);
		if (!fsd_mode_words(its, undecided).text[0])
			continue;
		fsd_found_remedy(q,
				 fsd_found(q, member, "%s runs with %s, and this node with %s",
					   address, fsd_mode_words(its, undecided).text,
					   fsd_mode_words(undecided, its).text),
				 fsd_number_at(q->status, "format.needed") >= FSD_MODE_LEVEL
					 ? "choose the value for all nodes with 'dqlitefs settings'"
					 : "mount all nodes with the same options",
				 NULL);
	}
}
