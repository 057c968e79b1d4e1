/* The parts of GET /v1/x/feed. docs/reference/feed.md describes the stream.
 *
 * A line is a JSON object with the state of an instance, node or key, or with its deletion. The
 * last line of a change has the change's index, which is a channel mark (api/http/endpoint.h). The
 * lines depend only on the change, so all servers write the same ones. */
#ifndef API_HISTORY_FEED_H_
#define API_HISTORY_FEED_H_

#include "api/endpoints/key_listing.h"
#include "base/list.h"
#include "registry/catalog/condition.h"
#include "registry/history/changelog.h"

struct feed_query {
    bool as_events;       /* server-sent events instead of JSON lines */
    bool catalog;         /* all instances and nodes */
    struct slice service; /* the instances of this service, if it is not empty */
    bool keys;            /* the keys that start with @prefix */
    struct slice prefix;
};

/* The output for all subscribers with the same query and permissions. */
struct feed_target {
    struct list link;
    struct feed_query query;
    const struct acl *acl;      /* NULL allows everything */
    struct key_listing listing; /* of query.prefix */
    struct buf *out;
    /* Called when @out has all changes up to @index. May be NULL. */
    void (*mark)(struct feed_target *t, uint64_t index);
    /* Appends an object to @out. If it is NULL, the object is copied. */
    void (*add)(struct feed_target *t, struct slice object);
    bool is_full;      /* set by @mark to stop after the current change */
    bool line_is_open; /* the last line is not terminated, because it may need the index */
};

/* Starts a line with @object, which lacks its closing brace. Fails t->out if @object has failed. */
void feed_add(struct feed_target *t, const struct buf *object);
/* Ends a change with @index, on a line of its own if no line is open. */
void feed_end(struct feed_target *t, uint64_t index);

/* The state or the deletion of an instance, node or key. Checks are part of those objects. */
struct feed_object {
    enum reg_kind kind;
    const struct reg_record *record;
    bool exists;
};
/* Returns true if the query of @t selects @o and its permissions allow it. */
bool feed_wants(const struct feed_target *t, struct feed_object o);
/* Replaces the content of @b with @o, without its closing brace. Returns the health of an instance
 * or node that exists, and otherwise zeros. */
struct reg_condition feed_format(struct buf *b, struct reg_reader *rd, struct feed_object o);

/* Writes a reset and the whole state to @t. @rd must be filtered by t->acl. */
void feed_write_state(struct feed_target *t, struct reg_reader *rd);

/* Limits of feed_write_changes(), in rows that it reads. */
struct feed_limits {
    unsigned batch_rows;   /* it stops at the end of the command that reaches this total */
    unsigned command_rows; /* it fails at a command with more rows */
};

/* Writes the changes after the index @from to @targets, and sets *@upto to the last index that it
 * covers. @rd must be unfiltered and at the current index. Returns 0, E_NOTFOUND if history does
 * not reach back to @from, or E_TOOBIG. After an error the output is incomplete. */
int feed_write_changes(struct list *targets,
                       struct reg_reader *rd,
                       uint64_t from,
                       struct feed_limits limits,
                       uint64_t *upto);

#endif
