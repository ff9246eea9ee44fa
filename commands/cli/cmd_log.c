/* dqlitefs log: prints the changes in an archive (backup/changes.h), or with --data the Raft log of a stopped node.
 *
 * Both are printed as they are read, so they may have any size. Nothing is written, and a node's lock keeps a daemon from
 * starting meanwhile. Damage ends the dump of a node. It is reported after all that could be read, and again in one line on stderr.
 *
 * docs/reference/formats.md has the objects of --json. Names and numbers are as values.h says. A database that an entry names by
 * an ID that does not live (any more) is null. */
#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include "backup/archive/archive.h"
#include "backup/changes.h"
#include "backup/tree/libarchive.h"
#include "base/identity.h"
#include "base/text.h"
#include "base/values.h"
#include "cli/cmd_restore.h"
#include "cli/command.h"
#include "cli/stopped.h"
#include "client/cli.h"
#include "inspect.h"
#include "walrepl.h"

/* The counts for the summary. */
struct log_totals {
	uint64_t segments, entries, first_index, last_index, terms, first_term, last_term;
};

/* Each function prints a line or more on stdout at once, and returns 0 or -errno. */
struct log_printer {
	/* `address` is "-" when it is not known. */
	int (*node)(const struct rlog_dump_node *node, const char *address);
	/* `history` has the snapshot's files. */
	int (*snapshot)(const struct rlog_dump_node *node, struct wrep_history *history);
	int (*segment)(const struct rlog_dump_segment *segment);
	/* `d` is the decoded command, or NULL. `effect` is the result of wrep_history_add() for it. */
	int (*entry)(const struct rlog_dump_entry *entry, const struct wrep_description *d,
		     int effect);
	/* Prints the databases and directories that exist after the last entry. */
	void (*end)(struct wrep_history *history);
	int (*summary)(const struct log_totals *totals, uint64_t torn_bytes);
	int (*damage)(const char *file, uint64_t offset, const char *message, uint64_t unread);
};

static const char *const kinds[] = {"create", "unlink", "setattr", "pages",  "commit", "discard",
				    "group",  "mkdir",	"rmdir",   "rename", "xattr"};

/* The entry's type in a word; "unknown": this version does not understand it. */
static const char *log_type_word(const struct rlog_dump_entry *entry,
				 const struct wrep_description *d)
{
	switch (entry->type) {
	case RLOG_DUMP_COMMAND:
		return d ? kinds[d->kind] : "unknown";
	case RLOG_DUMP_BARRIER:
		return "barrier";
	case RLOG_DUMP_MEMBERS:
		return "members";
	case RLOG_DUMP_TRUNCATION:
		return "truncation";
	case RLOG_DUMP_UNKNOWN:
		break;
	}
	return "unknown";
}

/* ---- text --------------------------------------------------------------------------------------- */

static int print_text(const char *format, ...) __attribute__((format(printf, 1, 2)));
static int print_text(const char *format, ...)
{
	va_list args;

	va_start(args, format);
	vprintf(format, args);
	va_end(args);
	return ferror(stdout) ? -EIO : 0;
}

static void print_members(const struct rlog_member *members, unsigned count)
{
	char address[FSD_SHOWN_SIZE];

	for (unsigned i = 0; i < count; i++)
		print_text("%s %08" PRIx64 " %s %s", i ? "," : "", members[i].id,
			   fsd_shown(members[i].address, address),
			   fsd_member_role_word(members[i].role));
}

static int show_snapshot_directory(void *arg, uint64_t id, const char *path)
{
	char name[FSD_SHOWN_SIZE];

	return print_text("  %-22s %10" PRIu64 "  directory\n", fsd_shown(path, name), id);
}

static int show_snapshot_database(void *arg, const struct wrep_history_db *db)
{
	char name[FSD_SHOWN_SIZE];

	return print_text("  %-22s %10" PRIu64 " %10" PRIu64 " %10" PRIu64 " %10" PRIu32 "\n",
			  fsd_shown(db->name, name), db->id, db->version, db->index,
			  db->wal_frames);
}

static int snapshot_as_text(const struct rlog_dump_node *node, struct wrep_history *history)
{
	int err;

	print_text("\nsnapshot at index %" PRIu64 ", term %" PRIu64 ", members",
		   node->snapshot_index, node->snapshot_term);
	print_members(node->snapshot_members, node->snapshot_member_count);
	print_text("\n  %-22s %10s %10s %10s %10s\n", "DATABASE", "ID", "VERSION", "INDEX",
		   "WAL FRAMES");
	err = wrep_history_databases(history, show_snapshot_database, NULL);
	return err ? err : wrep_history_directories(history, show_snapshot_directory, NULL);
}

static int node_as_text(const struct rlog_dump_node *node, const char *address)
{
	char shown[FSD_SHOWN_SIZE];

	print_text("node     %08" PRIx64 " at %s\n", node->id, fsd_shown(address, shown));
	print_text("cluster  %016" PRIx64 "\n", node->cluster_id);
	print_text("term     %" PRIu64, node->term);
	if (node->voted_for)
		print_text(", voted for %08" PRIx64, node->voted_for);
	return print_text("%s\n", node->torn ? " (a later update was torn)" : "");
}

static int segment_as_text(const struct rlog_dump_segment *segment)
{
	static const char *const meanings[] = {"full", "last", "last, with a torn write at the end",
					       "damaged"};

	return print_text("\n%s: first index %" PRIu64 ", entries %" PRIu64 ", used %" PRIu64
			  " of %" PRIu64 " bytes, %s\n%10s %6s %10s  %s\n",
			  segment->file, segment->first_index, segment->entries,
			  segment->used_bytes, segment->all_bytes, meanings[segment->state],
			  "INDEX", "TERM", "BYTES", "TYPE");
}

static void print_description(const struct wrep_description *d)
{
	char name[FSD_SHOWN_SIZE];

	if (d->name[0])
		print_text(" %s", fsd_shown(d->name, name));
	else if (d->kind == WREP_DESCRIBES_XATTR && !d->db_id)
		print_text(" setting of the cluster");
	else
		print_text(" %s %" PRIu64, d->is_dir ? "directory" : "database", d->db_id);
	if (d->kind == WREP_DESCRIBES_RENAME)
		print_text(" to %s%s", fsd_shown(d->to, name), d->keep ? ", if that is free" : "");
	if (d->link_to)
		print_text(", a hard link to file %" PRIu64 " %s", d->link_to,
			   fsd_shown(d->to, name));
	if (d->exchanges)
		print_text(", in exchange with %" PRIu64, d->target_id);
	else if (d->is_conditional && d->target_id)
		print_text(", if that is still file %" PRIu64 " at version %" PRIu64, d->target_id,
			   d->target_version);
	else if (d->is_conditional && !d->keep)
		print_text(", if that is still free");
	if (d->kind == WREP_DESCRIBES_XATTR)
		print_text("%s %s", d->removes ? ", without" : ",", fsd_shown(d->to, name));
	if (d->replaced)
		print_text(", in place of %s %" PRIu64, d->is_dir ? "directory" : "database",
			   d->replaced);
	if (d->kind == WREP_DESCRIBES_COMMIT)
		print_text(" version %" PRIu64, d->base_version + 1);
	if (d->kind == WREP_DESCRIBES_PAGES)
		print_text(" part %" PRIu32, d->part);
	if (d->kind == WREP_DESCRIBES_PAGES || d->kind == WREP_DESCRIBES_COMMIT)
		print_text(", %" PRIu32 " pages of %" PRIu32, d->pages, d->page_size);
	if (d->kind == WREP_DESCRIBES_COMMIT && d->part)
		print_text(" (%" PRIu32 " with its parts)", d->total_pages);
	if (d->dropped_pages)
		print_text(", %" PRIu32 " of the parts dropped", d->dropped_pages);
	if (d->kind == WREP_DESCRIBES_COMMIT)
		print_text(", database of %" PRIu32 " pages, %s", d->page_count,
			   d->plain ? "file"
			   : d->wal ? "wal"
				    : "rollback");
	if (d->has_content)
		print_text(" version 1, %" PRIu32 " pages of %" PRIu32, d->pages, d->page_size);
	if (d->attr_valid & WREP_ATTR_MODE)
		print_text(", mode %o", (unsigned)d->mode);
	if (d->attr_valid & WREP_ATTR_UID)
		print_text(", uid %u", (unsigned)d->uid);
	if (d->attr_valid & WREP_ATTR_GID)
		print_text(", gid %u", (unsigned)d->gid);
	if (d->attr_valid & WREP_ATTR_TIMES)
		print_text(", times");
}

static int entry_as_text(const struct rlog_dump_entry *entry, const struct wrep_description *d,
			 int effect)
{
	if (entry->type == RLOG_DUMP_TRUNCATION)
		return print_text("%10s %6s %10s  truncation: entries from %" PRIu64
				  " on are dropped\n",
				  "-", "-", "-", entry->index);
	print_text("%10" PRIu64 " %6" PRIu64 " %10zu  %s", entry->index, entry->term, entry->bytes,
		   log_type_word(entry, d));
	print_members(entry->members, entry->member_count);
	if (d && d->kind != WREP_DESCRIBES_GROUP)
		print_description(d);
	for (uint32_t i = 0; d && i < d->member_count; i++) {
		print_text("%s", i ? ";" : "");
		print_description(&d->members[i]);
	}
	return print_text("%s\n", entry->dropped		       ? ": dropped later"
				  : !d				       ? ""
				  : effect == WREP_HISTORY_IN_SNAPSHOT ? ": in the snapshot"
				  : effect == WREP_HISTORY_PASSED_OVER ? ": no effect"
								       : "");
}

static int database_as_text(void *arg, const struct wrep_history_db *db)
{
	char name[FSD_SHOWN_SIZE];

	return print_text("%-24s %10" PRIu64 " %10" PRIu64 "  %016" PRIx64 " %9" PRIu32
			  " %10" PRIu32 "\n",
			  fsd_shown(db->name, name), db->id, db->version, db->checksum,
			  db->page_size, db->page_count);
}

static int directory_as_text(void *arg, uint64_t id, const char *path)
{
	char name[FSD_SHOWN_SIZE];

	return print_text("%-24s %10" PRIu64 "  directory\n", fsd_shown(path, name), id);
}

static void end_as_text(struct wrep_history *history)
{
	print_text("\n%-24s %10s %10s  %-16s %9s %10s\n", "DATABASE", "ID", "VERSION", "CHECKSUM",
		   "PAGE SIZE", "PAGES");
	wrep_history_databases(history, database_as_text, NULL);
	wrep_history_directories(history, directory_as_text, NULL);
}

static int summary_as_text(const struct log_totals *s, uint64_t torn_bytes)
{
	print_text("\nsegments %" PRIu64 "\nentries  %" PRIu64, s->segments, s->entries);
	if (s->entries)
		print_text(", index %" PRIu64 " to %" PRIu64 "\nterms    %" PRIu64 ", %" PRIu64
			   " to %" PRIu64,
			   s->first_index, s->last_index, s->terms, s->first_term, s->last_term);
	if (torn_bytes)
		print_text("\ntorn     %" PRIu64 " bytes that were never acknowledged; the next "
			   "start drops them",
			   torn_bytes);
	return print_text("\n");
}

static int damage_as_text(const char *file, uint64_t offset, const char *message, uint64_t unread)
{
	print_text("\ndamage   %s at offset %" PRIu64 ": %s", file, offset, message);
	if (unread)
		print_text("; %" PRIu64 " later segments were not read", unread);
	return print_text("\n");
}

static const struct log_printer log_as_text = {
	.node = node_as_text,
	.snapshot = snapshot_as_text,
	.segment = segment_as_text,
	.entry = entry_as_text,
	.end = end_as_text,
	.summary = summary_as_text,
	.damage = damage_as_text,
};

/* ---- JSON --------------------------------------------------------------------------------------- */

static json_t *name_json(const char *name)
{
	return name[0] ? fsd_bytes_json(name) : json_null();
}

static int print_json(json_t *object)
{
	if (!object)
		return -ENOMEM;
	json_dumpf(object, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
	json_decref(object);
	putchar('\n');
	return ferror(stdout) ? -EIO : 0;
}

static json_t *members_json(const struct rlog_member *members, unsigned count)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < count; i++)
		json_array_append_new(list, json_pack("{s:o, s:o, s:s}", "node",
						      fsd_hex_json(8, members[i].id), "address",
						      fsd_bytes_json(members[i].address), "role",
						      fsd_member_role_word(members[i].role)));
	return list;
}

static int add_snapshot_json(void *arg, const struct wrep_history_db *db)
{
	return json_array_append_new(arg,
				     json_pack("{s:o, s:o, s:o, s:o, s:o}", "name",
					       name_json(db->name), "id", fsd_number_json(db->id),
					       "version", fsd_number_json(db->version), "index",
					       fsd_number_json(db->index), "wal_frames",
					       fsd_number_json(db->wal_frames)));
}

static int add_directory_json(void *arg, uint64_t id, const char *path)
{
	return json_array_append_new(arg, json_pack("{s:o, s:o}", "name", name_json(path), "id",
						    fsd_number_json(id)));
}

static int snapshot_as_json(const struct rlog_dump_node *node, struct wrep_history *history)
{
	json_t *list = json_array(), *dirs = json_array();

	wrep_history_databases(history, add_snapshot_json, list);
	wrep_history_directories(history, add_directory_json, dirs);
	return print_json(
		json_pack("{s:s, s:o, s:o, s:o, s:o, s:o}", "kind", "snapshot", "index",
			  fsd_number_json(node->snapshot_index), "term",
			  fsd_number_json(node->snapshot_term), "members",
			  members_json(node->snapshot_members, node->snapshot_member_count),
			  "databases", list, "directories", dirs));
}

static int node_as_json(const struct rlog_dump_node *node, const char *address)
{
	return print_json(
		json_pack("{s:s, s:o, s:o, s:o, s:o, s:o, s:b}", "kind", "node", "node",
			  fsd_hex_json(8, node->id), "address", fsd_bytes_json(address), "cluster",
			  fsd_hex_json(16, node->cluster_id), "term", fsd_number_json(node->term),
			  "voted_for",
			  node->voted_for ? fsd_hex_json(8, node->voted_for) : json_null(), "torn",
			  (int)node->torn));
}

static int segment_as_json(const struct rlog_dump_segment *segment)
{
	static const char *const states[] = {"full", "last", "torn", "damaged"};

	return print_json(
		json_pack("{s:s, s:s, s:o, s:o, s:o, s:o, s:s}", "kind", "segment", "file",
			  segment->file, "first_index", fsd_number_json(segment->first_index),
			  "entries", fsd_number_json(segment->entries), "used_bytes",
			  fsd_number_json(segment->used_bytes), "bytes",
			  fsd_number_json(segment->all_bytes), "state", states[segment->state]));
}

static void add_number(json_t *object, const char *key, uint64_t number)
{
	json_object_set_new(object, key, fsd_number_json(number));
}

static void add_description_json(json_t *object, const struct wrep_description *d)
{
	json_object_set_new(object, d->is_dir ? "directory" : "database", name_json(d->name));
	add_number(object, "id", d->db_id);
	if (d->link_to)
		add_number(object, "link_to", d->link_to);
	if (d->kind == WREP_DESCRIBES_RENAME) {
		json_object_set_new(object, "to", name_json(d->to));
		json_object_set_new(object, "keep", json_boolean(d->keep));
		json_object_set_new(object, "replaced",
				    d->replaced ? fsd_number_json(d->replaced) : json_null());
	}
	if (d->exchanges)
		json_object_set_new(object, "exchange", json_true());
	if (d->is_conditional) {
		add_number(object, "target_id", d->target_id);
		add_number(object, "target_version", d->target_version);
	}
	if (d->kind == WREP_DESCRIBES_XATTR) {
		json_object_set_new(object, "attribute", name_json(d->to));
		json_object_set_new(object, "removed", json_boolean(d->removes));
	}
	if (d->attr_valid & WREP_ATTR_MODE)
		json_object_set_new(object, "mode", json_sprintf("%o", (unsigned)d->mode));
	if (d->attr_valid & WREP_ATTR_UID)
		add_number(object, "uid", d->uid);
	if (d->attr_valid & WREP_ATTR_GID)
		add_number(object, "gid", d->gid);
	if (d->has_content) {
		add_number(object, "version", 1);
		json_object_set_new(object, "checksum", fsd_hex_json(16, d->checksum));
		add_number(object, "page_count", d->page_count);
	}
	if (d->kind != WREP_DESCRIBES_PAGES && d->kind != WREP_DESCRIBES_COMMIT)
		return;
	add_number(object, "part", d->part);
	add_number(object, "pages", d->pages);
	add_number(object, "page_size", d->page_size);
	if (d->kind != WREP_DESCRIBES_COMMIT)
		return;
	add_number(object, "base_version", d->base_version);
	add_number(object, "version", d->base_version + 1);
	json_object_set_new(object, "checksum", fsd_hex_json(16, d->checksum));
	add_number(object, "total_pages", d->total_pages);
	add_number(object, "dropped_pages", d->dropped_pages);
	add_number(object, "page_count", d->page_count);
	json_object_set_new(object, "mode",
			    json_string(d->plain ? "file"
					: d->wal ? "wal"
						 : "rollback"));
}

static void add_members_json(json_t *object, const struct wrep_description *d)
{
	json_t *list = json_array();

	for (uint32_t i = 0; i < d->member_count; i++) {
		json_t *member = json_object();

		add_description_json(member, &d->members[i]);
		json_array_append_new(list, member);
	}
	json_object_set_new(object, "members", list);
}

static int entry_as_json(const struct rlog_dump_entry *entry, const struct wrep_description *d,
			 int effect)
{
	json_t *object =
		json_pack("{s:s, s:s, s:o, s:o, s:o, s:o, s:b, s:s}", "kind", "entry", "file",
			  entry->file, "offset", fsd_number_json(entry->offset), "index",
			  fsd_number_json(entry->index), "term", fsd_number_json(entry->term),
			  "bytes", fsd_number_json(entry->bytes), "dropped", (int)entry->dropped,
			  "type", log_type_word(entry, d));

	if (entry->type == RLOG_DUMP_MEMBERS)
		json_object_set_new(object, "members",
				    members_json(entry->members, entry->member_count));
	if (d)
		json_object_set_new(object, "effect",
				    effect == WREP_HISTORY_IN_SNAPSHOT
					    ? json_null()
					    : json_boolean(effect == WREP_HISTORY_TAKES_EFFECT));
	if (d && d->kind == WREP_DESCRIBES_GROUP)
		add_members_json(object, d);
	else if (d)
		add_description_json(object, d);
	return print_json(object);
}

static int database_as_json(void *arg, const struct wrep_history_db *db)
{
	return print_json(json_pack("{s:s, s:o, s:o, s:o, s:o, s:o, s:o}", "kind", "database",
				    "name", name_json(db->name), "id", fsd_number_json(db->id),
				    "version", fsd_number_json(db->version), "checksum",
				    fsd_hex_json(16, db->checksum), "page_size",
				    fsd_number_json(db->page_size), "pages",
				    fsd_number_json(db->page_count)));
}

static int directory_as_json(void *arg, uint64_t id, const char *path)
{
	return print_json(json_pack("{s:s, s:o, s:o}", "kind", "directory", "name", name_json(path),
				    "id", fsd_number_json(id)));
}

static void end_as_json(struct wrep_history *history)
{
	wrep_history_databases(history, database_as_json, NULL);
	wrep_history_directories(history, directory_as_json, NULL);
}

static int summary_as_json(const struct log_totals *s, uint64_t torn_bytes)
{
	return print_json(json_pack("{s:s, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "kind",
				    "summary", "segments", fsd_number_json(s->segments), "entries",
				    fsd_number_json(s->entries), "first_index",
				    fsd_number_json(s->first_index), "last_index",
				    fsd_number_json(s->last_index), "terms",
				    fsd_number_json(s->terms), "first_term",
				    fsd_number_json(s->first_term), "last_term",
				    fsd_number_json(s->last_term), "torn_bytes",
				    fsd_number_json(torn_bytes)));
}

static int damage_as_json(const char *file, uint64_t offset, const char *message, uint64_t unread)
{
	return print_json(json_pack("{s:s, s:s, s:o, s:s, s:o}", "kind", "damage", "file", file,
				    "offset", fsd_number_json(offset), "message", message,
				    "segments_unread", fsd_number_json(unread)));
}

static const struct log_printer log_as_json = {
	.node = node_as_json,
	.snapshot = snapshot_as_json,
	.segment = segment_as_json,
	.entry = entry_as_json,
	.end = end_as_json,
	.summary = summary_as_json,
	.damage = damage_as_json,
};

/* ---- an archive --------------------------------------------------------------------------------- */

static uint64_t bytes_written(const struct wrep_description *d)
{
	return (uint64_t)d->total_pages * d->page_size;
}

static int change_as_text(const struct fsd_change *c)
{
	static bool has_heading;
	char time[FSD_TIME_SIZE], name[FSD_SHOWN_SIZE], node[9] = "-", undo[48] = "-";
	const int width = c->needs_line ? 31 : 15;

	if (!has_heading)
		print_text("%-25s %-8s %10s  %-*s CHANGE\n", "TIME", "NODE", "BYTES", width,
			   "TO UNDO");
	has_heading = true;
	if (c->d->node)
		snprintf(node, sizeof(node), "%08" PRIx32, c->d->node);
	if (c->before)
		snprintf(undo, sizeof(undo), "--to %" PRIu64, c->before);
	if (c->before && c->needs_line)
		FSD_APPEND(undo, " --line %08" PRIx32, c->line);
	print_text("%s%c %-8s %10" PRIu64 "  %-*s %s", fsd_time_text(c->latest_ms, time),
		   c->latest_ms - c->earliest_ms >= FSD_VAGUE_MS ? '?' : ' ', node,
		   bytes_written(c->d), width, undo, kinds[c->d->kind]);
	if (c->d->kind == WREP_DESCRIBES_COMMIT && c->d->name[0])
		print_text(" %s", fsd_shown(c->d->name, name));
	else
		print_description(c->d);
	return print_text("\n");
}

static int change_as_json(const struct fsd_change *c)
{
	char time[FSD_TIME_SIZE], earliest[FSD_TIME_SIZE];
	json_t *object =
		json_pack("{s:s, s:s, s:s?, s:o?, s:o, s:o, s:o, s:o?, s:s}", "kind", "change",
			  "time", fsd_time_text(c->latest_ms, time), "earliest",
			  c->earliest_ms ? fsd_time_text(c->earliest_ms, earliest) : NULL, "node",
			  c->d->node ? fsd_hex_json(8, c->d->node) : NULL, "bytes",
			  fsd_number_json(bytes_written(c->d)), "line", fsd_hex_json(8, c->line),
			  "index", fsd_number_json(c->index), "before",
			  c->before ? fsd_number_json(c->before) : NULL, "type", kinds[c->d->kind]);

	add_description_json(object, c->d);
	return print_json(object);
}

/* ---- the dump ----------------------------------------------------------------------------------- */

struct shown {
	const struct log_printer *printer;
	struct fsd_identity identity;
	bool has_identity, other_node;
	struct wrep_history *history;
	struct log_totals totals;
	bool bad_manifest; /* the snapshot has no manifest that this version reads */
	/* the first entry that this version does not understand */
	char strange_file[32];
	uint64_t strange_offset, strange_index;
};

static int show_snapshot(struct shown *s, const struct rlog_dump_node *node)
{
	int err = wrep_history_start(s->history, node->snapshot_index, node->snapshot_payload);

	s->bad_manifest = err == -EBADMSG;
	return err ? err : s->printer->snapshot(node, s->history);
}

static int show_node(void *arg, const struct rlog_dump_node *node)
{
	struct shown *s = arg;
	int err;

	s->other_node = s->has_identity &&
			(node->id != s->identity.node || node->cluster_id != s->identity.cluster);
	err = s->printer->node(node, s->has_identity ? s->identity.address : "-");
	return !err && node->snapshot_payload ? show_snapshot(s, node) : err;
}

static int show_segment(void *arg, const struct rlog_dump_segment *segment)
{
	struct shown *s = arg;

	s->totals.segments++;
	return s->printer->segment(segment);
}

static void count_entry(struct log_totals *s, const struct rlog_dump_entry *entry)
{
	if (!s->entries++) {
		s->first_index = entry->index;
		s->first_term = entry->term;
	}
	if (s->terms == 0 || entry->term != s->last_term)
		s->terms++;
	s->last_index = entry->index;
	s->last_term = entry->term;
}

static int show_entry(void *arg, const struct rlog_dump_entry *entry)
{
	struct shown *s = arg;
	struct wrep_description description, *d = NULL;
	int effect = WREP_HISTORY_PASSED_OVER;
	int err;

	if (entry->type == RLOG_DUMP_COMMAND && !wrep_describe(entry->buf, &description))
		d = &description;
	if (d && !entry->dropped) {
		effect = wrep_history_add(s->history, entry->index, entry->term, d);
		if (effect < 0) {
			wrep_description_clear(d);
			return effect;
		}
	}
	if (entry->type != RLOG_DUMP_TRUNCATION && !entry->dropped) {
		count_entry(&s->totals, entry);
		if (!s->strange_index && !strcmp(log_type_word(entry, d), "unknown")) {
			snprintf(s->strange_file, sizeof(s->strange_file), "%s", entry->file);
			s->strange_offset = entry->offset;
			s->strange_index = entry->index;
		}
	}
	err = s->printer->entry(entry, d, effect);
	if (d)
		wrep_description_clear(d);
	return err;
}

/* Prints the end of the output, also for a dump that ended early. */
static void show_end(struct shown *s, const struct rlog_dump_end *end)
{
	s->printer->end(s->history);
	s->printer->summary(&s->totals, end->torn_bytes);
	if (end->damage)
		s->printer->damage(end->damage_file, end->damage_offset, end->damage,
				   end->segments_unread);
	if (s->bad_manifest)
		s->printer->damage("snapshot", 0, "not a manifest of this version", 0);
	if (s->strange_index)
		s->printer->damage(s->strange_file, s->strange_offset,
				   "not an entry of this version", 0);
}

/* ---- the command --------------------------------------------------------------------------- */

static int flush_output(void)
{
	if (!fflush(stdout) && !ferror(stdout))
		return 0;
	fsd_complain("cannot write all of the output: check its destination");
	return -EIO;
}

static int show(struct shown *s, const char *raft)
{
	static const struct rlog_dump_ops ops = {
		.node = show_node,
		.segment = show_segment,
		.entry = show_entry,
	};
	char errmsg[RLOG_ERRMSG_SIZE] = "out of memory";
	struct rlog_dump_end end;
	int err;

	s->history = wrep_history_new();
	if (!s->history) {
		fsd_complain("%s", errmsg);
		return -ENOMEM;
	}
	err = rlog_dump(raft, &ops, s, &end, errmsg);
	if (!ferror(stdout))
		show_end(s, &end);
	wrep_history_free(s->history);
	if (flush_output())
		return -EIO;
	if (s->bad_manifest) {
		fsd_complain(
			"the snapshot of the log cannot be understood file=snapshot offset=0: run "
			"the dqlitefs version that wrote it");
	} else if (err) {
		fsd_complain("%s", errmsg);
	} else if (s->other_node) {
		fsd_complain("%s/%s and the raft log belong to different nodes: restore the one "
			     "that was changed",
			     FSD_STATE_DIR, FSD_NODE_FILE);
		err = -EXDEV;
	} else if (s->strange_index) {
		fsd_complain("an entry of the log cannot be understood index=%" PRIu64
			     " file=%s offset=%" PRIu64 ": run the dqlitefs version that wrote it",
			     s->strange_index, s->strange_file, s->strange_offset);
		err = -EBADMSG;
	}
	return err;
}

static int show_node_log(const char *given, bool is_json)
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct fsd_stopped node;
	struct shown s = {.printer = is_json ? &log_as_json : &log_as_text};
	int err, bad_identity;

	if (fsd_stopped_open(given, &node))
		return FSD_EXIT_FAILED;
	bad_identity = fsd_identity_read(node.state_fd, &s.identity, errmsg);
	s.has_identity = !bad_identity;
	err = fsd_stopped_has_log(&node, &s.identity);
	if (!err)
		err = show(&s, node.raft);
	if (bad_identity && !err)
		fsd_complain("%s", errmsg);
	fsd_stopped_close(&node);
	return err || bad_identity ? FSD_EXIT_FAILED : 0;
}

static int show_archive(struct fsd_changes *changes, bool is_json)
{
	char end[FSD_TIME_SIZE];
	int err;

	fsd_libarchive_load();
	changes->show = is_json ? change_as_json : change_as_text;
	err = fsd_changes_list(changes);
	if (!is_json && changes->end_ms)
		print_text("%" PRIu64 " listed; the archive ends at %s\n", changes->count,
			   fsd_time_text(changes->end_ms, end));
	return flush_output() || err ? FSD_EXIT_FAILED : 0;
}

static bool is_reversed(const struct fsd_moment *since, const struct fsd_moment *until)
{
	return since->kind == until->kind &&
	       (since->kind == FSD_MOMENT_TIME ? since->ms > until->ms
					       : since->index > until->index);
}

int fsd_cmd_log(int argc, char **argv)
{
	struct fsd_changes changes = {0};
	struct fsd_source_place *from = &changes.request.from;
	bool is_json = false, is_for_archive = false;
	const char *data = NULL;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || !fsd_request_take(&changes.request, c, optarg) ||
		    (c == FSD_OPT_SINCE && !fsd_moment_parse("--since", optarg, &changes.since)) ||
		    (c == FSD_OPT_UNTIL && !fsd_moment_parse("--until", optarg, &changes.until)))
			return FSD_EXIT_USAGE;
		data = c == FSD_OPT_DATA ? optarg : data;
		is_json |= c == FSD_OPT_JSON;
		is_for_archive |= c != FSD_OPT_DATA && c != FSD_OPT_JSON;
	}
	from->dir = optind < argc ? argv[optind++] : NULL;
	if (data && data[0] && !from->dir && !is_for_archive)
		return show_node_log(data, is_json);
	if (!fsd_request_is_whole(&changes.request))
		return FSD_EXIT_USAGE;
	if (data || optind < argc || (!from->dir && !from->fetch))
		fsd_complain("log needs one ARCHIVE, with any time in quotes, or else only --data "
			     "DIR: see 'dqlitefs help log'");
	else if (is_reversed(&changes.since, &changes.until))
		fsd_complain("--since is later than --until: exchange them");
	else
		return show_archive(&changes, is_json);
	return FSD_EXIT_USAGE;
}
