/* Sends the A and AAAA queries for one name to one name server, over UDP or TCP.
 *
 * Each exchange has a socket of its own, so its source port is as unpredictable as its query IDs.
 * The caller chooses names and servers. Belongs to the loop's thread. Used by the resolver only. */
#ifndef HEALTHCHECK_RESOLVE_EXCHANGE_UV_H_
#define HEALTHCHECK_RESOLVE_EXCHANGE_UV_H_

#include <stdbool.h>
#include <stdint.h>

#include "healthcheck/probes/resolve_config.h"
#include "healthcheck/probes/resolve_message.h"
#include "healthcheck/probes/schedule.h"

enum { HC_QUERY_A, HC_QUERY_AAAA, HC_QUERIES_MAX };

enum hc_exchange_result {
    HC_EXCHANGE_ANSWERED,  /* at least one response is usable */
    HC_EXCHANGE_TRUNCATED, /* the queries must be repeated over TCP */
    HC_EXCHANGE_REJECTED,  /* the server responded with errors only; see `rcode` */
    HC_EXCHANGE_TIMEOUT,
    HC_EXCHANGE_SOCKET_ERROR, /* see `error` */
};

struct hc_exchange_socket;

struct hc_exchange {
    /* Receives the result. It may start the exchange again or free it. */
    void (*done)(struct hc_exchange *exchange, enum hc_exchange_result result);
    /* The usable responses. The other entries are zero, which reads as "no records". */
    struct hc_dns_response responses[HC_QUERIES_MAX];
    unsigned rcode; /* of the first response that was not usable */
    int error;      /* an errno value */

    /* The remaining fields are private. */
    struct hc_loop *loop;
    struct hc_exchange_socket *socket;
    struct hc_timer timer;
    struct hc_dns_query queries[HC_QUERIES_MAX];
    bool responded[HC_QUERIES_MAX];
    unsigned n_queries;
    unsigned n_sent;
    unsigned n_responded;
    unsigned n_usable;
    bool sequential;
    bool tcp;
    unsigned timeout_ms;
    unsigned after_resend_ms; /* the wait after the queries are repeated; 0 if they are not */
};

/* Prepares @exchange. The caller then sets `done`. */
void hc_exchange_init(struct hc_exchange *exchange, struct hc_loop *loop);

/* Sets the name and the options for the following calls of hc_exchange_start(). Returns false if
 * @name is not a valid domain name. */
bool hc_exchange_prepare(struct hc_exchange *exchange,
                         const char *name,
                         const struct hc_resolv_conf *conf);

/* Sends the queries. done() is called exactly once and never inside this call, unless the exchange
 * is stopped. */
void hc_exchange_start(struct hc_exchange *exchange,
                       const union hc_addr *server,
                       bool tcp,
                       unsigned timeout_ms);

/* Closes the socket and cancels done(). Has no effect if the exchange is not running. */
void hc_exchange_stop(struct hc_exchange *exchange);

#endif
