/* The state and the steps of a registration task (register.c), which supervision.c extends.
 *
 * Except for registration_end(), the caller holds the loop's lock. */
#ifndef CLIENT_REGISTER_PRIVATE_H_
#define CLIENT_REGISTER_PRIVATE_H_

#include "client/client.h"
#include "client/ownership.h"
#include "client/service.h"

enum { LOOK_MS = 10000, RETRY_MAX_MS = 1000, REFUSED_MS = 10000, NOTE_SIZE = 256 };

enum { OWNER_POLL_MS = 1000, OWNER_READS_MAX = 3 };

enum state { ABSENT, PRESENT, STANDBY, LEAVING, OUTDATED /* only in `asked` */ };

struct rollcall_registration {
    struct task task;
    struct rollcall *client;
    struct service service;
    enum state state;
    enum state asked;   /* what it was at the request that is under way */
    const char *status; /* in the registry's word */
    char note[NOTE_SIZE];
    char own[INET6_ADDRSTRLEN]; /* the address found for a service without one */
    bool refused;
    char denial_hint[NOTE_SIZE];   /* follows the text of a 403 response in the log */
    bool first_beat;               /* the registration has had no heartbeat yet */
    struct rollcall_error trouble; /* the last one, until it is registered */
    char stamp[OWNERSHIP_STAMP_SIZE];
    bool was_registered;
    bool registers;           /* the request under way is a registration */
    bool reads_first;         /* the first registration also follows a read */
    bool reads_owner;         /* the request under way reads the owner */
    bool may_write;           /* the next request need not read the owner */
    bool has_new_report;      /* rollcall_report() was called since the last heartbeat was sent */
    uint64_t next_beat_ms;    /* before this time, only a new report causes a heartbeat */
    uint64_t request_time_ms; /* when the request under way was sent */
    uint64_t ttl_until_ms;    /* when the TTL expires at the earliest */

    /* A present instance is registered again after a change of credentials_token_version(). */
    bool renews_token;              /* the next write, or the one under way, is that registration */
    uint64_t next_renewal_ms;       /* the earliest time of another attempt */
    unsigned token_version;         /* of the last accepted registration */
    unsigned sent_token_version;    /* of the request under way */
    unsigned refused_token_version; /* of the last refusal that was logged */
};

/* Writes the address from which this host would reach @to, without sending anything. It is empty
 * if there is no route, or if it is a loopback address, which other hosts could not use. */
void registration_source_address(const struct server *to, char out[INET6_ADDRSTRLEN]);

/* Sets r->own, unless it is set, to the address from which this host reaches @to. */
void registration_find_address(struct rollcall_registration *r, const struct server *to);

/* Starts a request. Afterward, r->reads_owner selects a read, or else r->state selects the write.
 */
void registration_begin_request(struct rollcall_registration *r, uint64_t now_ms);

/* Returns true if @a reports an unknown instance or check. */
bool registration_is_unknown(const struct answer *a);

/* Records the refusal @a, and logs it unless the previous request was refused too. */
void registration_set_refused(struct rollcall_registration *r, const struct answer *a);

/* Starts the deregistration. */
void registration_leave(struct rollcall_registration *r);

/* The hooks of struct task_kind. */
bool registration_answered(struct task *t, const struct answer *a, uint64_t now_ms);
void registration_failed(struct task *t, int code, const char *why, uint64_t now_ms);
void registration_end(struct task *t);

#endif
