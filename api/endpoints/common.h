/* For endpoints only: what they share. common.c has what no comment places elsewhere. */
#ifndef API_ENDPOINTS_COMMON_H_
#define API_ENDPOINTS_COMMON_H_

#include "api/http/endpoint.h"
#include "api/json/advice.h"
#include "api/json/decode.h"
#include "api/json/filter/filter.h"
#include "api/json/registration.h"
#include "registry/federation.h"
#include "registry/routes/route_publish.h"

/* The request's arena as the decoders want it. */
struct decode_memory handler_memory(struct api_req *r);
/* Decode the body into @out (zeroed). False: the request was answered 400. */
bool handler_decode(struct api_req *r, const struct decode_object *o, void *out);
void handler_refuse(struct api_req *r, const struct define_error *e);
/* The usual end of a proposal whose answer is an empty 200, or `true`. */
void handler_on_empty(struct api_req *r, int status, const struct reg_result *result);
void handler_on_true(struct api_req *r, int status, const struct reg_result *result);
/* What can never work is named in the header X-Definition-Warnings of the answer, and in the log if
 * the command that is proposed next changes anything. */
void handler_tell_advice(struct api_req *r, const struct advice *a);
/* Add to @a what there is to say of all that @c registers; the same, and tell it. */
void handler_advise_on(struct advice *a, const struct reg_register *c);
void handler_advise(struct api_req *r, const struct reg_register *c);
/* What a text says that defines routes, for its writer. */
struct route_verdict {
    unsigned routes;
    unsigned errors;
    char first[256];     /* error; fit for a header */
    bool passes_imports; /* errors of tags for other gateways do not count */
};
/* Counts into @v. */
struct route_sink handler_judge_routes(struct route_verdict *v);
/* What @s publishes as routes and cannot be used is named in the header X-Route-Errors. */
void handler_tell_route_errors(struct api_req *r, const struct reg_service *s);
/* The catalog is about to delete what @op says, the only operation: if it is much, by several
 * commands. */
void handler_delete_in_parts(struct reg_txn_op *op);
/* A command of @op came to @result, which is good: is it to be sent again? *@sent counts them. */
bool handler_deletes_more(struct api_req *r,
                          const struct reg_txn_op *op,
                          const struct reg_result *result,
                          unsigned *sent);

/* Propose the registration or deregistration; @done as for api_propose(). */
void handler_register(struct api_req *r,
                      const struct reg_register *c,
                      void (*done)(struct api_req *r, int status, const struct reg_result *result));
void handler_deregister(struct api_req *r,
                        const struct reg_deregister *c,
                        void (*done)(struct api_req *r,
                                     int status,
                                     const struct reg_result *result));

void handler_watch(struct api_resource *res, enum reg_watch_kind kind, struct slice name);
/* A change of (@kind, @name) does not change the answer, but clients that wait want to be woken for
 * it; under load that may be late (api/http/read/blocking.h). After all that the answer depends on.
 */
void handler_signal(struct api_req *r,
                    struct api_resource *res,
                    enum reg_watch_kind kind,
                    struct slice name);
/* The same, without the index. */
void handler_watch_signal(struct api_resource *res, enum reg_watch_kind kind, struct slice name);
/* The answer depends on (@kind, @name), too: its change wakes who waits, and its index counts. */
void handler_depend(struct api_req *r,
                    struct api_resource *res,
                    enum reg_watch_kind kind,
                    struct slice name);
/* The resource is (@kind, @name). With ?node-meta= it depends on the nodes, too; with ?near= its
 * order does on the coordinates. */
void handler_resource(struct api_req *r,
                      struct api_resource *res,
                      enum reg_watch_kind kind,
                      struct slice name);
/* The resource is the service that the path ends with. A service without instances has the index of
 * all instances, but its blocking queries wait for a change of the service itself. */
void handler_service_resource(struct api_req *r, struct api_resource *res);
/* Every ?node-meta=key:value is in @meta. */
bool handler_node_meta(const struct api_req *r, struct reg_list meta);
/* The node @name passes ?node-meta=; looks it up only when that is asked. */
bool handler_node_passes(struct api_req *r, struct slice name);
/* Does ?peer= ask for services of another cluster? There is none. */
bool handler_of_peer(const struct api_req *r);
/* May the caller find this key in a list? With acl.enable_key_list_policy to read it is not enough.
 */
bool handler_lists_key(const struct api_req *r, struct slice key);
/* Returns true if the caller may write both @service and the @key that stores its route, split or
 * preview. Otherwise responds with 403. */
bool handler_may_write_route(struct api_req *r, struct slice service, struct slice key);
/* Every ?tag= is among @tags, in any case. */
bool handler_tags(const struct api_req *r, struct reg_list tags);
struct slice handler_datacenter(const struct api_req *r);
/* Returns the node of the agent that received @r. For a forwarded request, that is the client
 * agent. */
struct slice handler_node(const struct api_req *r);
/* Returns true if the caller itself has sent r->token. */
bool handler_sent_token(const struct api_req *r);
/* What @c registers goes to the node of this server. While the catalog does not have that node yet,
 * because the cluster has just got its leader, the command brings it along; what else belongs to
 * it is written by the agent soon after. */
void handler_to_own_node(struct api_req *r, struct reg_register *c);
/* Responds with 503 and returns true if this server's node name belongs to another live server.
 * Registrations would otherwise be listed at the address of that server. */
bool handler_refuse_duplicate_name(struct api_req *r);
/* Go's strconv.ParseBool. False when @s is none of its words. */
bool handler_bool(struct slice s, bool *out);

/* How the text of a bad filter begins. */
#define HANDLER_FILTER_PREFIX "Failed to create boolean expression evaluator: "

/* The parsed ?filter=, or NULL without one; parsed at most once a request. On a bad one *@error is
 * its text (else NULL), to be answered with 500. A render gives NULL for @error: its find has asked
 * handler_filter_ok(). */
const struct filter *handler_filter(struct api_req *r,
                                    const struct filter_type *type,
                                    const char **error);
/* For find: false when the filter is bad, and @res says so. */
bool handler_filter_ok(struct api_req *r, struct api_resource *res, const struct filter_type *type);

/* Makes X-Consul-Results-Filtered-By-ACLs ignore the records that ?node-meta= excludes. */
void handler_select_nodes(struct api_req *r);

struct json;
/* For a read: what Consul puts into some bodies too (QueryMeta), as members of the open object. */
void handler_query_meta(struct api_req *r, struct json *j, uint64_t index);

/* Formats a text that lives as long as @r. */
const char *handler_printf(struct api_req *r, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* For find: returns true if @error is NULL. Otherwise sets @res to status 400 with that text. */
bool handler_params_ok(struct api_resource *res, const char *error);
/* Sets @out to ?limit, at most @max, or to @fallback without it. Returns an error text or NULL. */
const char *handler_limit(const struct api_req *r, uint64_t fallback, uint64_t max, uint64_t *out);

/* ---- the datacenters (wan.c). The lists are in the memory of the request. ---- */

enum { WAN_NAME_SIZE = 256 };

/* Returns the other datacenters, the nearest first. */
const struct reg_datacenter *wan_datacenters(struct api_req *r, unsigned *count);
/* Returns this server, followed by the other servers of all datacenters. */
const struct reg_wan_member *wan_members(struct api_req *r, unsigned *count);
/* Writes "node.datacenter" to @out, and returns it. */
const char *wan_name(const struct reg_wan_server *server, char out[WAN_NAME_SIZE]);

/* ---- the servers (servers.c, members.c) ---- */

/* What there is to be said of the servers now; in the request's memory. */
const struct reg_cluster_view *handler_cluster(struct api_req *r);
/* Returns true if the leader or the servers of handler_cluster() may be outdated and the request
 * lacks ?stale. @then then runs after api_try_fresh(), or api_await_fresh() with ?consistent. */
bool handler_awaits_leader(struct api_req *r, api_call_fn then);
/* This server among them; NULL: it is not listed. */
const struct reg_server *handler_self(const struct reg_cluster_view *v);
/* For api_cluster(): the usual answer to a failure; the same, or an empty 200. */
void handler_cluster_failed(struct api_req *r, const struct reg_cluster_req *q);
void handler_on_cluster(struct api_req *r, const struct reg_cluster_req *q);
/* @s as a member of the datacenter's pool. */
void render_member(struct json *j, struct api_req *r, const struct reg_server *s);
struct reg_member;
/* Writes the client agent @m in the same form. */
void render_client_member(struct json *j, struct api_req *r, const struct reg_member *m);

/* Returns true if the caller is in another datacenter, and has translate_wan_addrs. */
bool handler_translates(const struct api_req *r);

#endif
