/* For api/console/ only: what /v1/x/feed tells, line by line.
 *
 * A *line* is a JSON object: an instance, a node or a key as it is now, or that it is gone. The
 * last line of a change has its index, which makes it a mark (api/http/endpoint.h): a reader that
 * has it knows all up to there. A line that begins anew says so ({"Reset":true}): what came before
 * counts for nothing; all there is follows, up to a line with nothing but the index.
 *
 * A line follows from the index of its change alone, so all servers write the same. */
#ifndef API_HISTORY_FEED_H_
#define API_HISTORY_FEED_H_

#include "api/endpoints/key_listing.h"
#include "base/list.h"
#include "base/text/json.h"
#include "registry/catalog/condition.h"

/* What a reader asks for. */
struct feed_query {
    bool events;          /* as server-sent events, not as lines */
    bool catalog;         /* all instances and nodes */
    struct slice service; /* the instances of this one; empty: of none */
    bool keys;            /* the keys that begin with the next */
    struct slice prefix;
};

/* Where lines go: to all who ask for the same and may see the same. */
struct feed_target {
    struct list link;
    struct feed_query query;
    const struct acl *acl; /* what they may see; NULL: everything */
    struct key_listing listing; /* of query.prefix */
    struct buf *out;
    /* All up to @index is in @out; may be NULL. */
    void (*mark)(struct feed_target *t, uint64_t index);
    /* Append an object to @out; NULL: copy it there. */
    void (*add)(struct feed_target *t, struct slice object);
    bool full; /* set by @mark: no further change may be told now */
    bool open; /* a line has no end yet, as it may be the last of its change */
};

/* Add the line @object, a JSON object without its last bracket. */
void feed_add(struct feed_target *t, struct slice object);
/* All up to @index was told. With nothing but that to say, if there is no line. */
void feed_end(struct feed_target *t, uint64_t index);
/* ... the same if there is a line; else nothing. */
void feed_end_if_open(struct feed_target *t, uint64_t index);

/* Lines without their last bracket. */
void feed_put_instance(struct buf *b,
                       struct reg_reader *rd,
                       const struct reg_service *s,
                       const struct reg_condition *c);
void feed_put_instance_gone(struct buf *b, const struct reg_service *s);
void feed_put_node(struct buf *b, struct reg_reader *rd, const struct reg_node *n);
void feed_put_node_gone(struct buf *b, struct slice name);
void feed_put_key(struct buf *b, const struct reg_kv *e);
void feed_put_key_gone(struct buf *b, struct slice key);

/* Does @t get this? */
bool feed_wants_instance(const struct feed_target *t, const struct reg_service *s);
bool feed_wants_node(const struct feed_target *t, struct slice name);
bool feed_wants_key(const struct feed_target *t, struct slice key);

/* Tell the @targets what came behind the index @from: at most some @changes more than the last one
 * takes, and up to *@upto. In a bracket of @rd that shows everything, and now. E_AGAIN: it is done,
 * and more is to come (reg_changelog_lag()). E_NOTFOUND: that is not remembered; E_TOOBIG: one
 * change concerns too many. Some was told then. */
int feed_tell(struct list *targets,
              struct reg_reader *rd,
              uint64_t from,
              unsigned changes,
              uint64_t *upto);

/* Tell @t everything there is, within a bracket of @rd that shows what it may see. */
void feed_tell_all(struct feed_target *t, struct reg_reader *rd);

#endif
