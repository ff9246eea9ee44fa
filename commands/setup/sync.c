/* See sync.h. This is the side that compares the servers' files, and decides. */
#include "setup/sync.h"

#include <string.h>
#include <strings.h>
#include "base/child.h"
#include "base/paths.h"
#include "client/client.h"
#include "client/members.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/data/places.h"
#include "setup/remote_machines.h"
#include "setup/servers.h"
#include "setup/sync_file.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"
#include "supervise/systemd/digests.h"

struct sync {
	const struct fsd_job *job;
	const struct fsd_sync_options *options;
	struct fsd_server *servers, *source;
	json_t *list;			/* the source's answer to "list" */
	json_t *changes;		/* by node ID: the files to write there, if any */
	json_t *removals;		/* by node ID: the paths of those that remove a file */
	const char **missed;		/* the names of the servers that have failed */
	const struct fsd_server *newer; /* one whose newer file would be replaced, or NULL */
	bool has_skipped, has_spared;
};

/* Sends the request, and consumes it. Returns the answer, or NULL after printing the server's errors. */
static json_t *ask(const struct sync *s, struct fsd_server *server, json_t *request)
{
	const char *mountpoint = s->job->mountpoint;
	AUTO_FREE char *input = json_dumps(request, JSON_COMPACT);
	FSD_AUTO_CHILD struct fsd_child child = {.argv = FSD_STRV("dqlitefs", "app", "sync",
								  mountpoint, "--stdio"),
						 .program = "/proc/self/exe",
						 .input = input,
						 .timeout_ms = FSD_CHILD_NO_TIMEOUT};
	const char *arguments = fsd_setup_text("app sync %s --stdio", fsd_setup_word(mountpoint));
	struct fsd_ssh *ssh = &server->ssh;
	json_t *answer;

	json_decref(request);
	if (!input)
		abort();
	if (server->is_here) {
		answer = fsd_child_run(&child) ? NULL : json_loads(child.output, 0, NULL);
		ssh->errors = fsd_setup_text("%s", child.errors[0] ? child.errors : child.failure);
	} else {
		answer = fsd_ssh_run(ssh, arguments, input) ? fsd_ssh_json(ssh) : NULL;
	}
	if (answer)
		return answer;
	if (!ssh->errors[0])
		ssh->errors = "its 'app sync' has ended without an answer";
	fsd_server_show_errors(server);
	return NULL;
}

/* The server's answer to "list". It also looks for the source's links and their ends, once those are known. */
static json_t *reach_and_list(const struct sync *s, struct fsd_server *server)
{
	json_auto_t *to_find = json_array();
	const char *link;
	json_t *end;

	if (!server->ssh.is_open && !fsd_server_reach(server, s->job->mountpoint))
		return NULL;
	json_object_foreach(fsd_at(s->list, "links"), link, end)
	{
		json_array_append_new(to_find, json_string(link));
		json_array_append(to_find, end);
	}
	return ask(s, server, json_pack("{s:b, s:O}", "list", 1, "find", to_find));
}

/* ---- the plan ----------------------------------------------------------------------------------- */

/* One machine's copy of a file, and its answer to "list". */
struct copy {
	json_t *file, *list;
};

/* The text of a file or link without the words `names`, which the caller frees; "" for a binary or absent file. */
static char *text_without(const json_t *file, const char *const *names)
{
	size_t len = 0;
	AUTO_FREE char *bytes = fsd_sync_file_content(file, &len);
	char *text = strdup(bytes && strlen(bytes) == len ? bytes : fsd_text_at(file, "link"));

	if (!text)
		abort();
	fsd_digests_cut_names(text, names);
	return text;
}

static bool mentions(const json_t *file, const char *name)
{
	AUTO_FREE char *whole = text_without(file, NULL),
		       *rest = text_without(file, FSD_STRV(name));

	return strlen(whole) != strlen(rest);
}

/* A name that only the machine of `a` has, and only its copy mentions; or NULL. */
static const char *own_name(struct copy a, struct copy b)
{
	FSD_EACH_TEXT(name, fsd_at(a.list, "names"))
		if (!fsd_array_has(fsd_at(b.list, "names"), name) && mentions(a.file, name) &&
		    !mentions(b.file, name))
			return fsd_setup_text("%s", name);
	return NULL;
}

static bool differ_only_in_names(struct copy a, struct copy b)
{
	AUTO_STRV const char **of_a = fsd_strv_of_json(fsd_at(a.list, "names"));
	AUTO_STRV const char **of_b = fsd_strv_of_json(fsd_at(b.list, "names"));
	AUTO_FREE char *left = text_without(a.file, of_a), *right = text_without(b.file, of_b);

	return left[0] && !strcmp(left, right);
}

/* The word for what happens to the copy `to`, or NULL if it is right. Sets `*why` if it stays although it may differ. */
static const char *decide(const struct sync *s, const char *path, struct copy from, struct copy to,
			  const char **why)
{
	json_auto_t *as_link = json_pack("{s:s}", "link", path);
	const bool is_same = json_equal(fsd_at(from.file, "content"), fsd_at(to.file, "content")) ||
			     json_equal(fsd_at(from.file, "link"), fsd_at(to.file, "link"));
	const char *name;

	if (json_equal(from.file, to.file)) {
		if (is_same || json_is_null(to.file))
			return NULL;
		*why = fsd_setup_text("not compared: %s", fsd_text_at(to.file, "obstacle"));
		return "leave";
	}
	if (!is_same && differ_only_in_names(from, to)) {
		*why = "each copy names its own machine";
		return "leave";
	}
	name = own_name(from, to);
	name = name ? name : own_name(to, from);
	if (!name && json_is_null(from.file)) /* a file that is left may refer to HOST.key */
		name = own_name((struct copy){as_link, to.list}, from);
	if (fsd_at(from.file, "obstacle"))
		*why = fsd_setup_text("on %s, %s", s->source->name,
				      fsd_text_at(from.file, "obstacle"));
	else if (fsd_at(to.file, "obstacle"))
		*why = fsd_text_at(to.file, "obstacle");
	else if (name && !s->options->is_forced)
		*why = fsd_setup_text("it names the machine %s; 'app sync --force' ignores that",
				      name);
	if (*why)
		return "skip";
	if (json_is_null(from.file))
		return "remove";
	return json_is_null(to.file) ? "add" : is_same ? "adjust" : "replace";
}

/* Would the source's link `path` lead nowhere on the machine of `to`, even with the `changes`? Returns why, or NULL. `is_written`
 * tells whether the link would replace that copy. */
static const char *find_dead_end(const struct sync *s, const char *path, struct copy to,
				 bool is_written, json_t *changes)
{
	const char *end = json_string_value(json_object_get(fsd_at(s->list, "links"), path));
	const json_t *absent = fsd_at(to.list, "absent");
	const char *changed;
	json_t *file;

	if (!end || !fsd_array_has(absent, end) || (!is_written && !fsd_array_has(absent, path)))
		return NULL;
	json_object_foreach(changes, changed, file)
	{
		if (!json_is_null(file) && fsd_path_within(changed, end))
			return NULL;
	}
	return fsd_setup_text("the link leads nowhere there: first install or create %s", end);
}

static void show(const char *verb, const char *path, const char *why)
{
	char *line = why ? fsd_setup_text("%s (%s)", path, why) : fsd_setup_text("%s", path);
	char shown[FSD_SHOWN_SIZE];

	fsd_unescape(line);
	fsd_setup_say("  %-8s%s", verb, fsd_shown(line, shown));
}

/* Orders the copies of a file by their machines' answers to "times": the greater may be the newer. An edit and a sync count alike.
 * A file from before its machine joined ranks lowest. If both are that old, the earlier member wins: the application has used its file. */
static json_int_t recency(const json_t *times, const char *path)
{
	const json_int_t changed_us = json_integer_value(json_object_get(times, path));
	const json_int_t joined_us = json_integer_value(fsd_at(times, "joined"));

	return changed_us > joined_us ? changed_us : -joined_us;
}

/* Warns of the `paths` that may be newer on `server` than on the source. False after an error message. */
static bool find_newer(struct sync *s, struct fsd_server *server, json_t *paths)
{
	json_auto_t *ours = ask(s, s->source, json_pack("{s:O}", "times", paths));
	json_auto_t *theirs = ours ? ask(s, server, json_pack("{s:O}", "times", paths)) : NULL;
	char shown[FSD_SHOWN_SIZE];

	if (!theirs)
		return false;
	FSD_EACH_TEXT(path, paths) {
		if (recency(theirs, path) <= recency(ours, path))
			continue;
		fsd_complain("warning: %s has a newer %s", server->name, fsd_shown(path, shown));
		s->newer = server;
	}
	return true;
}

/* Lists the folders of `server` that get another owner or mode with the `changes`. No copy keeps the previous ones, so the list
 * has them. False after an error message. */
static bool show_folders(const struct sync *s, struct fsd_server *server, json_t *changes)
{
	json_auto_t *wanted = json_object(), *paths = json_array(), *found = NULL;
	const char *path;
	json_t *file;

	json_object_foreach(changes, path, file)
	{
		size_t depth = 0;

		for (const char *end = path; (end = strchr(end + 1, '/'));)
			json_object_set(wanted, fsd_setup_text("%.*s", (int)(end - path), path),
					json_array_get(fsd_at(file, "rights"), depth++));
	}
	json_object_foreach(wanted, path, file) json_array_append_new(paths, json_string(path));
	found = ask(s, server, json_pack("{s:O}", "read", paths));
	json_object_foreach(found, path, file)
	{
		const json_t *rights = fsd_at(file, "rights");
		const char *old = fsd_array_text(rights, json_array_size(rights) - 1);
		const char *next = json_string_value(json_object_get(wanted, path));

		if (rights && next && strcmp(old, next) != 0)
			show("adjust", path, fsd_setup_text("a folder: from %s to %s", old, next));
	}
	return found;
}

/* One server's comparison with the source. */
struct comparison {
	struct fsd_server *server;
	json_t *list, *found;	    /* its answers to "list" and "read" */
	json_t *changes;	    /* the files to write there */
	json_t *replaced, *removed; /* paths among those */
	unsigned lines;
};

/* Lists the source's `file` if the server needs it, and notes the change. */
static void compare_file(struct sync *s, struct comparison *c, const char *path, json_t *file)
{
	const struct copy to = {json_object_get(c->found, path), c->list};
	const char *verb, *why = NULL;

	/* Only the source decides which of its files leave it. */
	if (!to.file || (fsd_at(file, "content") && !fsd_array_has(fsd_at(s->list, "paths"), path)))
		return;
	verb = decide(s, path, (struct copy){file, s->list}, to, &why);
	if (!why && (why = find_dead_end(s, path, to, verb, c->changes)))
		verb = "skip";
	if (!verb)
		return;
	if (!c->lines++)
		fsd_setup_say("From %s to %s:", s->source->name, c->server->name);
	show(verb, path, why);
	s->has_skipped |= !strcmp(verb, "skip");
	if (why)
		return;
	json_object_set(c->changes, path, file);
	if (!strcmp(verb, "replace") || !strcmp(verb, "remove"))
		json_array_append_new(json_is_null(file) ? c->removed : c->replaced,
				      json_string(path));
}

/* Lists what differs on `server`, and notes its changes. False after an error message. */
static bool compare(struct sync *s, struct fsd_server *server)
{
	json_auto_t *list = reach_and_list(s, server), *changes = json_object();
	json_auto_t *paths = json_copy(fsd_at(s->list, "paths")), *wanted = NULL, *found = NULL;
	json_auto_t *replaced = json_array(), *removed = json_array();
	struct comparison c = {.server = server,
			       .list = list,
			       .changes = changes,
			       .replaced = replaced,
			       .removed = removed};
	const char *path;
	json_t *file;

	json_array_extend(paths, fsd_at(list, "paths"));
	wanted = list ? ask(s, s->source, json_pack("{s:O?}", "read", paths)) : NULL;
	c.found = found = wanted ? ask(s, server, json_pack("{s:O?}", "read", paths)) : NULL;
	json_object_foreach(wanted, path, file)
	{
		if (!fsd_at(file, "link"))
			compare_file(s, &c, path, file);
	}
	json_object_foreach(wanted, path, file) /* a link may lead to one of those files */
	{
		if (fsd_at(file, "link"))
			compare_file(s, &c, path, file);
	}
	if (json_object_size(changes) && !show_folders(s, server, changes))
		return false;
	if (json_array_size(replaced) && !find_newer(s, server, replaced))
		return false;
	if (json_array_size(removed))
		json_object_set(s->removals, server->node, removed);
	if (json_object_size(changes))
		json_object_set(s->changes, server->node, changes);
	return found;
}

/* Compares all servers with the source. False after an error message if the source fails. */
static bool plan(struct sync *s)
{
	char shown[FSD_SHOWN_SIZE];

	s->changes = json_object();
	s->removals = json_object();
	s->list = reach_and_list(s, s->source);
	if (!s->list || fsd_at(s->list, "incomplete"))
		return fsd_setup_fail("cannot list the files of %s, so nothing was copied: %s",
				      s->source->name,
				      s->list ? fsd_client_text(s->list, "incomplete", shown)
					      : "remove the cause above");
	FSD_EACH_TEXT(path, fsd_at(s->list, "unfollowed"))
		fsd_complain(
			"warning: a user other than root controls the link %s, so its target is not copied: if that differs, copy it by hand",
			path);
	for (struct fsd_server *server = s->servers; server; server = server->next)
		if (server != s->source && !compare(s, server))
			fsd_strv_add(&s->missed, server->name);
	return true;
}

/* ---- the copy ----------------------------------------------------------------------------------- */

/* Takes the removals out of the changes, and says so. */
static void spare(struct sync *s)
{
	char shown[FSD_SHOWN_SIZE];

	for (const struct fsd_server *server = s->servers; server; server = server->next) {
		json_t *files = json_object_get(s->changes, server->node);

		FSD_EACH_TEXT(path, json_object_get(s->removals, server->node)) {
			fsd_complain("%s keeps its %s", server->name, fsd_shown(path, shown));
			json_object_del(files, path);
		}
		if (!json_object_size(files))
			json_object_del(s->changes, server->node);
	}
	s->has_spared = true;
}

static const char *command_from(const struct sync *s, const struct fsd_server *source)
{
	return fsd_setup_text("%s --from %s", fsd_job_command(s->job, "app sync"),
			      fsd_setup_word(source->address));
}

/* Asks before a file is removed. --from has said whose copy is right, but not that another program's file may go. */
static void ask_to_remove(struct sync *s)
{
	/* --force would also overwrite the files that are skipped for a machine's name. */
	const char *unasked =
		s->has_skipped ? "remove them by hand"
			       : fsd_setup_text("run '%s --force'", command_from(s, s->source));

	if (json_object_size(s->removals) && !(s->options->from && s->options->is_forced) &&
	    !fsd_setup_is_agreed("Remove the files that are marked 'remove'? [y/N]")) {
		spare(s);
		fsd_setup_fail(
			"nothing was removed: exempt a file that must stay with '%s --leave FILE'; to remove the others, "
			"answer the question at a terminal, or %s",
			fsd_job_command(s->job, "setup"), unasked);
	}
}

static void copy_files(struct sync *s)
{
	char shown[FSD_SHOWN_SIZE];

	ask_to_remove(s);
	for (struct fsd_server *server = s->servers; server; server = server->next) {
		json_t *files = json_object_get(s->changes, server->node);
		json_auto_t *done =
			files ? ask(s, server, json_pack("{s:O}", "write", files)) : NULL;

		if (fsd_at(done, "kept"))
			fsd_setup_say("Copied to %s. Its previous files are in %s", server->name,
				      fsd_client_text(done, "kept", shown));
		else if (done)
			fsd_setup_say("Copied to %s.", server->name);
		else if (files)
			fsd_strv_add(&s->missed, server->name);
	}
	/* The members compare their files again, so that `configuration-differs` ends now. */
	json_decref(fsd_client_ask(fsd_job_data(s->job), json_pack("{s:s}", "command", "prove")));
}

/* Prints what is left to do. Returns whether that is nothing. */
static bool is_complete(const struct sync *s)
{
	if (s->has_skipped)
		fsd_setup_fail(
			"the skipped files may still differ: edit them on each machine, or exempt them with '%s --leave FILE'",
			fsd_job_command(s->job, "setup"));
	/* An added --from would discard newer files unasked. */
	if (s->missed)
		fsd_setup_fail("%s may lack the files: remove the cause above, and run '%s'",
			       fsd_setup_join(s->missed, ", "),
			       s->options->from ? command_from(s, s->source)
						: fsd_job_command(s->job, "app sync"));
	return !s->has_skipped && !s->has_spared && !s->missed;
}

static void release(struct sync *s)
{
	json_decref(s->list);
	json_decref(s->changes);
	json_decref(s->removals);
	fsd_strv_clear(&s->missed);
}

/* ---- the commands ------------------------------------------------------------------------------- */

static bool choose_source(struct sync *s, const json_t *status)
{
	char error[FSD_ERRMSG_SIZE];
	const json_t *member =
		s->options->from ? fsd_members_find(status, s->options->from, error) : status;

	if (!member) {
		fsd_complain("--from: %s", error);
		return false;
	}
	s->source = s->servers = fsd_servers_list(s->job->mountpoint, status);
	while (s->source && !fsd_says_at(member, "node", s->source->node))
		s->source = s->source->next;
	if (!s->source)
		fsd_complain("%s is no server of the cluster: name one with --from",
			     FSD_MEMBER_LABEL(status, member));
	return s->source;
}

static bool synchronize(struct sync *s)
{
	json_auto_t *status = fsd_job_status(s->job);
	const char *leader = fsd_text_at(status, "leader.node");

	if (!status)
		return fsd_setup_fail(
			"this machine's node does not answer, so nothing was copied: see '%s'",
			fsd_job_command(s->job, "status"));
	if (!choose_source(s, status) || !plan(s))
		return false;
	if (!json_object_size(s->changes) && !s->missed && !s->has_skipped)
		fsd_setup_say("No server needs a file from %s.", s->source->name);
	if (s->options->is_dry_run) {
		fsd_setup_say("This was a dry run: nothing was changed.");
		return is_complete(s);
	}
	/* On a new standby, a pasted remedy would replace the real keys. */
	if (json_object_size(s->changes) && !s->options->from &&
	    !fsd_says_at(status, "node", leader) &&
	    !fsd_setup_is_agreed(
		    "This machine does not lead. Replace the others' files with its own? [y/N]"))
		return fsd_setup_fail(
			"this machine does not lead, so nothing was copied: name the machine that has the right files with --from");
	/* An older file that reached a third machine would count as the newest from then on. */
	if (s->newer && !s->options->from &&
	    !fsd_setup_is_agreed("Discard those newer files? [y/N]"))
		return fsd_setup_fail(
			"nothing was copied: keep the newer files with '%s', or discard them with '--from %s'",
			command_from(s, s->newer), fsd_setup_word(s->source->address));
	copy_files(s);
	FSD_EACH(member, fsd_at(status, "members"))
		if (json_object_get(s->changes, fsd_text_at(member, "node")) &&
		    (!fsd_job_is_single(s->job) || fsd_says_at(member, "node", leader)))
			fsd_setup_say(
				"To use the new files, reload or restart the application on %s.",
				FSD_MEMBER_SHOWN(status, member));
	return is_complete(s);
}

bool fsd_sync(const char *directory, const struct fsd_sync_options *options)
{
	static struct fsd_setup_request request;
	static struct fsd_job job = {.request = &request};
	struct sync s = {.job = &job, .options = options};
	bool is_done;

	if (geteuid())
		return fsd_setup_fail("app sync needs root: run it with sudo");
	request.directory = directory;
	if (!fsd_job_open(&job, fsd_places_mountpoint(&request)))
		return false;
	job.plan = job.record;
	if (fsd_mount_only_is_recorded(&job) && !options->is_stdio) {
		fsd_setup_say("%s is set up without an application, so there are no files to copy.",
			      job.mountpoint);
		return true;
	}
	if (fsd_setup_application_key(&job.plan) == FSD_PLAN_KEYS)
		return fsd_setup_fail(
			"setup has set up no application on %s, so its files are unknown: check the directory, or copy them by hand",
			job.mountpoint);
	if (options->is_stdio)
		return fsd_job_is_tiebreaker(&job)
			       ? fsd_setup_fail("a tiebreaker has no application")
			       : fsd_sync_answer(&job);
	is_done = synchronize(&s);
	fsd_servers_close(s.servers);
	release(&s);
	return is_done;
}

void fsd_sync_offer(struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	struct sync s = {.job = job, .options = &(struct fsd_sync_options){0}};

	if (!fsd_setup_can_ask() || job->request->is_dry_run || job->request->is_json ||
	    !job->application.kind || fsd_interrupt_is_pending() || !status ||
	    !choose_source(&s, status))
		return;
	for (struct fsd_server *server = s.servers; server; server = server->next)
		if (!server->is_here && !fsd_remote_machines_lend(server->address, &server->ssh))
			return;
	if (s.servers && s.servers->next && plan(&s) && json_object_size(s.changes) &&
	    fsd_setup_is_agreed(
		    "A failover needs the same configuration and keys everywhere. Copy them? [y/N]"))
		copy_files(&s);
	is_complete(&s);
	release(&s);
}
