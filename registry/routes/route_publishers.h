/* Indexes of the routes of large services, by instance. Only this folder may use this header.
 *
 * A merge counts the instances that publish the same routes. With an index it reads one record for
 * each distinct set of routes, instead of every record. The result is the same with and without an
 * index, so the indexes are not replicated. All functions run on the writer thread. */
#ifndef REGISTRY_ROUTES_ROUTE_PUBLISHERS_H_
#define REGISTRY_ROUTES_ROUTE_PUBLISHERS_H_

#include "registry/query/instance_index.h"

enum { ROUTE_PUBLISHERS_SERVICES = 32 };
/* The values of a row: route_published(), the instance's CreateIndex, and a hash of its tags. */
enum { PUBLISHED_HASH, PUBLISHED_INDEX, PUBLISHED_TAGS };

/* A struct of zeros is empty. The fields are private. */
struct route_publishers {
    struct publishing_service {
        struct key prefix; /* empty if the slot is free */
        uint64_t used_index;
        struct instance_index index;
    } services[ROUTE_PUBLISHERS_SERVICES];
};

/* Computes the values of a row. */
void route_publishers_summarize(const struct reg_service *instance, uint64_t values[3]);
/* Returns the current index of the service with this prefix in T_BY_NAME, or NULL if it has none.
 * The index is valid until the next call. */
const struct instance_index *route_publishers_find(struct reg *r, struct slice prefix);
/* Notes that a merge has read @count records. A large service has an index from its next merge on,
 * in place of the least recently used one. */
void route_publishers_note_scan(struct reg *r, struct slice prefix, size_t count);
void route_publishers_fini(struct route_publishers *publishers);

#endif
