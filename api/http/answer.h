/* Answers: what goes out for a request, rendered once and shared by whoever gets the same.
 *
 * An answer holds its header lines (but for those that depend on the moment or on the connection)
 * and its body, plain and, once somebody asked, compressed. Reference counted; immutable but for
 * the compressed form, which is made at most once. One loop only. */
#ifndef API_HTTP_ANSWER_H_
#define API_HTTP_ANSWER_H_

#include "base/buf.h"

enum {
    ANSWER_GZIP_MIN = 1400, /* shorter bodies go plain, as Consul does */
    /* Longer ones are rendered and packed on a thread (api/http/read/long_read.h). */
    ANSWER_LOOP_MAX = 1024 * 1024
};

struct answer {
    unsigned refs;
    int status;
    bool meta;            /* X-Consul-Knownleader and -Lastcontact belong to it */
    bool stale;           /* good even without a leader, for max_stale_ns after it was heard */
    bool consistent;      /* asked for with ?consistent */
    bool tells_cache;     /* X-Cache and Age: ?cached on an endpoint where Consul says so */
    bool routed;          /* an endpoint's, not net/http's own */
    bool bare;            /* without http_config.response_headers */
    bool sent;            /* at least once: the next time is a hit */
    int64_t max_stale_ns; /* 0: however long */
    uint64_t index;
    uint64_t own;       /* index of the last change that was no mere signal (struct api_resource) */
    uint64_t etag;      /* 0: none */
    unsigned metric;    /* a kept answer: the series that requests for it count in */
    uint64_t subject;   /* likewise: what it is about (registry/lookups/demand.h); 0: it is not counted */
    bool is_of_gateway; /* ... and gateways ask for it */
    struct buf head;
    struct buf body;
    struct buf gzip;
    bool gzip_tried;
    unsigned n_senders; /* connections that have not taken it yet */
    size_t held;        /* ... and what it costs meanwhile */
    uint64_t *held_total;   /* that counts @held */
    uint64_t *cached_total; /* of the cache that has it; NULL: none has */
};

/* Empty, one reference, status 200; NULL without memory. */
struct answer *answer_new(void);
static inline struct answer *answer_ref(struct answer *a)
{
    a->refs++;
    return a;
}
void answer_unref(struct answer *a); /* NULL is fine */
/* For somebody who takes it later: it counts in *@held as long as one of them has it, and is theirs
 * until answer_release(). */
struct answer *answer_hold(struct answer *a, uint64_t *held);
void answer_release(struct answer *a, uint64_t *held);
/* What it costs to keep, in bytes of memory: those of a file count a sixteenth. */
size_t answer_size(const struct answer *a);

/* A compressor, made on first use and kept: a deflate state is some 260 KiB. One loop only. */
struct gzipper;
/* NULL without memory. */
struct gzipper *gzipper_new(void);
void gzipper_free(struct gzipper *z);

/* Make the compressed form, unless it would not be shorter or there is no room for it. Its size is
 * added to the totals that count @a. */
void answer_pack(struct answer *a, struct gzipper *z);
/* The body to send to a client that accepts gzip or not; *@packed says which it is. Packs what is
 * not too long for a serving loop; falls back to the plain body. */
struct slice answer_body(struct answer *a, struct gzipper *z, bool accepts_gzip, bool *packed);

/* The reason phrase of @status, as Go's net/http has it. */
const char *http_reason(int status);
/* "HTTP/1.1 200 OK\r\n" */
void answer_status_line(struct buf *out, unsigned minor, int status);
void answer_header(struct buf *out, const char *name, struct slice value);

#endif
