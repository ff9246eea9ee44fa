/* See yaml.h. libyaml loads the text as a graph, in which an alias is a further edge to a node. This file copies the graph into a
 * tree, so a depth ends a cycle, and a budget ends aliases that multiply each other. */
#include "supervise/containers/yaml.h"

#include <string.h>
#include <yaml.h>
#include "base/strv.h"
#include "scope.h"

#define DEPTH_MAX 64
#define TREE_MAX_BYTES (32 << 20)
#define NODE_BYTES 128 /* what a node takes of those, apart from its text */

struct reader {
	yaml_document_t document;
	size_t tree_bytes;
	const char *problem; /* the first one, which ends the copy */
};

static bool is_plain(const yaml_node_t *node, const char *const *words)
{
	return node->type == YAML_SCALAR_NODE &&
	       node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
	       fsd_strv_contains(words, (const char *)node->data.scalar.value);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not see AUTO_FREE
static json_t *copy_scalar(struct reader *r, const yaml_node_t *node)
{
	AUTO_FREE char *text = strdup((const char *)node->data.scalar.value);
	size_t len = 0;

	r->tree_bytes += node->data.scalar.length;
	if (is_plain(node, FSD_STRV("", "~", "null", "Null", "NULL")))
		return json_null();
	for (const char *at = text; at && *at; at += strncmp(at, "$$", 2) ? 1 : 2)
		text[len++] = *at;
	return json_stringn_nocheck(text, len);
}
// NOLINTEND(clang-analyzer-unix.Malloc)

// NOLINTBEGIN(misc-no-recursion): DEPTH_MAX bounds it
static json_t *copy(struct reader *r, int id, unsigned depth);

/* The key << merges a map or a list of maps. The map's own keys win, and then the earlier map. */
static void add_pair(struct reader *r, json_t *map, const yaml_node_pair_t *pair, unsigned depth)
{
	json_auto_t *key = copy(r, pair->key, depth);
	json_auto_t *value = copy(r, pair->value, depth);

	if (!is_plain(yaml_document_get_node(&r->document, pair->key), FSD_STRV("<<")))
		json_object_set_nocheck(map, json_string_value(key), value);
	else if (json_is_object(value))
		json_object_update_missing(map, value);
	else
		for (size_t i = 0; i < json_array_size(value); i++)
			json_object_update_missing(map, json_array_get(value, i));
}

static json_t *copy(struct reader *r, int id, unsigned depth)
{
	const yaml_node_t *node = yaml_document_get_node(&r->document, id);
	json_t *all;

	r->tree_bytes += NODE_BYTES;
	if (!r->problem && depth > DEPTH_MAX)
		r->problem = "it is nested too deeply, or an alias contains itself";
	if (!r->problem && r->tree_bytes > TREE_MAX_BYTES)
		r->problem = "it is too large with its aliases expanded";
	if (r->problem)
		return NULL;
	if (node->type == YAML_SCALAR_NODE)
		return copy_scalar(r, node);
	all = node->type == YAML_MAPPING_NODE ? json_object() : json_array();
	if (node->type == YAML_MAPPING_NODE)
		for (auto at = node->data.mapping.pairs.start; at < node->data.mapping.pairs.top;
		     at++)
			add_pair(r, all, at, depth + 1);
	else
		for (auto at = node->data.sequence.items.start; at < node->data.sequence.items.top;
		     at++)
			json_array_append_new(all, copy(r, *at, depth + 1));
	return all;
}
// NOLINTEND(misc-no-recursion)

json_t *fsd_yaml_read(const char *text, const char **why)
{
	json_auto_t *tree = NULL;
	struct reader r = {0};
	yaml_parser_t parser;

	*why = "out of memory";
	if (!yaml_parser_initialize(&parser))
		return NULL;
	yaml_parser_set_input_string(&parser, (const unsigned char *)text, strlen(text));
	if (yaml_parser_load(&parser, &r.document)) {
		tree = yaml_document_get_root_node(&r.document) ? copy(&r, 1, 0) : json_null();
		yaml_document_delete(&r.document);
	}
	if (parser.problem || r.problem)
		*why = r.problem ? r.problem : parser.problem;
	yaml_parser_delete(&parser);
	return r.problem ? NULL : json_incref(tree);
}
