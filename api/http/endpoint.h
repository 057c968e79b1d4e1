/* What a handler sees: the contract between the HTTP machinery and the handlers.
 *
 * An endpoint is one row of a table (api/endpoint_table.c). Its handlers are of two shapes:
 *
 * - A *read* is two pure functions over the loop's reader. `find` tells which resource is asked
 *   for: its index and the watch keys that announce its change. `render` writes the body. The
 *   machinery parks blocking queries on those keys, shares one evaluation among equal queries,
 *   keeps rendered bodies while the keys are untouched, and writes the headers.
 * - A *call* does anything else: it parses, proposes a command or asks the prober, and answers now
 *   or later, exactly once, by api_reply_*().
 *
 * A request, its arena and its slices live until its answer. All on one serving loop. */
#ifndef API_HTTP_ENDPOINT_H_
#define API_HTTP_ENDPOINT_H_

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "api/http/access.h"
#include "base/buf.h"
#include "base/text/json.h"
#include "registry/acl/acl_book.h"
#include "registry/cluster.h"
#include "registry/federation.h"
#include "registry/lookups/demand.h"
#include "registry/port.h"
#include "registry/query/query.h"
#include "registry/zones/zone_map.h"

enum api_method {
    API_GET = 1,
    API_PUT = 2,
    API_POST = 4,
    API_DELETE = 8,
    API_OPTIONS = 16,
    API_HEAD = 32,
    API_OTHER = 64
};

struct api_param {
    struct slice name; /* decoded */
    struct slice value;
};

enum { API_PARAMS_MAX = 64, API_HEADERS_MAX = 128 };

/* Where this server stands in its cluster. */
struct api_raft {
    bool leader;
    uint64_t term;
    uint64_t last_index;
    int64_t stable_since_ns; /* wall clock: when it began to lead, or ceased to */
};

struct api_endpoint;
struct clients;
struct reg_client;
struct reg_members;
struct request_limits;
struct audit;
struct filter;
struct health_cache;
struct rng;

/* Identity and settings of this server, immutable; shared by all loops. */
/* The roots of the service mesh's authority. */
#define API_AUTHORITY_NAME "Rollcall CA Primary Cert"
enum { API_ROOTS_MAX = 4, API_TRUST_DOMAIN = 128 };
struct api_root {
    char id[64]; /* the certificate's fingerprint */
    char key_id[64];
    uint64_t serial;
    const char *not_before, *not_after; /* RFC 3339 */
    char pem[2048];
};
struct api_authority {
    void *arg; /* NULL: there is none */
    /* The one in use first. Returns how many, at most API_ROOTS_MAX. Any thread. */
    unsigned (*roots)(void *arg, char domain[API_TRUST_DOMAIN], struct api_root *out);
};

/* Where a program on the server's machine reaches it. */
struct api_here {
    bool https; /* there is nothing else */
    uint16_t port;
    const char *host, *dns; /* NULL: by none */
};

struct json;

/* A DNS query that the HTTP API resolves. */
struct api_dns_query {
    struct slice name, type; /* @type may be empty */
    const struct acl *acl;   /* NULL: everything is visible */
    uint64_t index;          /* of the state to use; 0: the present */
    struct slice zone;       /* of the client; may be empty */
    /* The result: */
    bool by_zone; /* the response depends on @zone */
    const char *status;
    unsigned n_answers;
};

enum { API_CLIENT_ADDRS_MAX = 24 };

struct api_server {
    struct api_here here;
    const struct api_endpoint *endpoints; /* all there are: api/endpoint_table.h */
    unsigned n_endpoints;
    const char *node; /* node name */
    const char *node_id;
    const char *host; /* the machine's name, which gauges have in theirs; NULL: they have not */
    const char *datacenter;
    const char *address;  /* advertised IP */
    const char *bind;     /* where it listens for other servers */
    uint16_t server_port; /* 8300 */
    uint16_t serf_lan_port;
    uint16_t serf_wan_port;
    uint16_t dns_port;
    uint16_t http_port;
    /* The IP addresses of the HTTP, HTTPS and DNS listeners, each once. Unused slots are NULL. */
    const char *client_addrs[API_CLIENT_ADDRS_MAX];
    const char *version; /* Consul version we speak for: "2.1.0" */
    const char *revision;
    const char *release; /* ROLLCALL_VERSION */
    const char *build_date; /* RFC 3339 */
    const char *domain;
    const char *alt_domain; /* may be NULL */
    const char *ui_path;    /* where the page for browsers is: "/ui/"; NULL: there is none */
    bool pretty_always;     /* -dev */
    bool retires;           /* it is about to stop: clients are to connect to another server */
    bool scripts_local, scripts_remote;
    int64_t reap_min_ns;             /* floor of DeregisterCriticalServiceAfter; 0: a minute */
    bool route_imports;              /* routes of tags for Fabio and Traefik count */
    bool cluster_owned;              /* registration_scope is not "node": registry/catalog/owned.h */
    bool lists_by_host;              /* it is "host": own_lists.c */
    bool unique_service_ids;         /* a registration replaces its ID at other addresses */
    bool use_client_address;         /* api/endpoints/client_address.h */
    struct zone_map zones;           /* for api_caller_zone() */
    uint64_t kv_value_max;           /* 524288 */
    uint64_t body_max;               /* other bodies: 1 MiB and more */
    uint64_t backlog_max;            /* bytes of log that a restore may leave; 0 = 256 MiB */
    uint64_t snapshot_max;           /* bytes of an archive to restore */
    uint64_t txn_body_max;           /* 524288 */
    int64_t wait_default_ns;         /* 300 s */
    int64_t wait_max_ns;             /* 600 s */
    int32_t output_max;              /* 4096 */
    int64_t session_ttl_min_ns;      /* 10 s */
    int64_t discovery_max_stale_ns;  /* 0: catalog and health are read as everything else */
    const struct api_access *access; /* NULL: everybody may ask everything */
    struct acl_config *acl;          /* NULL: ACLs are off */
    struct audit *audit;             /* NULL: no audit trail is kept */
    struct clients *clients;         /* connections for each address; NULL: not limited */
    struct request_limits *limits;   /* how often they may ask; NULL: as often as they like */
    uint64_t state_max;        /* bytes of the state; see api/http/request/capacity.h. 0: not limited */
    uint64_t live_max;         /* checks and sessions; the same */
    bool dns_only_passing;     /* dns_config.only_passing: what DNS leaves out */
    unsigned dns_udp_answers;  /* dns_config.udp_answer_limit; 0: as many as fit */
    unsigned dns_addresses;    /* dns_config.a_record_limit; 0: none */
    struct health_cache
        *pictures; /* api/console/health/health_cache.h. NULL in tests: none is kept */
    struct reg *store;
    struct reg_proposer *proposer;
    struct reg_prober *prober; /* may be NULL in tests */
    /* When this server's store may answer. NULL in tests: whenever there is a leader. */
    struct reg_read_barrier *read_barrier;
    struct reg_cluster *cluster; /* NULL in tests: this server is all there is */
    struct reg_client *client;   /* of a client agent (registry/client_agent.h); NULL on a server */
    struct reg_members *members; /* of a server (registry/query/members.h); may be NULL */
    struct reg_federation *federation; /* of a server (registry/federation.h); may be NULL */
    const char *primary_datacenter;    /* NULL: this one */
    const char *wan_address;           /* the IP address for other datacenters; NULL: @address */
    bool translate_wan_addrs;
    bool has_route_fallback; /* registry/routes/route_fallback.h */
    uint64_t hold_ms;            /* rpc_hold_timeout */
    bool never_stale;            /* discovery_max_stale is set to 0 explicitly */
    bool acl_down_deny;          /* acl.down_policy is "deny" */
    struct api_authority authority;
    struct acl_sealer migration_sealer; /* of a server: seals the token for Consul */
    /* Modulo the number of Consul's addresses, the position of the one that requests use. After a
     * change, the requests in flight are repeated. */
    atomic_uint consul_server;
    /* Where replication stands; any thread. */
    void (*leadership)(void *arg, bool *known, char address[128], uint64_t *last_contact_ms);
    void (*raft)(void *arg, struct api_raft *out); /* any thread */
    /* Statistics as "section.key" = "value" pairs for agent/self and info; any thread. */
    void (*stats)(void *arg,
                  void (*each)(void *to, const char *section, const char *key, const char *value),
                  void *to);
    /* Set the gauges that are only worked out when somebody reads them; @reader is not in a
     * bracket. Any thread; may be NULL. */
    void (*gauges)(void *arg, struct reg_reader *reader);
    /* Resolves @query, and writes the members Answer, Additional and Status to the open object in
     * @j. Any thread; may be NULL. Returns 0, or an error that @e explains. */
    int (*dns)(void *arg, struct api_dns_query *query, struct json *j, struct errmsg *e);
    /* Leave the cluster for good, and end the process when @left was called, which says that the
     * client has its answer. @leave waits until that is due: not from a serving loop. */
    void (*leave)(void *arg);
    void (*left)(void *arg);
    /* Read the configuration again, with the services of the files; waits until that is done. 0:
     * @e lists the changed keys that wait for a restart, if any; or an error with its text. Not
     * from a serving loop. */
    int (*reload)(void *arg, struct errmsg *e);
    void *arg;
};

struct api_loop; /* one serving loop; private to the machinery */

struct api_req {
    struct api_param params[API_PARAMS_MAX]; /* first, because it is not cleared for reuse */
    unsigned n_params;
    const struct api_server *server;
    struct reg_reader *reader;
    const struct api_endpoint *endpoint;
    enum api_method method;
    struct slice method_text;
    struct slice path; /* decoded */
    struct slice tail; /* what follows the endpoint's prefix, decoded: key, name or id; may be "" */
    struct slice body;
    int body_fd;        /* API_SPOOL: the body, in a file from its start; -1 when it is empty */
    uint64_t body_len;  /* API_SPOOL: its bytes */
    bool has_length;    /* Content-Length was given and above 0 */
    struct slice token; /* by Consul's order of precedence; may be empty */
    /* Of a forwarded request: @token is the client agent's default token, which the caller did not
     * send and must not learn. */
    bool has_default_token;
    struct slice agent_node; /* the client agent that forwarded the request; empty: none did */
    bool is_from_wan;        /* a server of another datacenter forwarded it */
    struct acl_who
        *who; /* whose it is; NULL: ACLs are off, or nobody's on an endpoint for everybody */
    const struct acl *acl; /* what they may do; NULL: everything, ACLs are off */
    void *user;            /* the handler's own, from the arena */
    int status;            /* api_reply_render(): what @render makes of it; 0 = 200 */
    const char *type; /* ... and the content type; NULL = application/json, indented if asked */
    unsigned looks;   /* cluster_owned.c: how often an id was looked for once more */
    struct demand_view *lookups; /* api/console/consumers.c: the statistics that this request shows */
    bool of_another;  /* cluster_owned.c: the latest lookup found no record of the caller's host */
    struct slice note; /* if not empty, history records it in place of ?note= */
    const char *error_prefix; /* if not NULL, the text of api_reply_error() starts with it */
};

/* ---- for every handler ---- */

/* Zeroed memory that lives as long as the request; never NULL (the process ends without memory for
 * it: at most a few KiB are asked for beyond the body's size). */
void *api_alloc(struct api_req *r, size_t n);
struct slice api_copy(struct api_req *r, struct slice s);
/* A buffer freed with the request. */
struct buf *api_buf(struct api_req *r);
/* Call @end(@arg) when the request goes, before its memory does. */
void api_at_end(struct api_req *r, void (*end)(void *arg), void *arg);
/* First value of a parameter; false when absent. A bare flag has the empty value. */
bool api_param(const struct api_req *r, const char *name, struct slice *value);
bool api_flag(const struct api_req *r, const char *name); /* by presence */
/* Return the first value of a parameter, or an empty slice if it is absent. */
struct slice api_value(const struct api_req *r, const char *name);
/* Unix ms of a moment as people write it (base/text/moment.h; without a zone it is UTC), or of the
 * change with that index. In the reader's bracket. False: it is neither, or is not remembered. */
bool api_moment(const struct api_req *r, struct slice s, int64_t *ms);
/* For a read that tells of the past: say by X-Rollcall-Since when that begins, if it does not go
 * back to the first start. In the bracket. */
void api_tell_since(struct api_req *r);
/* Why the past cannot be shown as of @index, 0 for a time before it begins; as long as @r. In the
 * bracket, before it went back. */
const char *api_forgotten(struct api_req *r, uint64_t index);
/* The request header @name (any case); empty slice when absent. */
struct slice api_header(const struct api_req *r, const char *name);

/* ---- the request and its surroundings ---- */

/* Random numbers, on whatever thread the handler runs. */
struct rng *api_rng(struct api_req *r);
/* Where the request came from, also when the client has gone. False: that is not known. */
bool api_peer(const struct api_req *r, unsigned char address[ACCESS_ADDRESS]);
/* Reads the first address of X-Forwarded-For. Returns false if that is missing or invalid. */
bool api_forwarded_for(const struct api_req *r, unsigned char address[ACCESS_ADDRESS]);
/* Returns true if the client of @r has closed its connection. */
bool api_is_abandoned(const struct api_req *r);
/* Returns the token, client address, server and ?note of @r, for a handler that proposes commands
 * without api_propose(). The slices live as long as @r. */
struct reg_author api_author(struct api_req *r);
/* The host that the request comes from, as text: as in Consul the first address of X-Forwarded-For,
 * without one the connection's. Empty: that is not known. What it decides must not matter for
 * security, as clients write that header. */
struct slice api_client(struct api_req *r);
/* Returns the caller's zone: ?zone=, else the zone of api_client() in zone_subnets, else the zone
 * of this agent. It is empty if no zone is to be preferred. A cached read that calls this needs
 * API_BY_ZONE, and is then cached for each zone, so call it only for a zone-aware service. */
struct slice api_caller_zone(struct api_req *r);
/* Is there a leader, and how long ago did this server hear of it? */
void api_contact(const struct api_req *r, bool *known_leader, uint64_t *last_contact_ms);
/* How fresh an answer the caller of a read asks for. */
enum api_consistency { API_DEFAULT, API_CONSISTENT, API_STALE };
enum api_consistency api_consistency(const struct api_req *r);
/* A read that would keep the loop too long is begun anew on a thread: is this that second time? It
 * may then take its time. */
bool api_is_long_read(const struct api_req *r);
/* The ?filter= of a read, NULL for none, counts its steps from now on. */
void api_set_filter(struct api_req *r, const struct filter *f);

/* ---- a value that the reads of a loop share ---- */

/* Embedded in what is costly to make and serves many reads, such as the table of all routes. It is
 * immutable once it is kept; references may be held by any thread. */
struct api_kept {
    atomic_uint refs; /* 1 when it is made */
    uint64_t version; /* the higher one is the newer */
    void (*free)(struct api_kept *k);
};
/* The newest that this read can have, borrowed; NULL: none. */
struct api_kept *api_kept(const struct api_req *r);
/* Keep @k in the place of the one before. The reference is taken over. */
void api_keep(struct api_req *r, struct api_kept *k);
void api_kept_unref(struct api_kept *k); /* NULL is fine */

/* ---- what the log says of a change ---- */

/* If the command that is proposed next changes anything: @sentence and @key are literals ("Synced
 * service", "service"); @id lives as long as @r. */
void api_log_as(struct api_req *r, const char *sentence, const char *key, struct slice id);
/* Likewise a line of level warn with @text, which lives as long as @r. */
void api_log_warning(struct api_req *r, const char *text);
/* For changes that are no command of @r. */
void api_log_change(const struct api_req *r);
/* Did the request bring an id by which somebody wants to find it again? Then all that it changes is
 * logged. */
bool api_has_trace_id(const struct api_req *r);

/* ---- what the caller may do ---- */

/* May the caller do this? False: the request was answered 403. */
bool api_allowed(struct api_req *r,
                 enum acl_resource resource,
                 struct slice name,
                 enum acl_access need);
/* NULL if they may; else the text of the denial, with the name and the rule that would grant it. It
 * lives as long as @r. The second is for a @name that is not of the request but of the store: it is
 * told only to who may read it. */
const char *api_denial(struct api_req *r,
                       enum acl_resource resource,
                       struct slice name,
                       enum acl_access need);
const char *api_denial_stored(struct api_req *r,
                              enum acl_resource resource,
                              struct slice name,
                              enum acl_access need);
/* NULL if there is anything of @resource that they may read; else the text of the denial. */
const char *api_denial_any(struct api_req *r, enum acl_resource resource);
/* The text of a denial to write all keys that begin with @prefix. */
const char *api_denial_tree(struct api_req *r, struct slice prefix);
/* Answer 403 with such a text. */
void api_reply_denied(struct api_req *r, const char *text);
/* Returns true if the token still has the permissions in @r->acl. */
bool api_rights_are_unchanged(struct api_req *r);
/* With ACLs on: the rights of a caller without any. */
const struct acl *api_no_rights(const struct api_req *r);
/* Whose is the token @secret? Returns 0, *@who to be unreferenced; or an error of acl_book_find().
 */
int api_find_token(const struct api_req *r, struct slice secret, struct acl_who **who);
/* How the store keeps @secret. False: that is not known yet. */
bool api_hash_secret(const struct api_req *r,
                     struct slice secret,
                     unsigned char hash[REG_ACL_HASH]);

/* ---- reads ---- */

enum { API_WATCH_MAX = 4 };

/* What `find` fills in. */
struct api_resource {
    int status;        /* 200 unless set; 404 with an empty body for an absent key ... */
    const char *error; /* text/plain body for a status that is not 200; NULL = empty */
    uint64_t index;    /* X-Consul-Index */
    uint64_t told;     /* ... if it shows a later one, that of the table, as Consul does; or 0 */
    uint64_t own;      /* the index without mere signals; 0: there are none */
    unsigned n_watch;
    struct {
        enum reg_watch_kind kind;
        struct slice name;
        bool signal;        /* no change of this answer, but clients take its waking for the news of
                               another */
    } watch[API_WATCH_MAX]; /* any of these touched: look again */
    bool is_long; /* the body will be: it is rendered on a thread at once (api/http/read/long_read.h) */
    bool bare;    /* what is not 200 goes without index headers */
    bool failed;  /* ... or with those of a read that has seen no state */
    bool at_once; /* ?index= does not block */
    bool missing; /* what the path names is not there: who waits is told when it is */
    bool cached;  /* ?cached tells of a cache, though the row has no API_CACHED */
    bool evicted; /* the service has left the cache of this client agent */
    bool private_body;        /* not to be kept (depends on more than the watch keys) */
    unsigned keep_ms;         /* it is kept no longer, as time changes it, too; 0: for ever */
    const char *content_type; /* NULL = application/json */
    bool raw;                 /* KV ?raw: body as is, nosniff and CSP headers, no pretty printing */
};

/* Both run inside reg_read_begin/end. @res is zeroed but for status 200. Must not block; a body is
 * rendered in one go. `find` may answer an error by status and text. */
typedef void (*api_find_fn)(struct api_req *r, struct api_resource *res);
typedef void (*api_render_fn)(struct api_req *r, struct buf *out);
typedef void (*api_call_fn)(struct api_req *r);

struct api_instance_list {
    struct slice service;
    /* Writes the element for @instance to @j, or nothing. The element may depend only on the URL,
     * the caller's rights, and the records of the instance, its node and their checks. */
    void (*render)(void *arg, struct json *j, const struct reg_service *instance);
    void *arg;
};
/* Writes the whole body of a read to @out: an array for the instances of a service. For a large
 * service, it calls `render` only for the instances near those that changed since the last equal
 * request. */
void api_render_instances(struct api_req *pub,
                          const struct api_instance_list *source,
                          struct buf *out);

/* Moves the reader to ?at, and sets its @index and Unix time @ms. Otherwise sets the error in @res
 * and returns false. Inside a read transaction. A read with API_META needs no such call. */
bool api_read_at(struct api_req *r, struct api_resource *res, uint64_t *index, int64_t *ms);
/* For find: with a @denial, which may be NULL, @res becomes that; false then. */
bool api_find_allowed(struct api_resource *res, const char *denial);

/* ---- calls ---- */

/* 200 with a JSON body (compact; the machinery indents when asked). Copies nothing: @body is the
 * request's own buffer or static. */
void api_reply_json(struct api_req *r, struct slice body);
/* 200 with the JSON that @render writes inside a read bracket. If that takes too long for the loop
 * it is begun anew on a thread, and the answer comes later: @render must touch nothing but @r, its
 * reader and what lives as long as @r. */
void api_reply_render(struct api_req *r, api_render_fn render);
/* 200, zero-length body. */
void api_reply_empty(struct api_req *r);
/* text/plain error. */
void api_reply_error(struct api_req *r, int status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Any status, type (NULL = none) and body. */
void api_reply(struct api_req *r, int status, const char *content_type, struct slice body);
/* The same with the headers of a read at @index. */
void api_reply_at(struct api_req *r,
                  int status,
                  const char *content_type,
                  struct slice body,
                  uint64_t index);
/* Add a header to the answer to come; both are copied. Before api_reply*(). */
void api_set_header(struct api_req *r, const char *name, struct slice value);

/* Propose the one command in @cmd (a buffer of the request). @done runs on this loop, even if the
 * client has hung up meanwhile; the result's payload lives as long as the request; with @status not
 * 0 it may hand on to api_reply_proposal_error(). If the queue is full the request is answered 503
 * with Retry-After and @done never runs. */
void api_propose(struct api_req *r,
                 struct buf *cmd,
                 void (*done)(struct api_req *r, int status, const struct reg_result *result));
/* Returns false if api_propose() would reject @cmd with 507. For writes that a request can skip. */
bool api_has_capacity(struct api_req *r, const struct buf *cmd);
/* The usual answer for a failed proposal: 500 "No cluster leader", 500 outcome unknown, or
 * result->text with 500; with 403 if the command denied it. */
void api_reply_proposal_error(struct api_req *r, int status, const struct reg_result *result);

/* Ask the prober. @q is zeroed but for op and its arguments; what it brings lives as long as the
 * request. */
void api_probe(struct api_req *r,
               const struct reg_probe_req *q,
               void (*done)(struct api_req *r, struct reg_probe_req *q));

/* Ask the cluster. @q is zeroed but for op and its arguments, which live as long as @r; @done runs
 * on this loop, even if the client has hung up meanwhile. Only where there is a cluster
 * (r->server->cluster). If too many ask the request is answered 503 with Retry-After and @done
 * never runs. */
void api_cluster(struct api_req *r,
                 const struct reg_cluster_req *q,
                 void (*done)(struct api_req *r, const struct reg_cluster_req *q));

/* Run @then when this server's store may answer a read: at once, or when it has caught up with what
 * the leader had when this was called. Without a leader the request is answered 500, if too many
 * wait 503, and @then never runs; nor does it if the client hangs up first. @consistent: for
 * ?consistent. */
void api_await_fresh(struct api_req *r, bool consistent, api_call_fn then);
/* This store has all that was answered to anybody before. */
bool api_is_fresh(const struct api_req *r);
/* As api_await_fresh(), for what needs no leader: without one @then runs on the store as it is. */
void api_try_fresh(struct api_req *r, api_call_fn then);
/* The same for a call that only reads, as fresh as its parameters ask for (?stale, ?consistent,
 * ?max_stale); what they say wrong is answered 400. api_consistency() tells what came of it. */
void api_await_read(struct api_req *r, api_call_fn then);
/* Runs @then after the lookup statistics of all reachable servers are merged. It does not run if
 * the client disconnects, or if too many requests wait (503). */
void api_await_lookups(struct api_req *r, api_call_fn then);
/* Run @then, now or later, when @bytes are reserved for the result of a write. The reservation
 * lasts until the request ends. If too many requests wait, the server returns 503. */
void api_await_memory(struct api_req *r, size_t bytes, api_call_fn then);
/* Consul reads these parameters for some writes, too, and has no use for them there. False: they
 * are wrong, and the request was answered 400. */
bool api_read_options_good(struct api_req *r);
/* Does the caller take an old state (?stale), and is there one? */
bool api_takes_stale(struct api_req *r);

/* ---- streams: a call whose answer has no end of its own ---- */

/* Answer 200 with a body that goes on until the client hangs up or the server stops. @sent runs
 * when what was sent has left; @closed, once, when nobody listens any more: the handler then calls
 * api_stream_end(), at once or, if it still waits for something, later. */
void api_stream_begin(struct api_req *r,
                      const char *content_type,
                      api_call_fn sent,
                      api_call_fn closed);
/* The same for a body that has an end, of a read at @index. */
void api_stream_begin_at(struct api_req *r,
                         const char *content_type,
                         uint64_t index,
                         api_call_fn sent,
                         api_call_fn closed);
/* All was sent: end the body. The request goes, and its memory with it; @closed does not run. */
void api_stream_finish(struct api_req *r);
/* What was sent is not all that there was to be: break off, so that the client sees it. Calls
 * @closed. */
void api_stream_abort(struct api_req *r);
/* False while bytes wait to be sent. */
bool api_stream_ready(const struct api_req *r);
/* Send @bytes; only when it is ready. May call @closed. */
void api_stream_send(struct api_req *r, struct slice bytes);
/* After @closed: the request goes, and its memory with it. */
void api_stream_end(struct api_req *r);
/* Call @tick about once a second while the stream lasts; what api_buf() gave lives until the next.
 */
void api_stream_each_second(struct api_req *r, api_call_fn tick);
/* The loop's queue, for a reply of the handler's own (registry/port.h). */
struct queue *api_reply_queue(const struct api_req *r);

/* ---- channels: streams that many clients get alike ---- */

/* All clients of a loop that ask for the same, and may see the same, follow one *channel*. What is
 * new there is written once, and goes to each of them from where it was written; a client costs no
 * request, and holds its place only. *Marks* are indexes: who has read up to one knows all up to
 * that index, and goes on behind it, here or at another server. */
struct api_channel;
struct api_channels; /* all of a loop; they have the same source */

/* What clients get first, for api_source.start: r->user points to it. */
struct api_start {
    struct slice name; /* of the channel */
    uint64_t from;     /* tell what came behind that index, or else everything; 0: everything */
    uint64_t upto;     /* to be set: the index up to which that is all */
    /* Private. Where clients begin that know more; none: all get the whole text. */
    struct channel_mark *marks;
    unsigned n_marks, marks_max;
};

/* What fills channels. */
struct api_source {
    /* A channel begins. Returns its own memory, until close(); NULL: there is none. Subscribes, in
     * the reader of @r, to what the channel tells; `touched` calls api_channel_touch(). */
    void *(*open)(struct api_channel *c, struct api_req *r, struct slice name);
    void (*close)(void *own);
    /* Write to each channel what came behind the index @from, and mark it. *@upto: up to where that
     * was. In a bracket of @rd. E_AGAIN: the clients of channels that were touched must
     * catch up through a start, and the logs are discarded. After other errors these clients get
     * the whole state. */
    int (*look)(struct api_channels *all, struct reg_reader *rd, uint64_t from, uint64_t *upto);
    /* Write a sign of life, and mark it: all up to @index was told. */
    void (*sign)(void *own, uint64_t index);
    /* Write what clients get first; perhaps on a thread, and perhaps again if it was too long. What
     * came behind an index is marked, for those who know a part of it. */
    api_render_fn start;
};

/* Answer @r with the channel @name of @source, from behind the mark @from on; 0: with everything.
 */
void api_follow(struct api_req *r,
                const struct api_source *source,
                struct slice name,
                const char *content_type,
                uint64_t from);
void api_channels_each(struct api_channels *all, void (*each)(void *own, void *arg), void *arg);
/* What its clients may see; NULL: everything. */
const struct acl *api_channel_acl(const struct api_channel *c);
/* Who follows @c reads @name, which lives as long as the source's memory (registry/lookups/demand.h). */
void api_channel_reads(struct api_channel *c, enum demand_kind kind, struct slice name);
/* Who knows all up to @index needs only what is behind the first @end bytes. */
void api_start_mark(struct api_start *s, uint64_t index, size_t end);
/* Forget these marks. */
void api_start_unmark(struct api_start *s);
/* What is written there goes out when it is marked. */
struct buf *api_channel_out(struct api_channel *c);
/* Append @text to that buffer. Long text that several channels append in a row is stored once. If
 * the memory of the loop's channels is exhausted, the buffer fails and the clients of @c are sent
 * everything anew. More text must follow before the next mark. */
void api_channel_add(struct api_channel *c, struct slice text);
void api_channel_mark(struct api_channel *c, uint64_t index);
/* True when the channels of the loop hold so much new text that the look must end at this mark. */
bool api_channel_is_full(const struct api_channel *c);
/* There is something new, or may be. */
void api_channel_touch(struct api_channel *c);

/* Run @work on a thread of its own, then @done on this loop, even if the client has hung up
 * meanwhile. @work may wait; it must not touch @r: what it needs is behind @arg, which lives until
 * @done (api_alloc). If too many are at it (API_WORKERS_MAX in the process) the request is answered
 * 503 with Retry-After and neither runs. */
enum { API_WORKERS_MAX = 4 };
void api_work(struct api_req *r,
              void (*work)(void *arg),
              void *arg,
              void (*done)(struct api_req *r, void *arg));

/* For a call that has a thread of its own otherwise: take one of the API_WORKERS_MAX places, which
 * api_worker_leave() gives back. False: the request was answered 503. */
bool api_worker_take(struct api_req *r);
void api_worker_leave(void);

/* ---- suspended calls ---- */

/* These functions use none of the API_WORKERS_MAX slots, so unauthenticated requests cannot occupy
 * the slots that operators need. The caller must limit the number of requests and threads. */

/* Suspends @r without a thread. After api_resume(), @done runs on the loop of @r, even if the
 * client has disconnected. The loop cannot stop before that. */
void api_suspend(struct api_req *r, void (*done)(struct api_req *r));

/* Resumes @r. Any thread may call it, exactly once for each api_suspend(). @r may be freed before
 * this function returns. */
void api_resume(struct api_req *r);

/* Runs @work on a new thread, then @done on the loop of @r. @work must not use @r. Returns false
 * if the thread cannot be started: neither function runs, and the caller must still respond. */
bool api_suspend_for_thread(struct api_req *r,
                            void (*work)(void *arg),
                            void *arg,
                            void (*done)(struct api_req *r));

/* Query parameters that agents add to the requests that they forward. */
#define TRANSLATE_PARAM "translate-for"      /* a datacenter with translate_wan_addrs */
#define QUERY_DEFINITION_PARAM "definition" /* a prepared query that fails over, in base64 */

/* ---- the table ---- */

enum api_endpoint_flags {
    API_META = 1,        /* X-Consul-Index, -Knownleader, -Lastcontact, -Query-Backend; blocking */
    API_CONSISTENCY = 2, /* also X-Consul-Effective-Consistency */
    API_TAIL = 4,        /* the pattern ends with "/" and takes the rest of the path */
    API_NO_BODY_LIMIT = 8, /* KV: its own limit applies */
    API_DC = 16,           /* ?dc= forwards the request to another datacenter */
    /* X-Consul-Index alone, of a resource whose indexes have no order: blocks while it is equal to
     * ?index=, and is answered by any server. */
    API_UNORDERED = 32,
    /* The same without any such header: the index is a hash of the content, and what is waited for
     * is another one than ?hash=. */
    API_HASH = 64,
    API_CACHED = 128,    /* ?cached is told X-Cache and Age, as where Consul's agent has a cache */
    API_ETAG = 256,      /* ETag: a hash of the body; If-None-Match is answered 304 */
    API_ACL = 512,       /* answers 401 while ACLs are off */
    API_HARMLESS = 1024, /* not a GET, and yet a read or a sign of life: an old state may decide */
    /* Errors go without the headers of API_META, as Consul 1.21's of KV and health/service do. */
    API_BARE_ERRORS = 2048,
    API_SPOOL = 4096,     /* the body of a PUT goes to a file (body_fd), up to snapshot_max */
    API_BY_CLIENT = 8192, /* a read whose answer depends on api_client() */
    /* Consul Enterprise has no namespaces or partitions here, or only partitions: what names one is
     * no fault, since clients that are set to one send it along always. */
    API_NO_SPACES = 16384,
    API_PARTITION_ONLY = 32768,
    API_PRESENT = 131072, /* a read with API_META whose past is not kept: refuses ?at= */
    /* A read without API_META of what another server may have written for the cluster: it waits for
     * that if there is a leader. */
    API_CLUSTER_OWNED = 262144,
    /* A list of what an agent has: as both API_CLUSTER_OWNED and API_BY_CLIENT where each host has
     * its own (lists_by_host). */
    API_BY_HOST = 524288,
    API_HEARTBEAT = 1048576, /* needs contact with a leader: heartbeat.h */
    API_LOOKUPS = 2097152,   /* a read that shows consumers: api/http/read/read_lookups.h */
    API_BY_ZONE = 4194304,   /* a read that may call api_caller_zone() */
    API_BY_AGENT = 8388608,  /* a read that depends on handler_node() even without ?near=_agent */
    API_SHORT_BODY = 65536 /* at most 512 KiB, as Consul's agents take for what is registered */
};

/* Whom an endpoint is for, once ACLs are on. GET needs to read, any other method to write. */
enum api_authorize {
    AUTHORIZE_UNSET, /* nobody said: as MANAGE */
    AUTHORIZE_OPEN,  /* everybody, even with a token that is not known */
    AUTHORIZE_OWN, /* the handler asks api_allowed(), or the reader leaves out what is not theirs */
    AUTHORIZE_SERVICES, /* who may read any service: others get no empty list but 403, which a
                         * gateway takes for no configuration */
    AUTHORIZE_AGENT,    /* agent, for this server's node */
    AUTHORIZE_OPERATOR, /* operator */
    AUTHORIZE_KEYRING,  /* keyring */
    AUTHORIZE_ACL,      /* acl */
    AUTHORIZE_MANAGE    /* acl:write, whatever the method */
};

/* How a client agent serves an endpoint (api/http/forward/README.md). */
enum api_client_path {
    ON_CLIENT_UNSET,    /* a test rejects it; it is treated as ON_CLIENT_LOCAL */
    ON_CLIENT_LOCAL,    /* the agent responds itself, and a server rejects it on a tunnel */
    ON_CLIENT_CACHED,   /* from the cached service that the tail names, or else forwarded */
    ON_CLIENT_FORWARDED /* a server responds */
};

#define API_OF(resource) (1u << (resource))

struct api_endpoint {
    const char *pattern; /* "/v1/kv/" */
    enum api_client_path on_client;
    enum api_authorize authorize;
    unsigned flags;
    unsigned lists; /* API_OF(): who may read none of one of them sees nothing here */
    const char
        *missing; /* 400 text when API_TAIL and the tail is empty; NULL = the handler decides */
    enum demand_kind demand; /* who reads it is counted for that; of a service and keys the tail */
    api_find_fn find;        /* GET as a read, with render ... */
    api_render_fn render;
    api_call_fn get; /* ... or as a call */
    api_call_fn put, post, del;
    /* The query parameters of these three, such as "dry-run to=" (write_params.h). NULL: unknown
     * parameters are ignored, as in Consul. */
    const char *write_params;
    /* The methods at this tail, where that matters; such an endpoint answers OPTIONS with {}, and
     * its 405 does not offer OPTIONS. */
    unsigned (*methods)(const struct api_req *r);
};

#endif
