/* Advice on definitions: what Consul takes, and what can never work all the same.
 *
 * A port above 65535, a name that DNS cannot carry, a URL without a host, an interval of 10 ns:
 * each becomes a sentence that names the field and what to write instead. All doors by which a
 * definition comes in ask here, with the records that they have made of it: the endpoints that
 * register, the transactions, the configuration files. Nothing is refused or changed. Pure.
 *
 * Invariant: the text is printable ASCII, fit for a header and a log line; what users wrote stands
 * in quotes, without quotes, backslashes and '=' of its own. */
#ifndef API_JSON_ADVICE_H_
#define API_JSON_ADVICE_H_

#include "registry/model.h"

enum { ADVICE_MAX = 1024 }; /* bytes */

/* Zero it to begin. */
struct advice {
    int64_t reap_min_ns;   /* the least DeregisterCriticalServiceAfter here; 0: a minute */
    char text[ADVICE_MAX]; /* sentences, joined by "; "; empty: all is well */
    bool full;             /* there were more, and the text says so */
};

void advise_node(struct advice *a, const struct reg_node *n);
void advise_service(struct advice *a, const struct reg_service *s);
struct define_weights;
/* Warns of the weights @w, which may be NULL, if they are zero and the default replaces them. */
void advise_weights(struct advice *a, const struct define_weights *w);
/* Reports only the metadata values that have no effect. advise_service() includes them. */
void advise_meta(struct advice *a, const struct reg_service *s);
void advise_check(struct advice *a, const struct reg_check *c);

/* The id @asked belongs to an instance at the address @other. This one is listed as @listed; empty:
 * it takes the other's place. */
void advise_shared_id(struct advice *a,
                      struct slice asked,
                      struct slice other,
                      struct slice listed);
/* The same id belongs to an instance at the address @other, listed at another server: by the id
 * alone either may be meant. */
void advise_doubtful_id(struct advice *a, struct slice id, struct slice other);
/* The instance @other has the same address and port, and a check with the target of @c. */
void advise_shared_endpoint(struct advice *a,
                            const struct reg_check *c,
                            const struct reg_service *other);
/* A service without an address got the address @client. */
void advise_client_address(struct advice *a, struct slice client, bool is_forwarded);
/* The check @c probes @address instead of @host. */
void advise_rewritten_target(struct advice *a,
                             const struct reg_check *c,
                             struct slice host,
                             struct slice address);
/* The server @node runs the check @c of @s, which lives elsewhere: "localhost" is @node then. */
void advise_far_target(struct advice *a,
                       const struct reg_check *c,
                       const struct reg_service *s,
                       struct slice node);

#endif
