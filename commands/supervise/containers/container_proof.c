/* Could the engine start an existing container? A container keeps its image and its volumes, but not its networks. See proof.h. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/release.h"
#include "supervise/base/step.h"
#include "supervise/containers/docker_cache.h"
#include "supervise/containers/engine.h"

void fsd_container_add_id_map(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	const char *const *words =
		FSD_STRV(w->engine, "info", "--format={{.SecurityOptions}} {{.DockerRootDir}}");
	AUTO_FREE char *text = NULL;

	/* With userns-remap, Docker appends UID.GID to its directory. */
	if (!fsd_docker_cache_ask(w, words, &text))
		snprintf(f->id_map, sizeof(f->id_map), "%s",
			 strstr(text, "name=userns") ? basename(fsd_text_trim(text)) : "none");
}

int fsd_container_prove_sources(struct fsd_workload *w, const json_t *container)
{
	const json_t *mounts = json_object_get(container, "Mounts");
	const json_t *devices = fsd_at(container, "HostConfig.Devices");

	FSD_EACH(mount, mounts)
		if (!fsd_text_at(mount, "Name")[0] &&
		    fsd_proof_need_path(w, "bind source", fsd_text_at(mount, "Source")))
			return -ENOENT;
	FSD_EACH(device, devices)
		if (fsd_proof_need_path(w, "device", fsd_text_at(device, "PathOnHost")))
			return -ENOENT;
	return 0;
}

int fsd_container_prove_object(struct fsd_workload *w, const char *type, const char *id,
			       const char *name)
{
	const int rv = fsd_docker_cache_ask(w, FSD_STRV(w->engine, type, "inspect", id), NULL);

	if (rv != -EIO)
		return rv;
	return fsd_step_fail(w, -ENOENT, "the %s %s is missing: make it with '%s %s create %s'%s",
			     type, name, w->engine, type, name,
			     strcmp(id, name) ? ", and then create the container again" : "");
}

/* Fails with -ENOENT if a network of the container is missing. Once a container has run, Docker knows them by their IDs. */
static int need_networks(struct fsd_workload *w, const json_t *container)
{
	const char *const *built_in =
		FSD_STRV("none", "host", "bridge", "default", "podman", "pasta", "slirp4netns");
	json_t *networks = fsd_at(container, "NetworkSettings.Networks");
	const char *name;
	json_t *network;

	json_object_foreach(networks, name, network)
	{
		const char *id =
			strcmp(w->engine, "docker") ? "" : fsd_text_at(network, "NetworkID");

		if (!fsd_strv_contains(built_in, name) &&
		    fsd_container_prove_object(w, "network", id[0] ? id : name, name))
			return -ENOENT;
	}
	return 0;
}

static void add_settings(struct fsd_fingerprint *f, const json_t *container)
{
	const char *const *of_engine = FSD_STRV("HOSTNAME", "HOME", "TERM", "PATH", "container");
	const json_t *config = json_object_get(container, "Config");
	const json_t *mounts = json_object_get(container, "Mounts");
	json_t *ports = fsd_at(container, "HostConfig.PortBindings");
	const char *port;
	json_t *bindings;

	fsd_fingerprint_add_json(f, "command", json_object_get(config, "Cmd"));
	fsd_fingerprint_add_json(f, "entrypoint", json_object_get(config, "Entrypoint"));
	fsd_fingerprint_add_json(f, "user", json_object_get(config, "User"));
	FSD_EACH_TEXT(variable, json_object_get(config, "Env")) {
		AUTO_STRV const char **parts = fsd_strv_split(variable, "=");

		if (!fsd_strv_contains(of_engine, fsd_strv_get(parts, 0)))
			fsd_fingerprint_add(f, "environment", variable);
	}
	FSD_EACH(mount, mounts)
		fsd_fingerprint_add(f, "mount", fsd_text_at(mount, "Destination"));
	json_object_foreach(ports, port, bindings)
	{
		fsd_fingerprint_add(f, port, fsd_text_at(json_array_get(bindings, 0), "HostPort"));
	}
}

int fsd_container_prove(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	const json_t *container = json_array_get(fsd_engine_containers(w), 0);
	int rv = w->kind->check(w);

	if (!rv && !f->is_version_only)
		rv = fsd_container_prove_sources(w, container);
	if (!rv && !f->is_version_only)
		rv = fsd_container_prove_ports(w, container);
	if (!rv && !f->is_version_only && fsd_engine_is_down(container))
		rv = need_networks(w, container);
	if (!rv)
		rv = fsd_release_add_image(w, f, "", fsd_text_at(container, "Image"));
	add_settings(f, container);
	return rv;
}
