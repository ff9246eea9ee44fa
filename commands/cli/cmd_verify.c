/* dqlitefs verify: reads every page of every database and ordinary file on every node, and says what is there.
 *
 * Their names are those in the mount. What is this node's alone the daemon does not know by its name, and it is passed
 * over.
 *
 * The daemons do the reading, half a second at a time, so that this program can tell how far they are and be interrupted.
 * Two copies of one version must have the same checksum; while applications write, nodes are at different versions.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "backup/tree/destination.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"

#define EXIT_DAMAGED 6 /* as `status --check` */
#define PAUSE_MS 200
#define OWN_FILES_MS 8000
#define PATIENCE_MS 20000 /* for all failed questions to one node */
#define STUCK_MAX 60	  /* answers without progress, half a second each */
#define NAMES_BYTES 3500  /* in one request, unless the first name alone is longer */

struct verify {
	const char *data;
	const char *folder; /* of the mount that is walked */
	bool as_json;
	struct fsd_progress progress; /* bytes of all copies */
	json_t *names, *sizes;	      /* of the files, in the same order */
	json_t *links;		      /* the set of those names that are symbolic links */
	json_t *ahead;	   /* answers about the next files, which came with an earlier one */
	json_t *checksums; /* the first that was seen, by id, version and name */
	uint64_t other_files, printed;
	bool damaged, unasked;
};

/* As many names after the k-th as fit into a request. */
static json_t *names_after(const struct verify *v, size_t k)
{
	json_t *more = json_array(), *name;
	size_t bytes = json_dumpb(json_array_get(v->names, k), NULL, 0, JSON_ENCODE_ANY);

	while ((name = json_array_get(v->names, ++k))) {
		bytes += json_dumpb(name, NULL, 0, JSON_ENCODE_ANY) + 1;
		if (bytes > NAMES_BYTES)
			break;
		json_array_append(more, name);
	}
	return more;
}

/* The next answer about the k-th file, or NULL. */
static json_t *ask(struct verify *v, const char *node, size_t k, uint64_t page)
{
	json_t *answer = json_incref(json_array_get(v->ahead, 0));

	if (answer) {
		json_array_remove(v->ahead, 0);
		return answer;
	}
	answer = fsd_client_call(v->data,
				 json_pack("{s:s, s:s, s:O, s:o, s:o}", "command", "verify", "to",
					   node, "name", json_array_get(v->names, k), "page",
					   fsd_number_json(page), "more", names_after(v, k)));
	json_array_extend(v->ahead, json_object_get(answer, "more"));
	return answer;
}

/* All pages of the k-th file on one node: the last answer, or NULL. A node that repairs what was found cannot be asked for
 * a moment: `*patience_ms` is for that. */
static json_t *read_all(struct verify *v, const char *node, size_t k, int64_t *patience_ms)
{
	const uint64_t size = fsd_number_of(json_array_get(v->sizes, k));
	uint64_t page = 1, next, pages;
	int stuck = 0;

	for (;;) {
		const uint64_t asked_ms = rlog_clock_ms();
		json_t *answer = ask(v, node, k, page);

		next = fsd_number_of(json_object_get(answer, "page"));
		if (json_object_get(answer, "fails") && *patience_ms > 0) {
			usleep(PAUSE_MS * 1000);
			*patience_ms -= (int64_t)(rlog_clock_ms() - asked_ms);
			next = page;
		} else if (next == page && ++stuck > STUCK_MAX) {
			json_object_set_new(answer, "fails",
					    json_string("it is written continuously"));
			next = 0;
		}
		if (!next)
			return answer;
		page = next;
		pages = fsd_number_of(json_object_get(answer, "pages"));
		fsd_progress_show(&v->progress, page <= pages ? size / pages * (page - 1) : 0);
		json_decref(answer);
	}
}

/* One version of one file has one content. A name may lead to another file at each question, and each file counts its own
 * versions: so answers are compared by the file's id. */
static bool differs(struct verify *v, const json_t *name, const json_t *answer)
{
	json_t *checksum = json_object_get(answer, "checksum"), *first;
	char key[FSD_ESCAPED_SIZE(WREP_PATH_MAX) + 48];

	snprintf(key, sizeof(key), "%" PRIu64 " %" PRIu64 " %s",
		 fsd_number_of(json_object_get(answer, "id")),
		 fsd_number_of(json_object_get(answer, "version")), json_string_value(name));
	first = json_object_get(v->checksums, key);
	if (!first)
		json_object_set(v->checksums, key, checksum);
	return first && !json_equal(first, checksum);
}

static const char *result_of(struct verify *v, const json_t *name, const json_t *answer)
{
	if (!answer || json_object_get(answer, "fails")) {
		v->unasked = true;
		return "not read";
	}
	if (json_is_true(json_object_get(answer, "damaged"))) {
		v->damaged = true;
		return "DAMAGED";
	}
	if (!differs(v, name, answer))
		return "sound";
	v->damaged = true;
	return "DIFFERS";
}

/* One element of the array, which may be too long to be kept. */
static void print_json(struct verify *v, const json_t *line)
{
	char *text = json_dumps(line, JSON_INDENT(2) | JSON_ENSURE_ASCII), *rest = text;

	fsd_progress_clear(&v->progress);
	v->unasked |= !text;
	if (text && v->printed++)
		putchar(',');
	while (rest)
		printf("\n  %s", strsep(&rest, "\n"));
	free(text);
}

/* Ordinary files may be many: of those that are sound only the number is told. */
static void print_line(struct verify *v, json_t *line, json_t *answer)
{
	char name[FSD_SHOWN_SIZE], address[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];
	const char *result = json_string_value(json_object_get(line, "result"));

	if (json_is_true(json_object_get(answer, "plain")) && !strcmp(result, "sound")) {
		v->other_files++;
		return;
	}
	fsd_progress_clear(&v->progress);
	printf("%-24s %-24s %10" PRIu64 " %10" PRIu64 "  %s", fsd_client_text(line, "name", name),
	       fsd_client_text(line, "address", address),
	       fsd_number_of(json_object_get(line, "version")),
	       fsd_number_of(json_object_get(line, "pages")), result);
	if (json_object_get(answer, "fails"))
		printf(": %s", fsd_client_text(answer, "fails", text));
	printf("\n");
	fflush(stdout);
}

/* A symbolic link has no pages, so only its loss is told. */
static bool is_sound_link(const struct verify *v, const json_t *name, const json_t *answer)
{
	return json_object_get(v->links, json_string_value(name)) &&
	       json_is_false(json_object_get(answer, "damaged")) &&
	       !json_object_get(answer, "fails");
}

/* False: the daemon here does not answer any more. */
static bool verify_one(struct verify *v, json_t *member, size_t k, int64_t *patience_ms)
{
	const char *node = json_string_value(json_object_get(member, "node"));
	json_t *name = json_array_get(v->names, k), *line;
	json_t *answer = read_all(v, node, k, patience_ms);

	v->progress.passed += fsd_number_of(json_array_get(v->sizes, k));
	fsd_progress_show(&v->progress, 0);
	if (!answer)
		return false;
	if (!json_is_true(json_object_get(answer, "gone")) && !is_sound_link(v, name, answer)) {
		line = json_pack("{s:O, s:O, s:O, s:O*, s:O*, s:O*, s:O*, s:s}", "name", name,
				 "node", json_object_get(member, "node"), "address",
				 json_object_get(member, "address"), "plain",
				 json_object_get(answer, "plain"), "version",
				 json_object_get(answer, "version"), "checksum",
				 json_object_get(answer, "checksum"), "pages",
				 json_object_get(answer, "pages"), "result",
				 result_of(v, name, answer));
		if (v->as_json)
			print_json(v, line);
		else
			print_line(v, line, answer);
		json_decref(line);
	}
	json_decref(answer);
	return true;
}

/* Has a member check its Raft log and its other own files, and prints a line unless they are sound.
 * False: the daemon here does not answer any more. */
static bool verify_own_files(struct verify *v, json_t *member)
{
	json_t *node = json_object_get(member, "node");
	json_auto_t *answer = fsd_client_call(
		v->data, json_pack("{s:s, s:{s:s}, s:O, s:i, s:b}", "command", "call", "call", "name",
				   "own_files", "only", node, "wait_ms", OWN_FILES_MS,
				   "unannounced", 1));
	json_t *reply = json_object_get(json_object_get(answer, "replies"), json_string_value(node));
	const char *lost = json_string_value(json_object_get(reply, "lost"));
	json_auto_t *line = NULL;

	if (!answer)
		return false;
	/* A member that is not connected is not called. Its files are reported as not read. */
	if (reply ? json_is_object(reply) && !lost && !json_object_get(reply, "fails")
		  : !fsd_flag_at(member, "connected"))
		return true;
	v->damaged |= lost != NULL;
	v->unasked |= !lost;
	line = json_pack("{s:s, s:O, s:O, s:s}", "name", lost ? lost : WREP_STATE_DIR, "node", node,
			 "address", json_object_get(member, "address"), "result",
			 lost ? "DAMAGED" : "not read");
	if (v->as_json)
		print_json(v, line);
	else
		print_line(v, line, reply);
	return true;
}

static void add_name(struct verify *v, const char *below, off_t bytes, bool is_link)
{
	char path[2 * PATH_MAX];
	json_t *name;

	snprintf(path, sizeof(path), "%s%s", v->folder, below);
	name = fsd_bytes_json(path);
	if (is_link)
		json_object_set_new(v->links, json_string_value(name), json_true());
	json_array_append_new(v->names, name);
	json_array_append_new(v->sizes, json_integer(bytes));
}

static int note_file(void *verify, struct fsd_entry *entry)
{
	const bool is_link = S_ISLNK(entry->st.st_mode);

	if (is_link || S_ISREG(entry->st.st_mode))
		add_name(verify, entry->path, is_link ? 0 : entry->st.st_size, is_link);
	return 0;
}

/* This node has lost the file with its attributes, but each node can still be asked for its copy. */
static int note_lost_file(void *verify, struct fsd_entry *entry)
{
	add_name(verify, entry->path, 0, false);
	return FSD_WALK_SKIP;
}

/* A tiebreaker has no mount to walk, and a stale node with strict reads lists nothing there. */
static bool can_walk(const struct fsd_mountinfo *mount, const json_t *status)
{
	return !fsd_client_is_tiebreaker(mount) &&
	       (fsd_flag_at(status, "reads.fresh") || !fsd_says_at(status, "reads.mode", "strict"));
}

/* Has the daemon list each directory. False after a line on stderr. */
static bool list_by_daemon(struct verify *v, const struct fsd_mountinfo *mount)
{
	const size_t length = fsd_client_is_tiebreaker(mount) ? 0 : strlen(mount->folder);
	char top[PATH_MAX];

	snprintf(top, sizeof(top), "%.*s", length ? (int)length - 1 : 0, mount->folder);

	json_auto_t *directories = json_pack("[o]", fsd_bytes_json(top));

	for (size_t i = 0; i < json_array_size(directories); i++) {
		json_auto_t *answer =
			fsd_client_call(v->data, json_pack("{s:s, s:O}", "command", "list", "to",
							   json_array_get(directories, i)));
		const json_t *files = json_object_get(answer, "files");

		if (!answer)
			return false;
		json_array_extend(directories, json_object_get(answer, "directories"));
		FSD_EACH(file, files) {
			json_array_append(v->names, json_object_get(file, "path"));
			json_array_append(v->sizes, json_object_get(file, "bytes"));
			if (fsd_flag_at(file, "link"))
				json_object_set_new(v->links, fsd_text_at(file, "path"),
						    json_true());
		}
	}
	return true;
}

/* Finds all files and links in the mount; false after a line on stderr. A part that cannot be listed must not pass as sound. */
static bool list_files(struct verify *v, const struct fsd_mountinfo *mount)
{
	const struct fsd_walk walk = {.root = mount->mountpoint, .visit = note_file,
				      .damaged = note_lost_file, .ctx = v};
	const int fd = fsd_mount_root_open(mount);

	if (fd < 0)
		return false;
	v->folder = mount->folder;
	v->unasked |= fsd_walk(&walk, fd) != 0;
	close(fd);
	return true;
}

static bool verify_all(struct verify *v, json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	uint64_t bytes = 0;

	for (size_t k = 0; k < json_array_size(v->names); k++)
		bytes += fsd_number_of(json_array_get(v->sizes, k));
	fflush(stdout);
	fsd_progress_begin(&v->progress, "verifying", bytes * json_array_size(members), NULL);
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *member = json_array_get(members, i);
		int64_t patience_ms = fsd_client_flag(member, "connected") ? PATIENCE_MS : 0;

		if (!verify_own_files(v, member))
			return false;
		for (size_t k = 0; k < json_array_size(v->names); k++)
			if (!verify_one(v, member, k, &patience_ms))
				return false;
	}
	return true;
}

int fsd_cmd_verify(int argc, char **argv)
{
	struct verify v = {0};
	struct fsd_mountinfo mount;
	const char *mountpoint;
	char path[PATH_MAX];
	json_t *status;
	bool done, wants_progress = false;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		v.as_json |= c == FSD_OPT_JSON;
		wants_progress |= c == FSD_OPT_PROGRESS;
	}
	fsd_progress_init(&v.progress, wants_progress);
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (fsd_client_find_node(mountpoint, path, &mount) || fsd_client_wants_databases(&mount))
		return FSD_EXIT_FAILED;
	v.data = mount.source;
	status = fsd_client_call(v.data, fsd_client_brief_status());
	v.sizes = json_array();
	v.names = json_array();
	v.links = json_object();
	if (!status ||
	    !(can_walk(&mount, status) ? list_files(&v, &mount) : list_by_daemon(&v, &mount))) {
		json_decref(v.links);
		json_decref(v.names);
		json_decref(v.sizes);
		json_decref(status);
		return FSD_EXIT_FAILED;
	}
	v.ahead = json_array();
	v.checksums = json_object();
	if (v.as_json)
		putchar('[');
	else
		printf("%-24s %-24s %10s %10s  %s\n", "NAME", "NODE", "VERSION", "PAGES", "RESULT");
	done = verify_all(&v, status);
	fsd_progress_clear(&v.progress);
	if (!v.as_json && v.other_files)
		printf("and %" PRIu64 " copies of regular files, sound\n", v.other_files);
	if (v.as_json)
		puts(v.printed ? "\n]" : "]");
	json_decref(v.ahead);
	json_decref(v.sizes);
	json_decref(v.checksums);
	json_decref(v.links);
	json_decref(v.names);
	json_decref(status);
	return v.damaged ? EXIT_DAMAGED : done && !v.unasked ? 0 : FSD_EXIT_FAILED;
}
