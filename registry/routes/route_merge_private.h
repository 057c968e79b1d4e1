/* The state of one merge. Only the files of the merge include this header. */
#ifndef REGISTRY_ROUTES_ROUTE_MERGE_PRIVATE_H_
#define REGISTRY_ROUTES_ROUTE_MERGE_PRIVATE_H_

#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/routes/route.h"
#include "registry/routes/route_claim.h"
#include "registry/routes/route_merge.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_split.h"

enum { WHERE_MAX = 256 };

/* The instances that publish the same routes, or one key. */
struct set {
    uint64_t hash;  /* 0 for a key */
    uint64_t index; /* the CreateIndex of the newest instance, or the key's ModifyIndex */
    uint64_t created;
    uint32_t count;
    bool has_too_many; /* it has more routes than were read */
    bool is_withheld;  /* a guard for it is missing (route_admission.h) */
};

/* One version of a route. Its positions refer to the text of the merge. */
struct candidate {
    size_t id_at, id_len;
    size_t at, len; /* the encoded route */
    uint32_t set;
    uint8_t source;
    bool is_derived; /* it is a guard or the route of a preview, and is stored as it is */
    uint64_t revision;
};

/* The purpose for which the winners are chosen. Only the final choice reports errors. */
enum merge_mode {
    MERGE_FINAL,
    MERGE_TRIAL,  /* to find their guards */
    MERGE_PREVIEW /* as if no route were stored */
};

struct merge {
    struct route_target *to;
    struct slice name; /* of the service, in lower case */
    struct buf text;   /* IDs and encoded routes */
    struct buf sets;
    struct buf candidates;
    struct buf errors; /* the values of rows, each with its length */
    unsigned n_errors;
    unsigned n_routes; /* winners so far, without the derived ones */
    bool is_truncated; /* candidates beyond the limit were skipped */
    enum merge_mode mode;
    size_t read;   /* bytes so far */
    bool left_out; /* some instances or keys were not read */
    char instance[ROUTE_ID_MAX];
    struct buf spelling; /* the name as an instance registered it */
    uint32_t n_instances;
    bool has_protected;       /* a candidate requires authentication */
    uint8_t protected_source; /* of such a candidate; not an import, if there is a choice */
    bool has_too_many;        /* a text or an instance has more routes than were read */
    bool knows_passing;       /* @passing is filled */
    struct hash_map passing;  /* route_find_passing() */
    struct buf scratch;
    struct route_split split; /* without groups if the service has no valid one */
    VECTOR(struct route_preview) previews;
    bool has_restrictions;     /* an instance publishes a protected or closed route */
    bool has_moves;            /* a candidate has `strip` or `rewrite` */
    VECTOR(uint64_t) admitted; /* the hashes of the protected fallback sets */
    struct merge_claims claims;
};

static inline void must_have(const struct buf *b)
{
    stored_must(buf_ok(b) ? 0 : E_NOMEM, "routes");
}

static inline struct set *sets_of(const struct merge *m)
{
    return (struct set *)(void *)m->sets.p;
}

static inline struct slice candidate_id(const struct merge *m, const struct candidate *c)
{
    return slice_of(m->text.p + c->id_at, c->id_len);
}

/* route_merge.c. @arg is the merge. */
void merge_add_error(void *arg, const char *where, const char *text);
void merge_add_set(struct merge *m, const struct set *s);
/* Adds a candidate of the last set, or of @set. Earlier candidates may move in memory. */
void merge_add_candidate(void *arg, const struct reg_route *r);
void merge_add_candidate_of_set(struct merge *m, const struct reg_route *r, uint32_t set);
/* Adds a derived candidate. The caller limits their number. */
void merge_add_derived(struct merge *m, const struct reg_route *route);
/* Updates `has_protected` and `protected_source` for a candidate. */
void merge_note_protection(struct merge *m, const struct reg_route *route);
/* Appends the stored routes of the service to @out, each with buf_put_bytes(). */
void merge_copy_routes(const struct merge *m, struct buf *out);
/* Sorts the candidates by ID, and then by precedence. */
void merge_sort_candidates(struct merge *m);
/* Fills @out with the next winner from the candidate *@at on. Returns false at the end. */
bool merge_next_winner(struct merge *m, size_t *at, struct reg_route *out);

/* route_release.c */

/* Applies the split and the previews to the gathered candidates, and adds guards. This includes
 * merge_add_protection(), and leaves them sorted. Returns false if it has nothing to do. */
bool merge_apply_release(struct merge *m);

/* route_merge_guards.c */

/* Returns true if the cluster has FEATURE_ROUTE_ADMISSION. */
bool merge_admits(const struct merge *m);
/* Stores the admitted sets of a service that has routes. Returns true if gateways must know. */
bool merge_store_admission(struct merge *m);

/* route_versions.c. The candidates must be sorted, and stay sorted. */

/* Adds the candidates that keep paths protected although their routes lose or are omitted. */
void merge_add_protection(struct merge *m);
/* Fills @out with the winner of the @n candidates at @c. Returns false if the route has to wait. */
bool merge_choose(struct merge *m, const struct candidate *c, size_t n, struct reg_route *out);
/* Returns the route that closes the open routes of a service that exceeds a limit. */
struct reg_route merge_limit_route(const struct merge *m);
/* Returns true if the route @id is stored. */
bool merge_is_stored(struct merge *m, struct slice id);
/* Adds an error about the valid route @id, which has @source. */
void merge_add_remark(struct merge *m, struct slice id, uint8_t source, const char *text);

#endif
