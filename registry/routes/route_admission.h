/* Admission: a gateway gets an instance only if the routes of its service protect what the instance
 * publishes. A case that the merge has not considered thus loses capacity, and exposes nothing.
 *
 * The merge stores the hashes of the route sets that it has protected (route_protect.h). A service
 * that was merged without FEATURE_ROUTE_ADMISSION has no such list, and admits every instance. */
#ifndef REGISTRY_ROUTES_ROUTE_ADMISSION_H_
#define REGISTRY_ROUTES_ROUTE_ADMISSION_H_

#include "registry/routes/route.h"

struct tx;

/* Remembers the results of route_publishes_restriction() for some sets. It starts as zeros. */
struct restriction_memo {
    uint64_t hashes[4];
    bool restricts[4];
    unsigned next;
};

/* Returns true if @instance publishes a protected or closed route. */
bool route_publishes_restriction(struct restriction_memo *memo, const struct reg_service *instance);

/* ---- reading, inside a read transaction ---- */

struct route_admission {
    bool has_list;
    bool has_restrictions; /* an instance may publish a restriction */
    /* The other fields are private. */
    struct slice hashes;
    struct restriction_memo memo;
};

struct route_admission route_admission_read(struct reg_reader *reader, struct slice service);
bool route_admits_set(const struct route_admission *admission, uint64_t hash);
bool route_admits_instance(struct route_admission *admission, const struct reg_service *instance);

/* ---- writing, in the merge ---- */

/* Stores the @n @hashes of @service, and sorts them. Returns true if the list is new, or if
 * @has_restrictions has changed. Any other change has a cause that gateways already watch. */
bool route_admission_store(struct tx *tx,
                           struct slice service,
                           uint64_t *hashes,
                           size_t n,
                           bool has_restrictions);
void route_admission_delete(struct tx *tx, struct slice service);
void route_admission_delete_all(struct tx *tx);

#endif
