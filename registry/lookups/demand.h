/* Demand: who reads which service, which keys, and the routes; how often, and when last.
 *
 * Each reading thread counts by itself, in a table that belongs to its reader, and waits only
 * while that table is copied. The tables are joined when somebody asks.
 * All is in memory, since the start of this server. demand_merge() adds the other servers' counts.
 *
 * A *pair* is one client, by address and token, and one *subject*. It takes 64 bytes, and a thread
 * has DEMAND_PAIRS_MAX at most: then that goes which was read the longest time ago, unless that was
 * just now. Names are kept once, DEMAND_NAMES_MAX of them; what comes later has none and is not
 * counted.
 *
 * consumer_name.h describes how a client is named. */
#ifndef REGISTRY_DEMAND_H_
#define REGISTRY_DEMAND_H_

#include "registry/query/query.h"

enum {
    DEMAND_PAIRS_MAX = 16384,        /* of one thread */
    DEMAND_AGENT_PAIRS_MAX = 131072, /* of the thread that counts the reports of client agents */
    DEMAND_NAMES_MAX = 65535,
    DEMAND_WINDOW_S = 300, /* how often is told of the last one or two of these */
    DEMAND_UNIDENTIFIED_S = 3600,
    DEMAND_ADDRESS = 16 /* bytes; an IPv4 address as ::ffff:a.b.c.d */
};

enum demand_kind {
    DEMAND_NOTHING, /* is not counted */
    DEMAND_SERVICE, /* by its name, in any case */
    DEMAND_KEYS,    /* a key counts for those up to its last "/" */
    DEMAND_ROUTES,  /* what gateways render, of all services */
    /* The rows of these two subjects, whose name is empty, are not consumers. Each names an address
     * from which an unidentified client has looked up a service within DEMAND_UNIDENTIFIED_S. */
    DEMAND_SHARED_HOSTS,
    DEMAND_PROXIES
};
enum demand_way { DEMAND_HTTP, DEMAND_DNS, DEMAND_GATEWAY, DEMAND_XDS, DEMAND_WAYS };
extern const char *const demand_way_names[DEMAND_WAYS];

/* The number of a subject, never 0, for demand_read: answers that are kept have it at hand. Pure.
 */
uint64_t demand_subject(enum demand_kind kind, struct slice name);

/* What the address of a lookup says about its client. */
enum demand_origin {
    DEMAND_FROM_CLIENT,    /* it is the client's */
    DEMAND_FROM_PROXY,     /* it is a proxy's, and the client is unknown */
    DEMAND_FROM_DATACENTER /* it belongs to another datacenter */
};

struct demand_read {
    uint64_t subject;     /* 0: is not counted */
    struct slice service; /* its name; empty: the subject is none, or was read before */
    const unsigned char *address;
    const char *accessor; /* of the token; NULL, "": none */
    const char *node;     /* the node that a loopback address stands for; may be NULL */
    uint8_t way;          /* enum demand_way */
    uint8_t origin;       /* enum demand_origin */
    int64_t now_s;        /* Unix time */
    uint32_t reported;    /* the number of lookups in a client agent's report; 0: one, served here */
};
/* The reader's thread, outside of its bracket. */
void demand_count(struct reg_reader *rd, const struct demand_read *read);
/* The same thread, in the bracket: count the service @name from now on, also by its number alone.
 */
uint64_t demand_learn(struct reg_reader *rd, struct slice name);

/* Precedes the address of a proxy in the name of its unknown client. */
#define DEMAND_UNKNOWN_VIA "unknown via "

enum demand_asker { DEMAND_BY_SERVICE, DEMAND_BY_TOKEN, DEMAND_BY_NODE, DEMAND_BY_ADDRESS };

/* All pairs of clients with one name, on all threads. Names live as long as their view. */
struct demand_row {
    uint64_t subject;
    uint64_t asker;                        /* demand_subject() of its name as that of a service */
    const char *service;                   /* that is read; NULL: the subject is none */
    const char *name;                      /* of who reads */
    uint8_t by;                            /* enum demand_asker: what that is the name of */
    uint8_t way;                           /* enum demand_way */
    unsigned char address[DEMAND_ADDRESS]; /* of the one that read last */
    double per_minute;
    int64_t last_s;
};

/* Append it as text. */
void demand_add_address(struct buf *b, const unsigned char address[DEMAND_ADDRESS]);

/* Why the statistics of a server lack lookups. */
enum lookup_gap {
    LOOKUP_GAP_TRUNCATED = 1 /* a report or a table has reached its limit */
};

/* Another server in a merge. */
struct demand_server {
    char name[128];
    struct buf report; /* lookup_report.h; empty if the server did not respond */
    bool included;     /* set by demand_merge() if the report is valid */
};

/* The statistics at one time: immutable. */
struct demand_view {
    atomic_uint refs;
    uint64_t made_ms;  /* monotonic */
    int64_t updated_s; /* the same in Unix time */
    bool merged;       /* created by demand_merge(); otherwise it covers only this server */
    uint8_t gaps;      /* enum lookup_gap */
    unsigned n_servers;
    struct demand_server *servers;
    size_t n;
    struct demand_row *rows; /* by subject, then the most frequent first */
    uint32_t *by_asker;      /* places in @rows: by asker, likewise */
};
/* Writes the report of this server's own lookups to the empty buffer @out. Any thread. */
void demand_report(struct reg *r, struct buf *out);
/* Replaces the view with one of this server's lookups and the reports of @servers. Takes over the
 * reports. Without memory, the previous view stays. Any thread. */
void demand_merge(struct reg *r, struct demand_server *servers, unsigned n);
/* Returns true if the view was merged within the last second. Any thread. */
bool demand_is_merged(struct reg *r);
/* Returns a reference to the last merged view. Before the first merge, it returns a view of this
 * server that is at most a second old. Any thread. NULL without memory. */
struct demand_view *demand_view(struct reg *r);
void demand_view_unref(struct demand_view *v); /* NULL is fine */
/* The first of @v's rows about @subject, or NULL, and how many there are. */
size_t demand_find(const struct demand_view *v, uint64_t subject, const struct demand_row **first);
/* The same of the client called @asker: places in `rows`. */
size_t demand_find_asker(const struct demand_view *v, uint64_t asker, const uint32_t **first);

#endif
