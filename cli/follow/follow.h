/* The parts that the `follow` commands share. */
#ifndef CLI_FOLLOW_FOLLOW_H_
#define CLI_FOLLOW_FOLLOW_H_

#include "cli/request.h"

#define FOLLOW_PATH "/v1/operator/migration"

enum { FOLLOW_EXIT_NEEDS_ATTENTION = 2 };

struct follow_values {
    struct http_flag_values consul;
    bool skip_unknown;
    bool check_only;
    bool quiet;
    bool force;
    const char *format;
    const char *exec;
    const char *undo_exec;
    const char *timeout;
};

#define FOLLOW_AT(member) offsetof(struct follow_values, member)

/* The rows of the flags with which Consul is reached. */
#define FOLLOW_CONSUL_FLAGS                                                                      \
    {"consul-ca-file", FLAG_STRING, FOLLOW_AT(consul.ca_file), "path",                           \
     "CA certificate that verifies Consul's HTTPS certificate."},                                \
        {"consul-client-cert", FLAG_STRING, FOLLOW_AT(consul.client_cert), "path",               \
         "Client certificate for Consul."},                                                      \
        {"consul-client-key", FLAG_STRING, FOLLOW_AT(consul.client_key), "path",                 \
         "Private key of that client certificate."},                                             \
        {"consul-tls-server-name", FLAG_STRING, FOLLOW_AT(consul.tls_server_name), "name",       \
         "Name that Consul's certificate must have."},                                           \
        {"consul-token", FLAG_STRING, FOLLOW_AT(consul.token), "secret",                         \
         "Consul token with the policy global-management. The default is `CONSUL_HTTP_TOKEN`."}, \
        {"consul-token-file", FLAG_STRING, FOLLOW_AT(consul.token_file), "path",                 \
         "File that contains the Consul token."}

/* ---- follow_check.c ---- */

/* Runs `follow -check-only`, and returns its exit status. */
int follow_check_run(struct cli_call *call);

/* ---- follow_check_settings.c ---- */

struct consul_report;

/* Warns of the settings of the clusters that must change before a move. @rollcall_client is NULL
 * if no Rollcall cluster responds. */
int follow_check_settings(struct cli_call *call,
                          const struct http_client *consul_client,
                          const struct http_client *rollcall_client,
                          struct consul_report *report,
                          struct errmsg *e);

/* ---- follow_federation.c ---- */

/* Appends the other datacenters of the Consul in @status, each with the phase of its Rollcall
 * cluster. With @only_missing, it omits those whose lookups work through Rollcall. */
void follow_list_datacenters(struct cli_call *call,
                             const json_t *status,
                             bool only_missing,
                             struct buf *out);
/* Returns E_BUSY if @status is that of a following secondary whose primary lacks Consul's ACLs. */
int follow_check_primary(struct cli_call *call, const json_t *status, struct errmsg *e);

enum follow_step { FOLLOW_TAKE_OVER, FOLLOW_HAND_BACK, FOLLOW_STOP };

/* Returns E_BUSY if another datacenter must act before @step, so that no cluster serves outdated
 * tokens or instances. */
int follow_check_step(struct cli_call *call,
                      const json_t *status,
                      enum follow_step step,
                      struct errmsg *e);
/* Reads the status, and then works like follow_check_step(). */
int follow_check_order(struct cli_call *call, enum follow_step step, struct errmsg *e);

/* ---- follow_request.c ---- */

/* Creates a client for Consul at @url. It never gets Rollcall's token from the environment. */
int follow_connect(struct http_client *consul,
                   struct http_flag_values flags,
                   const char *url,
                   struct errmsg *e);
/* Adds the settings for Consul at @url to the request @body. Returns false after it has printed an
 * error. */
bool follow_add_settings(json_t *body, const struct follow_values *values, const char *url);
/* Sets *@seconds from -timeout, which may be NULL. Returns false after it has printed an error. */
bool follow_parse_timeout(const char *text, unsigned *seconds);

/* The state of a migration, as a command observes it. */
struct follow_watch {
    struct cli_call *call;
    json_t *status;   /* the last response; NULL before the first */
    uint64_t version; /* the state that the last action has stored */
};

/* Returns a new watch, which the call owns. */
struct follow_watch *follow_watch_new(struct cli_call *call);

/* Sends @action with @body, and repeats that while the cluster has no leader. If
 * an earlier attempt may have succeeded, a conflict is not an error. */
int follow_act(struct follow_watch *watch,
               const char *action,
               const json_t *body,
               struct errmsg *e);
/* Waits a moment, and reads a status that is not older than the last action. It outlasts an
 * election. */
int follow_poll(struct follow_watch *watch, struct errmsg *e);
bool follow_is_in(const struct follow_watch *watch, const char *phase);
/* Waits up to @limit_ms until the leader has compared the clusters since the last action, without
 * an error or a difference. Otherwise it returns E_TIMEOUT with the reason. */
int follow_await_mirror(struct follow_watch *watch, uint64_t limit_ms, struct errmsg *e);

#endif
