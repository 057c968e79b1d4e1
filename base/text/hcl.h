/* HCL version 1, as far as configuration files use it, into the JSON tree that a .json file gives.
 *
 *     key = value             a member; value: string, heredoc, number, bool, list or object
 *     key { ... }             the same as key = { ... }
 *     key "label" { ... }     an object in an object: key = { label = { ... } }
 *     # and // to the end of the line, between slash-star pairs
 *
 * A block that is repeated becomes a list of objects; of other repeated keys the last counts. There
 * are no variables: "${x}" is kept as it is written. Pure. */
#ifndef BASE_HCL_H_
#define BASE_HCL_H_

#include <jansson.h>

#include "base/err.h"
#include "base/slice.h"

enum {
    HCL_DEPTH_MAX = 32,     /* objects and lists in each other */
    HCL_VALUES_MAX = 262144 /* values in one text */
};

/* Parse @text into *@root, an object that the caller releases with json_decref(). @origin names the
 * text in messages. E_INVAL: @e names origin, line and what was expected; E_NOMEM. */
int hcl_parse(struct slice text, const char *origin, json_t **root, struct errmsg *e);
/* Like hcl_parse(), with the rules of configuration files: CRLF and a single CR are read as LF,
 * repeated lists and blocks are concatenated, and the end of any heredoc may be indented. Stored
 * ACL rules must not be parsed this way, because all server versions have to agree on them.
 * Unless NULL, @replaced_line gets the first line on which a repeated key replaces or extends a
 * different value, except with blocks, or 0. */
int hcl_parse_file(struct slice text,
                   const char *origin,
                   json_t **root,
                   unsigned *replaced_line,
                   struct errmsg *e);
/* Like hcl_parse(), but E_INVAL also when a key is given a value twice in one object, or when text
 * follows a single CR in a line comment. */
int hcl_parse_strict(struct slice text, const char *origin, json_t **root, struct errmsg *e);

/* Parses HCL or JSON with the syntax of Consul's ACL rules. Objects keep all their members in
 * order, including repeated ones, and numbers have the value 0. @strict rejects the same HCL as
 * hcl_parse_strict(), and JSON with members that Consul skips after a syntax error. */
int hcl_parse_ordered(struct slice text, bool strict, json_t **root);
/* Returns the key at @iterator, which belongs to an object from hcl_parse_ordered(). */
const char *hcl_ordered_key(void *iterator);

/* The line, from 1, on which the member with the dotted @path (any case) stands first in @text,
 * which is HCL or JSON; 0 when it is not found. "services[1].port" is in the second of the objects
 * that are `services`, be they a list or blocks. */
unsigned hcl_line_of(struct slice text, const char *path);

#endif
