/* Failover of the HTTP client: detects a failed server during a request, and selects another.
 *
 * The duration of a request says nothing about its server, because a blocking query or a restore
 * can take minutes. While a request makes no progress, the client therefore sends readiness probes
 * on a second connection. A server is silent if a probe times out. */
#ifndef BASE_NET_HTTP_FAILOVER_H_
#define BASE_NET_HTTP_FAILOVER_H_

#include "base/net/http_client.h"
#include "base/net/http_socket.h"

enum { HTTP_PROBE_INTERVAL_S = 3, HTTP_PROBE_TIMEOUT_S = 3, HTTP_SERVERS_MAX = 64 };

/* One address of a client, or one IP address of a host name that has several. */
struct http_server {
    unsigned address;      /* the position in the client's list */
    char ip[HTTP_IP_SIZE]; /* empty: any */
};

/* From the worst to the best. */
enum http_health {
    HTTP_SILENT,
    HTTP_CLOSED,     /* the probe failed immediately, for example at a connection limit */
    HTTP_NOT_READY,  /* usually because it has no leader */
    HTTP_RESPONDING, /* it rejects the probe, or lacks the endpoint, as Consul does */
    HTTP_READY,
};

/* The failover state of one attempt of a request. */
struct http_attempt {
    const struct http_client *client;
    bool repeatable;   /* it can be sent to another server */
    bool needs_leader; /* a server that is ready would serve it better */
    bool pinned;       /* it streams from one agent, which no other can replace */
    bool is_feed;      /* it receives a line each second while its server has a leader */
    uint64_t quiet_ms; /* time without progress; 0 for a request about the agent itself */
    bool switched;     /* another server has been selected */
};

/* Lists the servers of @client, starting with the address at position @first. Returns their number,
 * which is at least 1. It blocks to resolve host names. */
unsigned http_failover_servers(const struct http_client *client,
                               unsigned first,
                               struct http_server servers[HTTP_SERVERS_MAX]);

/* Returns @timeout_s, or less if @path is a blocking query of a long-running command. Behind a load
 * balancer, probes can succeed although the query's server is frozen. */
int http_failover_timeout_s(const struct http_client *client, const char *path, int timeout_s);

/* Probes the current server, and selects another if necessary. Returns 0 if the request should
 * continue, or else E_CONN. @waiting is the request's connection, and may be NULL. */
int http_failover_check(struct http_attempt *attempt,
                        const struct http_socket *waiting,
                        struct errmsg *e);

/* Selects the best other server, if one is better than the current server's @health. */
void http_failover_switch(struct http_attempt *attempt,
                          enum http_health health,
                          const struct http_socket *waiting);

/* Reports that the client leaves @from for @to because of @problem. @to may be NULL. Nothing more
 * is reported until a server has responded. */
void http_failover_report(const struct http_client *client,
                          const struct http_server *from,
                          const char *problem,
                          const struct http_server *to);

/* Sends one probe (http_client.c). It ends early when @waiting, which may be NULL, can continue.
 * @repeat_ms may be NULL, and receives the result of readiness_repeat_ms(). */
enum http_health http_probe(const struct http_client *client,
                            const struct http_server *server,
                            int timeout_s,
                            const struct http_socket *waiting,
                            uint64_t *repeat_ms);

#endif
