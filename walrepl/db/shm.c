#include "db/shm.h"

#include "base/wrep.h"
#include "db/db.h"

bool wrep_shm_read_head(struct wrep_file *shm, struct wrep_wal_index_head *out)
{
	const struct wrep_config *config = &shm->db->w->config;

	/* The kernel also hands out a page that it is just reading back, with whatever is in it. */
	if (config->cached_shm &&
	    config->host.read_cached(config->host_ctx, shm, out->bytes, sizeof(out->bytes)) &&
	    wrep_wal_index_is_valid(out))
		return true;
	return wrep_wal_index_read(shm->fd, out) == 0 && !config->cached_shm;
}

bool wrep_shm_copied(struct wrep_file *shm, uint32_t frames, const uint32_t salt[2])
{
	struct wrep_wal_index_head head;

	if (!shm)
		return false;
	wrep_shm_read_head(shm, &head);
	return wrep_wal_index_copied(&head, frames, salt);
}

int wrep_shm_spoil(struct wrep_file *shm)
{
	const struct wrep_config *config;
	int rc;

	if (!shm || shm->fd < 0)
		return 0;
	config = &shm->db->w->config;
	/* The backing file first: a page that the kernel reads in between is spoiled by one of the two. */
	rc = wrep_wal_index_spoil(shm->fd);
	if (rc == 1 && config->cached_shm)
		rc = config->host.spoil_cached(config->host_ctx,
					       config->host.number_of(config->host_ctx, shm));
	return rc < 0 ? rc : 0;
}
