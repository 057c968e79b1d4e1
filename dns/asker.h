/* An asker: one query whose answer waits for a recursor. Header for dns/ only.
 *
 * The sockets make one when dns_respond() says DNS_RELAYED. It asks the recursors, asks them again
 * when the answer leads to another name (DNS_ASKER_ROUNDS times at most), and gives the finished
 * answer back to the socket. If the store is too stale, the first round waits for the leader. On a
 * client agent, a round can also wait for its cache or for a server's response. */
#ifndef DNS_ASKER_H_
#define DNS_ASKER_H_

#include "dns/forward/confirm_uv.h"
#include "dns/forward/forwarder_uv.h"
#include "dns/forward/remote.h"
#include "dns/relay.h"
#include "dns/respond.h"

/* Each kind of round has its own limit: one fetch for the token, and one for each dependency. */
enum { DNS_ASKER_ROUNDS = 4, DNS_ASKER_FETCHES = 1 + DNS_DEPS_MAX };
/* Bytes of a query with the caller's zone and the agent's settings. */
enum { DNS_ASKER_FORWARDED_MAX = 768 + DNS_CALLER_SETTINGS_MAX };

struct dns_asker {
    /* For the socket to fill in. */
    struct dns_responder *responder;
    struct dns_relay *relay;
    struct dns_request request;   /* its message stays until done; `from` is set here ... */
    struct sockaddr_storage from; /* ... to this */
    /* The answer, valid during the call. The asker is over and may be freed. */
    void (*done)(struct dns_asker *asker, const uint8_t *answer, size_t n);
    /* Private. */
    struct dns_relay_req req;
    struct dns_confirm_wait wait;    /* in place of @req, while up.leader is set */
    struct dns_forward_wait forward; /* in place of @req, while up.gap is set */
    struct dns_remote remote;        /* in place of @req, while up.remote is set */
    struct dns_upstream up;
    unsigned rounds;
    enum dns_transport relay_transport; /* of the pending message to the recursors */
    unsigned fetches;
    uint64_t sent_key;     /* of the last responses, at the time when the query was forwarded */
    struct buf incomplete; /* another server's response, while a recursor resolves its CNAME */
    uint8_t forwarded[DNS_ASKER_FORWARDED_MAX];
};

/* Pass the query on, right after dns_respond() said DNS_RELAYED. 0: done() will be called, later.
 * Else it cannot be passed on and done() will not be called: the answer for the client is in @out
 * (room for DNS_MESSAGE_MAX bytes), and this is its length. */
size_t dns_asker_begin(struct dns_asker *asker, uint8_t *out);
/* Forget it: done() will not be called. */
void dns_asker_cancel(struct dns_asker *asker);

#endif
