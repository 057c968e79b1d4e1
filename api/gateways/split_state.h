/* The effect of a traffic split on the present instances of its service, for the API, `explain`
 * and the status monitor. Call these functions inside a read transaction. They count the instances
 * that the reader can see. */
#ifndef API_GATEWAYS_SPLIT_STATE_H_
#define API_GATEWAYS_SPLIT_STATE_H_

#include "api/endpoints/split_lookups.h"
#include "api/gateways/route_query.h"
#include "registry/routes/route_split.h"

/* The arrays have an entry for each group, and a last one for the instances without a group. */
struct split_state {
    unsigned counts[SPLIT_GROUPS_MAX + 1]; /* passing instances */
    double shares[SPLIT_GROUPS_MAX + 1];   /* fractions of the requests */
    unsigned n_ambiguous; /* passing instances that have several tags of the split */
};

/* Returns true if a split of its service applies to @route. */
bool split_applies_to(const struct reg_route *route);
/* Evaluates @split for the instances of @route. */
struct split_state split_state_of_route(struct reg_reader *reader,
                                        const struct route_split *split,
                                        const struct reg_route *route,
                                        bool with_last_resort);
/* Evaluates @split for the instances that a health query with ?passing considers. */
struct split_state split_state_of_lookups(struct reg_reader *reader,
                                          const struct route_split *split,
                                          struct slice service);
/* Evaluates @split for all instances of @service that have the port of a route to which it applies.
 * Returns false if there is no such route; @out then describes the lookups if @split applies to
 * them, and otherwise the instances on their default ports. @imports is the setting route_imports.
 */
bool split_state_of_service(struct reg_reader *reader,
                            const struct route_split *split,
                            struct slice service,
                            bool imports,
                            bool with_last_resort,
                            struct split_state *out);
/* Calls @visit with the state of each route of @service to which @split applies. Of the routes that
 * select the same instances, only the first is visited. */
void split_state_each_route(struct reg_reader *reader,
                            const struct route_split *split,
                            struct slice service,
                            bool imports,
                            void (*visit)(void *arg,
                                          const struct reg_route *route,
                                          const struct split_state *state),
                            void *arg);
/* If a route or a lookup of @service has instances, but @split gives all of them 0%, appends
 * sentences without a final period that name the split and the remedy, and returns true. It counts
 * all instances, so that a token without node:read learns of an outage of its service. */
bool split_describe_outage(struct buf *out,
                           struct reg_reader *reader,
                           const struct route_split *split,
                           struct slice service,
                           bool imports);
/* Returns the first group above 0% that has no passing instance, or NULL. It counts all instances,
 * because a writer needs no node:read. */
const struct split_group *split_find_empty_group(struct reg_reader *reader,
                                                 const struct route_split *split,
                                                 struct slice service,
                                                 bool imports);
/* If the service has passing instances, but the shares are not the requested ones, appends the
 * reason as a sentence without a final period, and returns true. */
bool split_state_describe_problem(struct buf *out,
                                  const struct route_split *split,
                                  const struct split_state *state);
/* Continues @out, which is empty or has the problem of the gateways, if @split applies to lookups
 * and their shares are not the requested ones. */
void split_add_lookups_problem(struct buf *out,
                               struct reg_reader *reader,
                               const struct route_split *split,
                               struct slice service);
/* If the stored split @entry is invalid, appends a sentence without a final period, and returns
 * true. */
bool split_describe_invalid(struct buf *out, struct slice service, const struct reg_kv *entry);

/* Returns true if the token can read every node. A gateway with discovery needs that for a split,
 * because its configuration must list all instances that the discovery would find. */
bool split_sees_all_nodes(const struct api_req *r);

/* The splits that affect a gateway's configuration. The request owns the texts. */
struct split_use {
    const char *service; /* one service with a split; NULL if there is none */
    const char *error;   /* NULL if all are valid */
};
struct split_use split_use_of(struct api_req *r, const struct route_query *query);

#endif
