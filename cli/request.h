/* Questions to the agent, and its answers as JSON, for the commands. */
#ifndef CLI_API_CALL_H_
#define CLI_API_CALL_H_

#include <jansson.h>

#include "base/net/http_client.h"
#include "cli/table.h"

/* Append "NAME=VALUE&", escaped, to a path that has a "?" already; nothing if @value is NULL. */
void query_add(struct buf *path, const char *name, const char *value);

/* GET @path and parse the body of a 200 answer into *@root, which the caller releases with
 * json_decref(). Errors as http_call_ok(), or E_PROTO: it is not JSON. */
int answer_get(const struct http_client *c, const char *path, json_t **root, struct errmsg *e);
/* The same, and what was left out for want of rights. */
int answer_get_list(const struct http_client *c,
                    const char *path,
                    json_t **root,
                    struct http_rights *rights,
                    struct errmsg *e);
/* For a list of @what that is empty: says so if that is for want of rights. Returns the exit
 * status: 1, or 0 when there may really be nothing. */
int answer_tell_hidden(const struct http_client *c,
                       const struct http_rights *rights,
                       const char *what);

/* Prints @root as JSON if @format is "json", and otherwise with @pretty. Returns the exit status. */
int answer_print(const char *format,
                 const json_t *root,
                 void (*pretty)(struct buf *out, const json_t *root));
/* Ask for @path and print it: with @format "json" as it is, with "pretty" or NULL by @pretty.
 * @what: what errors are about. Returns the exit status. */
int answer_show(const struct http_client *c,
                const char *format,
                const char *what,
                const char *path,
                void (*pretty)(struct buf *out, const json_t *root));
/* The same, and it tells on standard error what was left out. *@n: how many there are, of a list;
 * SIZE_MAX when it is known why there are no more. */
int answer_show_list(const struct http_client *c,
                     const char *format,
                     const char *what,
                     const char *path,
                     void (*pretty)(struct buf *out, const json_t *root),
                     size_t *n);

/* If the server knows no leader, makes the reads of @c stale and prints a warning. Commands that
 * diagnose an outage call this first. */
void answer_allow_stale_without_leader(struct http_client *c);

/* On a terminal: a list of @n is as long as -limit, or @usual without it, lets it be. */
void answer_tell_more(size_t n, const char *limit, size_t usual);

/* The string at @key of object @o, or "" when it is absent or no string. */
const char *object_str(const json_t *o, const char *key);
/* The integer at @key, or 0. */
long long object_int(const json_t *o, const char *key);

/* The cell of who did it, by the members By and Server of @o. */
void answer_add_by(struct table *t, const json_t *o);

/* Append an object of strings as "k=v", sorted by key and joined with @separator. */
void answer_add_map(struct buf *out, const json_t *o, const char *separator);

/* The members of an object, or the strings of a list, sorted; the caller frees the array with
 * free(). NULL when there is none. *@n tells how many. */
const char **sorted_names(const json_t *v, size_t *n);

#endif
