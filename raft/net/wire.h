/* What stands in the frames between servers: introductions, status, Raft messages. Pure; any
 * thread.
 *
 * The encoding is ours, not the library's: servers with different versions of it understand each
 * other. Every length is checked; a payload that does not decode is E_PROTO and nothing is
 * allocated for it. Numbers little endian; texts as buf_put_bytes(). A later version may append
 * fields: decoders ignore what follows in HELLO, WELCOME and STATUS, and in nothing else. */
#ifndef RAFT_NET_WIRE_H_
#define RAFT_NET_WIRE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "raft/log/compat.h"
#include "registry/erasure_status.h"
#include "transport/frame.h"
#include "transport/keyring.h"

enum {
    WIRE_CLUSTER_ID = 16,
    WIRE_NAME = 128,        /* longest node name, with its NUL */
    WIRE_UUID = 37,         /* with its NUL */
    WIRE_HOST = 64,         /* longest advertised address, with its NUL */
    WIRE_DATACENTER = 64,   /* with its NUL */
    WIRE_VERSION = 32,      /* with its NUL */
    WIRE_SHARED = 1024,     /* settings, with their NUL */
    WIRE_ADDRESS = 128,     /* "host:port", "[v6]:port", with its NUL */
    WIRE_KNOWN_MAX = 64,    /* servers in a status */
    WIRE_SERVERS_MAX = 64,  /* servers in a configuration */
    WIRE_ENTRIES_MAX = 4096 /* in one message */
};

/* What a connection is for. */
enum wire_purpose {
    WIRE_PEER = 1, /* Raft messages, calls, status */
    WIRE_STREAM /* the caller wants state: HELLO is followed by DATA frames from the other side */
};

enum wire_refusal {
    WIRE_OTHER_CLUSTER = 1,
    WIRE_OTHER_DATACENTER,
    WIRE_SAME_ID,       /* it is itself, or another server has its node id and is alive */
    WIRE_BUSY,          /* too many connections or streams */
    WIRE_NO_STATE,      /* nothing to stream */
    WIRE_WRONG_VERSION, /* of this protocol */
    WIRE_NO_TLS,        /* it does not encrypt, and must */
    WIRE_NO_SECRET,     /* it does not know the join secret */
    WIRE_SOLE,          /* one of the two keeps to itself (-dev) */
    WIRE_OLD_RELEASE    /* its feature version is below that of the cluster */
};

/* HELLO and WELCOME: who a server is. All texts NUL-terminated. */
struct wire_hello {
    uint8_t purpose; /* enum wire_purpose; 0 in a WELCOME */
    uint64_t raft_id;
    uint8_t cluster[WIRE_CLUSTER_ID]; /* zeros: member of none yet */
    char node_id[WIRE_UUID];
    char name[WIRE_NAME];
    char datacenter[WIRE_DATACENTER];
    char host[WIRE_HOST]; /* advertised IP address */
    uint16_t port;        /* this port (8300), as advertised */
    uint16_t serf_port;   /* what the members list shows */
    uint16_t http_port;
    char version[WIRE_VERSION];   /* the Consul version it speaks for */
    uint32_t expect;              /* bootstrap_expect */
    bool non_voter;               /* wants never to vote */
    uint8_t rules;                /* its FEATURE_VERSION (registry/feature.h) */
    bool sole;                    /* it takes nobody in, and goes nowhere */
    uint64_t stream_index;        /* WIRE_STREAM: at least up to this Raft index */
    uint8_t nonce[KEYRING_NONCE]; /* HELLO: for the join secret; zeros: it knows none */
    char shared[WIRE_SHARED];     /* settings that all need alike: shared.h; "" with a nonce */
    /* WIRE_STREAM: it goes on where a stream broke off: with the copy of this id (0: it has none),
     * of which it has so many bytes. */
    uint64_t copy_id;
    uint64_t copy_at;
    char release[WIRE_VERSION]; /* ROLLCALL_VERSION */
};

/* Another server that the sender knows. */
struct wire_known {
    uint64_t raft_id;
    char address[WIRE_ADDRESS]; /* "ip:port" */
};

/* STATUS: how a server is. */
struct wire_status {
    uint64_t term;
    uint64_t last_index;
    uint64_t commit_index;
    uint64_t applied_index;
    uint64_t leader;  /* raft id; 0: unknown */
    bool pristine;    /* it has no log */
    bool leaving;     /* it is about to leave for good */
    bool stopping;    /* it is about to stop, and expected back */
    bool departs;     /* ... but has left if it stays away for long */
    bool idle;        /* no client is sent to it yet: ready.h */
    bool tls_expired; /* its certificate chain has expired */
    bool disk_low;    /* its disk is nearly full */
    uint64_t forming; /* see forming.h; 0: nothing to propose */
    bool unavailable; /* see struct reg_server */
    struct reg_erasure_status erasure;
    uint32_t finalize_wait_s;    /* see struct reg_server */
    uint32_t without_address_ms; /* for how long its host has lacked its address, or 0 */
    unsigned n_known;
    struct wire_known known[WIRE_KNOWN_MAX];
};

/* Encode a payload behind frame_begin(). */
void wire_hello_encode(struct buf *out, const struct wire_hello *h);
int wire_hello_decode(struct slice in, struct wire_hello *h); /* 0 or E_PROTO */
void wire_status_encode(struct buf *out, const struct wire_status *s);
int wire_status_decode(struct slice in, struct wire_status *s); /* 0 or E_PROTO */

/* A configuration of the cluster: u32 n, n x (u64 id, u8 role, address). @out fails above
 * WIRE_SERVERS_MAX and for an address that does not fit into WIRE_ADDRESS. */
void wire_configuration_encode(struct buf *out, const struct raft_configuration *c);
/* 0: @c, initialised by this, is for raft_configuration_close(). E_PROTO, E_NOMEM. Rejects an id of
 * 0, ids or addresses that occur twice, addresses with a NUL or longer than WIRE_ADDRESS, unknown
 * roles, more than WIRE_SERVERS_MAX. After an error @c is empty. */
int wire_configuration_decode(struct rd *in, struct raft_configuration *c);
/* What the library stores as an entry of type RAFT_CHANGE, read with every length checked, which
 * the library's own reader does not do (raft/README.md, C8). Errors as above. */
int wire_library_configuration(struct slice in, struct raft_configuration *c);

/* One Raft message, of any of the six types; entries of type RAFT_CHANGE travel in our own
 * encoding of the configuration. @out fails without memory, when the library's own bytes cannot be
 * read, and for what the other side would not take: an unknown type of message or entry, more than
 * WIRE_ENTRIES_MAX entries, a configuration without servers in an entry or a snapshot. */
void wire_message_encode(struct buf *out, const struct raft_message *m);
/* 0: @m owns what it carries as the library expects it: the entries in one batch from raft_malloc()
 * (entries[i].batch), the array too. server_id and server_address are left alone. E_PROTO, E_NOMEM:
 * nothing is left to free. */
int wire_message_decode(struct slice in, struct raft_message *m);
/* Free what a decoded message carries, when the library does not get it. */
void wire_message_free(struct raft_message *m);

#endif
