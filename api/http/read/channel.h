/* For api/ only: channels, the streams that many clients get alike (api/http/endpoint.h).
 *
 * A channel keeps a *log* of what it told last: text with marks in it. A client that follows it
 * knows up to which mark it was told. One that comes gets its *start* first, which is rendered once
 * for all that come at the same time; one that comes back with a mark that the log still has needs
 * none. A *sign of life* is in no log: a client that has got all of it gets the newest one.
 *
 * The log has what some client has not been sent yet. What all have stays for clients that come
 * from another server, up to CHANNEL_KEEP_MS and CHANNEL_KEEP bytes for each client that there is.
 * Bounds: CHANNEL_BYTES of memory for a channel, and CHANNELS_BYTES for all of a loop. A client
 * that lacks more is too slow: it gets everything anew. Looks follow each other the later the more
 * clients there are, up to CHANNEL_PACE_MS, so that several changes leave in one write.
 *
 * CHANNELS_BYTES covers the logs (CHANNELS_LOG_BYTES) and the text that a look is writing (twice
 * CHANNELS_PENDING_BYTES). Long text is stored once for all channels, as a *shared text*. Starts,
 * and text that a client is being sent, count as client memory (api/http/request/client_memory.h).
 *
 * channel.c is the log, channels.c all of a loop, follow.c their clients. One loop only. */
#ifndef API_HTTP_CHANNEL_H_
#define API_HTTP_CHANNEL_H_

#include "api/http/read/read_demand.h"
#include "api/http/request/loop.h"

struct exchange;
struct request;

enum {
    CHANNEL_BYTES = 1024 * 1024,
    CHANNELS_BYTES = 32 * 1024 * 1024,
    CHANNELS_LOG_BYTES = CHANNELS_BYTES / 2,
    CHANNELS_PENDING_BYTES = CHANNELS_BYTES / 4,
    CHANNEL_SHARED_MIN = 2048, /* bytes; shorter text is copied to each channel */
    CHANNEL_KEEP = 256,
    CHANNEL_KEEP_MS = 10000,      /* a browser comes back after some 5 s */
    CHANNEL_START_KEEP_MS = 1000, /* what one client got first serves another */
    CHANNEL_PACE_MS = 40,
    CHANNEL_PACE_CLIENTS = 100, /* that get theirs in a ms */
    CHANNEL_AGAIN_MS = 20,
    CHANNEL_RENEW_MS = 1000 /* at least, between two times that everything is told anew */
};

struct api_channels {
    struct api_loop *loop;
    const struct api_source *source;
    struct list list;      /* of channels */
    unsigned n;            /* of them */
    struct list ready;     /* clients that something can be sent to, perhaps */
    struct list signs;     /* channels, the one first whose sign of life is due next */
    uint64_t tail;         /* everything up to this index was told */
    uint64_t next_look_ms; /* not before */
    bool touched;
    size_t bytes;          /* of all logs and shared texts */
    size_t pending;        /* bytes of the buffers that the current look writes to */
    size_t pending_shared; /* ... and of the shared texts that it has created */
    size_t unsent;         /* bytes of the last look that ready clients have not been sent yet */
    struct channel_shared *last_shared; /* the newest; borrowed, may be NULL */
};

/* Text that several channels refer to. */
struct channel_shared {
    struct answer *answer; /* the text is its body */
    unsigned refs;
};

/* A shared text that belongs before byte @offset of a channel's own text. */
struct channel_insert {
    size_t offset;
    struct channel_shared *shared;
};

/* The same for a client, which holds the text even after the logs have dropped it. */
struct follower_insert {
    size_t offset;
    struct answer *answer;
};

struct channel_mark {
    uint64_t index;
    size_t end; /* of the text that it marks */
};

/* Of the log. Text is added where it has room; what it has never moves, so connections take it from
 * there. */
struct channel_part {
    struct list link;      /* channel->log */
    struct answer *answer; /* the text is its body */
    uint64_t added_ms;     /* when the last of it was */
    struct channel_mark *marks;
    unsigned n_marks, marks_max;
    struct channel_insert *inserts; /* a part that has any is never extended */
    unsigned n_inserts;
    size_t shared_len;  /* of their texts */
    size_t shared_cost; /* this channel's share of their memory */
};

/* What comes next for a client. */
struct channel_text {
    struct answer *answer; /* borrowed */
    size_t begin, end;     /* in its body */
    size_t left;           /* from there to the end of the log */
    uint64_t upto;         /* who has it knows all up to here */
    const struct channel_insert *inserts; /* from @begin on; borrowed */
    unsigned n_inserts;
};

/* What a client gets first. */
struct channel_start {
    struct api_start job;
    struct list link; /* channel->starts, or none */
    struct list waiting;
    struct api_channel *channel;
    struct answer *answer; /* NULL: it is being made */
    uint64_t made_ms;
    unsigned refs;
};

struct api_channel {
    struct api_channels *all;
    struct list link;
    char *name;
    size_t name_len;
    const struct api_endpoint *endpoint;
    struct acl_who *who; /* of somebody who may see what all of them may; NULL: ACLs are off */
    void *own;           /* the source's */
    enum demand_kind demand;
    struct slice reads; /* what its clients count for; the source's */
    struct buf out;     /* what is being written, and the marks in it */
    struct channel_mark *marks;
    unsigned n_marks, marks_max;
    struct buf inserts;       /* of struct channel_insert, in @out */
    size_t pending;           /* its part of all->pending */
    struct list log;          /* of parts, the oldest first */
    uint64_t begin;           /* it has all that came behind this index */
    size_t bytes;             /* of memory that it takes */
    struct answer *sign_text; /* of life; NULL: none, or something was told since */
    uint64_t sign_index;
    uint32_t n_signs; /* so far */
    struct list clients;
    unsigned n_clients;
    struct list idle; /* those that have got all */
    struct list starts;
    unsigned making;  /* starts that are being made */
    struct list sign; /* all->signs */
    uint64_t told_ms; /* when it told something last */
    bool touched;
    bool behind; /* it was touched, and the looks since then have not reached the newest change */
};

/* A client of a channel. */

struct follower {
    struct list link;
    struct list all; /* channel->clients */
    struct exchange *x;
    struct api_channel *channel;
    struct acl_who *who;         /* NULL: ACLs were off when it came */
    struct channel_start *start; /* that it gets; NULL: it has it */
    struct answer *text;         /* that it is being sent, and will be to the end: part of a line is
                                    none; NULL: nothing */
    size_t offset, end;          /* of the rest, in its body */
    struct follower_insert *inserts; /* in that text; NULL: none */
    unsigned n_inserts, next_insert;
    size_t insert_sent;          /* bytes of the next one */
    uint64_t at;                 /* it knows all up to this mark when it has the text; it may be of
                                    another server, and yet to come here */
    uint64_t required;           /* a complete state must have the changes up to this index */
    uint32_t n_signs;            /* the last sign of life that it needs no more */
    struct demand_client client; /* for the lookup statistics */
    uint8_t count_in_s;          /* when it is counted as a reader again */
    uint8_t early_s;             /* for how long it has known more than this server */
    bool missed;                 /* it is to get a start with the changes after @at */
    bool anew;                   /* it is to get everything */
};

/* ---- the log ---- */

/* Take what was written into the log, at the time @now_ms. False: there was nothing. */
bool channel_cut(struct api_channel *c, uint64_t now_ms);
/* Drop the oldest text until the logs of @all take at most CHANNELS_LOG_BYTES. Channels that exceed
 * an equal share lose text first. */
void channels_trim(struct api_channels *all);
/* As channel_cut(), for a heartbeat. */
void channel_cut_sign(struct api_channel *c);
/* Forget all; from now on it has what comes behind the index @begin. */
void channel_reset(struct api_channel *c, uint64_t begin);
/* Let go what nobody will come for, of what is not behind the mark @known. */
void channel_tidy(struct api_channel *c, uint64_t known, uint64_t now_ms);
/* What is behind the mark @at? */
enum channel_place { CHANNEL_FOUND, CHANNEL_END /* nothing is yet */, CHANNEL_GONE };
enum channel_place channel_seek(struct api_channel *c, uint64_t at, struct channel_text *text);

/* A text that takes no more memory than it must. */
struct answer *channel_copy(struct slice text);
/* Where in a text with such marks a client goes on that knows all up to @at. */
size_t channel_marks_end(const struct channel_mark *marks, unsigned n, uint64_t at);

/* ---- all of a loop ---- */

/* Made if there are none. */
struct api_channels *channels_of(struct api_loop *a, const struct api_source *source);
/* The one of this name for all who may see what the caller of @r may; made if there is none. */
struct api_channel *channel_find(struct api_channels *all, struct request *r, struct slice name);
/* See what is new; @at_once: before its time. */
void channels_look(struct api_channels *all, bool at_once);

/* ---- its clients ---- */

/* Send @f, which is in no list, what it needs next. It may be gone afterwards. Returns how many
 * bytes that were. */
size_t follower_go_on(struct follower *f);
/* Starts that are as old as that at @now_ms serve nobody more. UINT64_MAX: nor does any other. */
void follow_retire_starts(struct api_channel *c, uint64_t now_ms);
/* Up to where @f needs nothing of the log. */
uint64_t follower_known(const struct follower *f);

/* What the client of @x was sent has left. */
void follower_sent(struct exchange *x);
/* The client of @x has gone. Harmless if it follows nothing. */
void follower_leave(struct exchange *x);

/* After each turn: look, and send. */
void channels_turn(struct api_loop *a);
/* Once a second: signs of life; clients whose rights have changed, and channels without any, go. */
void channels_tick(struct api_loop *a);
/* End the streams of those who may not do the same any more. */
void channels_recheck_rights(struct api_loop *a);
/* Is there something to be sent? */
bool channels_have_work(const struct api_loop *a);
/* When to look again; UINT64_MAX: when something changes. */
uint64_t channels_deadline(const struct api_loop *a);
void channels_free(struct api_channels *all); /* nobody follows any; NULL is fine */

#endif
