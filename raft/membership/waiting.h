/* A server without a leader tells whom it knows, for whom it waits, and what to do: the words only.
 * Pure. */
#ifndef RAFT_WAITING_H_
#define RAFT_WAITING_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

/* Another server, or an address to join where none was met yet. */
struct waiting_server {
    const char *name; /* "": none was met */
    const char *address;
    const char *why; /* "": there is a connection to it; else why not */
    bool alive;
    bool voter;  /* in the configuration of this server's log */
    bool member; /* it belongs to a cluster */
    uint32_t expect;
    bool non_voter;
    bool empty;        /* it is alive and has no data */
    bool no_inbound;   /* it does not connect to this server */
    bool no_outbound;  /* this server has no connection to it */
    bool is_rejected;  /* it is running, but the handshake fails */
    bool has_diverged; /* it is running, but has a different history */
    bool displaces;    /* it is alive at the address of a voter that has another node ID */
    bool is_awaited;   /* it may have writes that this server's copied files lack */
};

struct waiting {
    bool has_log; /* this server belongs to a cluster */
    bool voter;
    unsigned n_voters;   /* in the configuration; @servers may lack some of them */
    const char *name;    /* of this server; may be NULL */
    const char *address; /* of this server; may be NULL */
    uint32_t expect;
    const struct waiting_server *servers;
    unsigned n;
    const char *refused_by; /* a join address that has refused this server, or NULL */
    const char *refusal;    /* the cause */
    const char *newer_data; /* the sentence of admission_describe_wait(), or NULL */
    bool newer_is_running;  /* the server in @newer_data is alive */
};

/* Append `peers="..." waiting_for="..." hint="..."`. */
void waiting_tell(struct buf *out, const struct waiting *w);
/* Returns a sentence for callers without a token if this server waits because of its join addresses
 * or its copied files, and otherwise NULL. It names the override, but no server. */
const char *waiting_summary(const struct waiting *w);

#endif
