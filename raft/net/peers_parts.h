/* The inside of peers_uv.h. For the raft/peers_*.c files only.
 *
 *   peers_uv.c         start, close, the listener, the one timer, status
 *   peers_address.c    what an address may look like (pure)
 *   peers_table.c      who is there and how they are (no I/O; the time is an argument)
 *   peers_dial_uv.c    names, connecting, back-off, joins
 *   peers_census_uv.c  has everybody to join been asked?
 *   peers_discovery.c  the join entries provider=srv and exec=
 *   peers_conn_uv.c    one connection: its states, its frames, its end
 *   peers_greet.c      introductions: who may talk to whom
 *   peers_probe.c      repeated handshakes with connected servers
 *   peers_rejections.c connections that are rejected repeatedly
 *   peers_call.c       calls, answers, Raft messages
 *
 * A *row* is a server or an address; a *conn* is a connection. A conn that was welcomed belongs to
 * one row, and a row has at most one conn each way. Both are on the heap: a row goes when nothing
 * needs it any more, a conn when its socket is closed. What may not happen inside a call, above all
 * callbacks to the user, is put off to the next turn of the loop (struct later). */
#ifndef RAFT_NET_PEERS_PARTS_H_
#define RAFT_NET_PEERS_PARTS_H_

#include "base/list.h"
#include "base/rand.h"
#include "raft/net/peers_uv.h"
#include "transport/link_uv.h"

enum {
    PEERS_BACKOFF_MIN_MS = 50,
    PEERS_BACKOFF_MAX_MS = 1000,
    PEERS_DIAL_MS = 1500,      /* for a TCP connection to come about: one SYN may be lost */
    PEERS_OURSELVES_MS = 5000, /* a name that leads to ourselves may lead elsewhere later */
    PEERS_SAME_ID_MS = 1000,   /* a server heard within this is the one that has its id */
    PEERS_DERIVED_TRIES = 3,   /* at the further addresses of a name */
    PEERS_NAME_ADDRESSES = 16, /* of one name are looked at */
    PEERS_REFUSING_MS = 1000,  /* for the other side to read why */
    PEERS_STOOD_MS = 1000,     /* a connection that stood so long was a good one */
    PEERS_REFUSALS_MAX = 16,
    PEERS_REJECTIONS_MAX = 16,
    PEERS_LOGGED = 64,         /* addresses that were logged lately */
    PEERS_LOGGED_MS = 60 * 1000,
    PEERS_TOLD_MAX = 64 /* differences that are told in that time */
};

/* Something for the next turn of the loop: embed it. */
struct later {
    struct list node;
    void (*run)(struct later *l);
};

struct row {
    struct peer pub;
    struct conn *out; /* ours to it: dialing or open */
    struct conn *in;  /* its to us, welcomed */
    struct list joins;
    struct lookup *lookup;       /* a name being resolved */
    struct addrinfo *found;      /* what it led to, while that is being tried; owned */
    struct addrinfo *next_found; /* the next of them */
    unsigned found_left;         /* so many of them are looked at */
    uint64_t next_ms;            /* when to dial next */
    unsigned backoff_ms;         /* what was waited last; 0: nothing yet */
    unsigned tries;              /* failed in a row */
    uint64_t broke_ms;  /* when it was tried at once last, after its connection had broken */
    bool suspect;       /* ... and that try is still under way */
    bool wanted;        /* an address that the options name: tried until it was reached */
    bool discovered;    /* wanted only because a lookup has returned its address */
    bool derived;       /* a further address of a name: tried a few times */
    bool ourselves;     /* the address is our own */
    bool rumour;        /* known by what others tell only */
    bool hidden;        /* pruned: remembered, so that rumours do not bring it back */
    uint64_t forget_ms; /* peers_forget() came while it seemed to be alive ... */
    bool forget_hides;  /* ... with prune */
    uint64_t one_way_ms; /* since when only one direction is connected, or 0 */
    uint64_t disconnected_ms; /* since when it is alive without our connection, or 0 */
};

enum conn_state {
    CONN_DIALING,  /* outgoing: TCP */
    CONN_GREETING, /* outgoing: HELLO sent; incoming: HELLO awaited */
    CONN_PROVING,  /* incoming: CHALLENGE sent, PROOF awaited; outgoing: PROOF sent, in the clear */
    CONN_OPEN,
    CONN_HANDING,  /* incoming, WIRE_STREAM: WELCOME is being written */
    CONN_REFUSING, /* REFUSED is sent: the other side is given time to read it and to close */
    CONN_CLOSED
};

struct conn {
    struct link link;
    struct peers *p;
    struct list node; /* in peers.conns */
    enum conn_state state;
    bool outgoing;
    bool has_reported;    /* outgoing: the current report is sent */
    bool is_unrelated;    /* outgoing: a server of another datacenter, or with -dev, refused it */
    bool reopen;          /* resume reading is under way */
    struct row *row;      /* whom it belongs to; NULL: nobody yet, or no longer */
    uint64_t deadline_ms; /* while it is neither open nor closed */
    uint64_t probed_id;   /* outgoing, without a row: the server that peers_probe() checks */
    uint64_t dialed_ms;
    uint64_t opened_ms;
    uint64_t row_heard_ms;     /* of its row, at the last check */
    uint64_t silent_ms;        /* since its last frame, counting only while its row was heard */
    char target[WIRE_ADDRESS]; /* outgoing: the IP address and port */
    struct wire_hello hello;  /* incoming: what it said */
    struct keyring_talk talk; /* about the join secret */
    bool proven;              /* the other side knows it */
    struct list calls;        /* outgoing: struct call; incoming: struct peer_call */
    unsigned n_calls;
    uint64_t calls_due_ms; /* no call of ours ends before this */
    struct list sends;     /* messages that wait to be written, in order */
    struct later resume;
};

struct lookup {
    uv_getaddrinfo_t req;
    struct peers *p;
    struct row *row; /* NULL: nobody waits any more */
};

struct join {
    struct later later;
    struct list node; /* in row.joins */
    void (*done)(void *arg, int status, const char *text);
    void *arg;
    int status;
    struct errmsg text;
};

struct logged {
    uint64_t key; /* hash of kind and address */
    uint64_t at_ms;
};

/* The addresses that the options name, asked all over in rounds. */
struct census {
    char names[PEERS_MAX][WIRE_ADDRESS];
    unsigned n;
    unsigned next;                     /* in this round */
    unsigned asked;                    /* joins that have no answer yet */
    bool sources_asked;                /* in this round */
    bool resolving;                    /* a name is being looked up */
    bool has_failure;                  /* in this round so far */
    uint64_t since_ms;                 /* the result of peers_asked_all() */
    uint64_t due_ms;                   /* when the next round begins */
    uint64_t round;                    /* the number of completed rounds */
    uint64_t began_ms;                 /* the start of this round */
    uint64_t completed_ms;             /* the start of the last completed round */
    struct refusal refusals[PEERS_REFUSALS_MAX];
    uv_getaddrinfo_t req;
};

enum { PEERS_DOORS = 3 };

struct peers {
    struct owner owner;
    uv_loop_t *loop;
    uint8_t required_version; /* peers_require_version() */
    struct wire_hello self;
    struct wire_status status;
    unsigned status_ms, fail_ms, stall_ms;
    uint16_t port, default_port, serf_port;
    struct peers_events on;
    void *arg;
    struct repl_transport transport;
    struct trust trust;

    struct row *rows[PEERS_MAX];
    unsigned n_rows;
    struct list conns;
    unsigned n_incoming;
    uint64_t next_call;

    uv_tcp_t doors[PEERS_DOORS]; /* listeners: of the port, side_port and wan_port */
    unsigned n_doors;
    uv_timer_t timer;
    uint64_t due_ms;                /* when it fires; UINT64_MAX: not set */
    unsigned accepted;              /* connections since it fired last */
    bool accept_waits[PEERS_DOORS]; /* one is to be accepted there when it fires */
    uint64_t status_at;             /* when statuses are due again */
    uint64_t judge_ms;              /* nobody is judged as failed before this */
    uv_idle_t idle;                 /* runs while something is put off */
    struct list later;
    struct later changed;
    bool changed_waits;

    struct census census;
    struct peer_rejection rejections[PEERS_REJECTIONS_MAX];
    struct join_source *sources;
    struct rng rng;
    struct buf frame; /* one encoded status */
    struct logged logged[PEERS_LOGGED];
    unsigned next_logged;
    uint64_t told_ms; /* since when `told` differences between servers were logged */
    unsigned told;

    unsigned pending; /* handles and look-ups not yet closed */
    bool closing;
    void (*closed)(void *arg);
    void *closed_arg;
};

/* ---- peers_uv.c ---- */

void peers_later(struct peers *p, struct later *l, void (*run)(struct later *));
/* The timer is to fire at @at_ms at the latest. */
void peers_due(struct peers *p, uint64_t at_ms);
/* Tell the user in the next turn, once for all changes. */
void peers_changed(struct peers *p);
/* A handle or look-up is closed; when it was the last one of a closing @p, that is freed. */
void peers_released(struct peers *p);
/* May something of @kind about @address be logged (each once a minute)? */
enum {
    PEERS_LOG_REFUSAL,
    PEERS_LOG_DIAL,
    PEERS_LOG_BUSY,
    PEERS_LOG_SETTING,
    PEERS_LOG_DIVERGED,
    PEERS_LOG_ONE_WAY
};
bool peers_may_log(struct peers *p, unsigned kind, const char *address, uint64_t now_ms);
/* @memory; ends the process when it is NULL: for what cannot fail by contract. */
void *peers_must(void *memory);
/* Send our status on @c alone. */
void peers_send_status(struct peers *p, struct conn *c);
/* Sends the report on the open connection @c if it is due. Returns false if the queue is full. */
bool peers_send_report(struct conn *c);

/* ---- peers_address.c ---- */

struct address {
    char host[WIRE_ADDRESS]; /* without brackets */
    uint16_t port;
};
/* "host", "host:port", "v6", "[v6]", "[v6]:port". The port, if none is given or it is the serf
 * port, is the default one. 0; E_INVAL. */
int address_parse(const struct peers *p, const char *text, struct address *out);
/* "host:port", "[v6]:port"; false when it does not fit. */
bool address_text(const char *host, uint16_t port, char out[WIRE_ADDRESS]);

/* ---- peers_refusals.c ---- */

void refusal_add(struct census *census, const char *address, const char *cause);
/* Notes that @address is still a join address. */
void refusal_renew(struct census *census, const char *address);
/* Keeps all refusals after a failed lookup, which shows nothing about the addresses. */
void refusal_renew_all(struct census *census);
void refusal_remove(struct census *census, const char *address);

/* ---- peers_rejections.c ---- */

/* Records a rejected connection from or to @address. */
void rejection_add(struct peers *p,
                   bool is_incoming,
                   const char *address,
                   const char *name,
                   const char *cause);
/* Records that a server at @address has authenticated, but has the ID of a running server. */
void rejection_add_clone(struct peers *p, const char *address, const char *name, const char *cause);

/* ---- peers_probe.c ---- */

/* Turns @hello, which describes this server, into the HELLO of the probe @c. */
void probe_fill_hello(const struct conn *c, struct wire_hello *hello);
/* Stores the result of the probe @c. @error is NULL after a success. */
void probe_finish(const struct conn *c, const char *error, bool is_rejected);

/* ---- peers_table.c ---- */

struct row *row_find(const struct peers *p, uint64_t raft_id); /* hidden ones, too */
struct row *row_find_address(const struct peers *p, const char *address);
/* A new one; NULL when the table is full of servers that matter, or without memory. */
struct row *row_add(struct peers *p, uint64_t raft_id, const char *address);
/* Take it out and free it; its connections are closed, its joins canceled. */
void row_remove(struct peers *p, struct row *r);
void row_set_state(struct peers *p, struct row *r, enum peer_state state, uint64_t now_ms);
/* Something came from it. */
void row_heard(struct peers *p, struct row *r, uint64_t now_ms);
/* It introduced itself. True: at another address than before. */
bool row_introduced(struct peers *p, struct row *r, const struct wire_hello *h, uint64_t now_ms);
void row_status(struct peers *p, struct row *r, const struct wire_status *s, uint64_t now_ms);
/* What others know becomes known. */
void table_learn(struct peers *p, const struct wire_status *s);
/* Fill in whom we know. */
void table_tell(const struct peers *p, struct wire_status *s);
/* Who was silent for too long? Asks for the timer when somebody will be. */
void table_judge(struct peers *p, uint64_t now_ms);

/* ---- peers_dial_uv.c ---- */

/* Dial whom it is time to dial. */
void dial_step(struct peers *p, uint64_t now_ms);
/* Dial @r as soon as possible. */
void dial_now(struct peers *p, struct row *r);
/* The try at @r ended without a welcome; @sys: the system's error number, or 0. May call the user.
 * @r may be gone then. */
void dial_failed(struct peers *p, struct row *r, int status, int sys, const char *text);
/* ... with one. */
void dial_done(struct peers *p, struct row *r);
/* ... with our own. @at: the address dialed. @r may be gone then. */
void dial_ourselves(struct peers *p, struct row *r, const char *at);
/* A connection of @r broke that had stood for @stood_ms. */
void dial_broke(struct peers *p, struct row *r, uint64_t stood_ms, uint64_t now_ms);
/* The name of @r leads to @all, which is taken over; each at @port. They are tried in turn. @r may
 * be gone then. */
void dial_found(struct peers *p, struct row *r, struct addrinfo *all, uint16_t port);
/* The addresses of the name of @r that were not tried become rows of their own. */
void dial_spread(struct peers *p, struct row *r);
/* The user is told how the joins of @r went, in the next turn. */
void dial_joins_end(struct peers *p, struct row *r, int status, const char *text);

/* ---- peers_census_uv.c ---- */

/* @name, "host:port", is one of those to be asked. At most PEERS_MAX. */
void census_add(struct peers *p, const char *name);
/* Records that a join address has not responded in the current round. */
void census_note_failure(struct census *census);

/* ---- peers_discovery.c ---- */

/* Adds a join entry of transport/discovery/entry.h. Returns 0 or E_NOMEM. */
int sources_add(struct peers *p, const char *entry, struct errmsg *e);
/* Starts the lookups that are needed and due. */
void sources_step(struct peers *p);
/* Notes a failed lookup of an entry in the census, and calls @ask for each entry's addresses. */
void sources_ask(struct peers *p, void (*ask)(struct peers *p, const char *address));
/* Cancels all lookups and frees the entries. */
void sources_close(struct peers *p);

/* ---- peers_conn_uv.c ---- */

/* Dial @to for @r. 0, or the code of an early failure, with its number and text in @sys, @e. */
int peers_conn_dial(struct peers *p,
                    struct row *r,
                    const struct sockaddr *to,
                    int *sys,
                    struct errmsg *e);
/* Dials @to for a probe of the server @raft_id. The result goes to probe_finish(). */
void peers_conn_dial_probe(struct peers *p, uint64_t raft_id, const struct sockaddr *to);
/* Take what waits at @listener, one of the doors. */
void peers_conn_accept(struct peers *p, uv_stream_t *listener);
/* Close it by our own will: its calls and messages fail, its row lets go of it. Not twice. */
void peers_conn_close(struct conn *c);
/* Deadlines and stalls. Asks for the timer when a deadline will be. */
void peers_conn_check(struct conn *c, uint64_t now_ms);
/* Its row, if any, has no connection by @c any more. */
void peers_conn_detach(struct conn *c);
/* @r has a connection by @c from now on, in place of an older one. */
void peers_conn_open_as(struct conn *c, struct row *r);
/* It is over, not by our will: @text is for whoever wanted it. Closes it; may call the user. */
void peers_conn_failed(struct conn *c, int status, const char *text);

/* ---- peers_greet.c ---- */

/* May @h and we be in one cluster? 0 or enum wire_refusal, with a text for the other side. */
int greet_foreign(const struct peers *p, const struct wire_hello *h, struct errmsg *text);
/* Introduce ourselves by FRAME_HELLO or FRAME_WELCOME. The errors of link_frame_end(). */
int greet_send(struct conn *c, enum frame_type type);
/* Say again who we are, to a server that knows us already. */
void greet_again(struct conn *c);
/* Say why not, and leave the other side time to read it. */
void greet_refuse(struct conn *c, enum wire_refusal why, const char *text);
/* An accepted connection is over before it said who it is, by the rules of TLS: say it in the log,
 * and to whom it can be said. */
void greet_stranger(struct conn *c, int status);
/* Frames. 0, or why the connection must be closed: E_PROTO, or what sending failed of. */
int greet_on_hello(struct conn *c, struct slice payload);
int greet_on_challenge(struct conn *c, struct slice payload);
int greet_on_proof(struct conn *c, struct slice payload);
int greet_on_hello_again(struct conn *c, struct slice payload);
int greet_on_welcome(struct conn *c, struct slice payload);
int greet_on_refused(struct conn *c, struct slice payload);

/* ---- peers_call.c ---- */

/* The connection ends: what hangs on it fails in the next turn. */
void calls_end(struct conn *c);
/* More was written: tell whose messages are out. Calls the user. */
void calls_written(struct conn *c);
/* Calls of ours whose time is over. Asks for the timer when there will be one. */
void calls_check(struct conn *c, uint64_t now_ms);
/* Frames; 0, E_PROTO, E_NOMEM. */
int calls_on_call(struct conn *c, struct slice payload);
int calls_on_answer(struct conn *c, struct slice payload);
int calls_on_raft(struct conn *c, struct slice payload);
/* What peers_transport() hands out. */
void calls_transport_init(struct repl_transport *t);

#endif
