/* The wire format of DNS messages (RFC 1035, 5001, 6891, 7871): parses queries, reads the answers
 * of other servers, and writes bytes.
 *
 * Owns nothing. dns_query_parse() reads untrusted bytes: every length is checked, the question's
 * name holds no compression pointer, and the results point into the message. `struct dns_out`
 * writes into the caller's memory. When something does not fit, it writes nothing more and sets
 * `full`, so one check at the end is enough. Knows no zone and no registry. Pure. */
#ifndef DNS_WIRE_H_
#define DNS_WIRE_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/slice.h"
#include "base/text/labels.h"

enum {
    DNS_HEADER_SIZE = 12,
    DNS_NAME_MAX = 255, /* wire form, the root's zero included */
    DNS_LABEL_MAX = 63,
    DNS_LABELS_MAX = 127,
    DNS_MESSAGE_MAX = 65535,
    DNS_OPT_SIZE = 11,       /* an OPT record without options */
    DNS_ECS_MAX = 4 + 16,    /* family, prefixes, address */
    DNS_POINTER_MAX = 0x4000 /* compression pointers reach offsets below this */
};

enum dns_type {
    DNS_TYPE_A = 1,
    DNS_TYPE_NS = 2,
    DNS_TYPE_CNAME = 5,
    DNS_TYPE_SOA = 6,
    DNS_TYPE_PTR = 12,
    DNS_TYPE_TXT = 16,
    DNS_TYPE_AAAA = 28,
    DNS_TYPE_SRV = 33,
    DNS_TYPE_OPT = 41,
    DNS_TYPE_IXFR = 251,
    DNS_TYPE_AXFR = 252,
    DNS_TYPE_ANY = 255
};

enum { DNS_CLASS_IN = 1, DNS_OPTION_NSID = 3, DNS_OPTION_ECS = 8, DNS_OPTION_EDE = 15 };

enum dns_rcode {
    DNS_RCODE_NOERROR = 0,
    DNS_RCODE_FORMERR = 1,
    DNS_RCODE_SERVFAIL = 2,
    DNS_RCODE_NXDOMAIN = 3,
    DNS_RCODE_NOTIMP = 4,
    DNS_RCODE_REFUSED = 5
};

/* Extended response codes. The OPT record has their upper eight bits (RFC 6891 6.1.3). */
enum { DNS_RCODE_BADVERS = 16, DNS_RCODE_BADCOOKIE = 23 };

/* Header flags, as bits of its second 16-bit word. */
enum {
    DNS_FLAG_QR = 0x8000,
    DNS_FLAG_OPCODE = 0x7800,
    DNS_FLAG_AA = 0x0400,
    DNS_FLAG_TC = 0x0200,
    DNS_FLAG_RD = 0x0100,
    DNS_FLAG_RA = 0x0080,
    DNS_FLAG_CD = 0x0010,
    DNS_OPT_FLAG_DO = 0x8000 /* in the TTL of OPT */
};

struct dns_query {
    uint16_t id;
    uint16_t flags;      /* as received */
    const uint8_t *name; /* in the message, as spelled; ends with the root's zero */
    size_t name_len;
    uint16_t type;
    uint16_t class;
    bool edns;
    uint8_t edns_version;
    uint16_t edns_size;
    bool dnssec;     /* asks for signatures (DO, RFC 3225), as resolvers do that judge answers */
    bool nsid;       /* asks which server this is (RFC 5001) */
    uint8_t ecs_len; /* 0: no client subnet option */
    uint8_t ecs[DNS_ECS_MAX];
    size_t len; /* of the message up to the end of its last record */
};

/* What to do with a message. */
enum dns_verdict {
    DNS_VERDICT_ANSWER,  /* a question to answer */
    DNS_VERDICT_DROP,    /* no header, or itself an answer: stay silent */
    DNS_VERDICT_BADVERS, /* an EDNS version other than 0; its options are not parsed */
    DNS_VERDICT_FORMERR, /* only id and flags of @q are set */
    DNS_VERDICT_NOTIMP   /* opcode other than QUERY; only id and flags are set */
};

/* Parse @n bytes at @p. Exactly one question; like Consul's library, at most one answer, one
 * authority and two additional records, which are skipped but for OPT. Bytes behind the last record
 * are ignored. */
enum dns_verdict dns_query_parse(const uint8_t *p, size_t n, struct dns_query *query);

/* Length of the wire name at @p, root included, within @max bytes; 0 when it is longer, cut, above
 * DNS_NAME_MAX or holds a pointer. */
size_t dns_name_len(const uint8_t *p, size_t max);

/* ---- answers of other servers ---- */

/* Is @reply of @n bytes the answer to the well-formed query at @query? The id must be the same, and
 * the question, in any case. An answer without a question counts if it reports an error. */
bool dns_reply_matches(const uint8_t *query, size_t n_query, const uint8_t *reply, size_t n);
/* Its response code; @n is at least DNS_HEADER_SIZE. */
enum dns_rcode dns_reply_rcode(const uint8_t *reply);
/* Returns the response code including the bits in the OPT record. @n is at least DNS_HEADER_SIZE. */
unsigned dns_reply_extended_rcode(const uint8_t *reply, size_t n);
/* Returns true if @reply has the TC bit and no answer record of @type. */
bool dns_reply_needs_tcp(const uint8_t *reply, size_t n, uint16_t type);

/* Read the name at *@at of the message of @n bytes at @msg, following compression pointers, into
 * @out, and move *@at behind it. A pointer must lead to an earlier place, so this ends. Returns the
 * length, root included; 0: the name is cut off, too long or malformed. */
size_t dns_name_decode(const uint8_t *msg, size_t n, size_t *at, uint8_t out[DNS_NAME_MAX]);
/* Are two names in wire form equal, in any case? */
bool dns_name_same(const uint8_t *a, size_t n_a, const uint8_t *b, size_t n_b);
/* Does the wire name @name of @len bytes end in @labels (@n bytes, without the root's zero), in any
 * case? Returns where they begin in it; @len: it does not. */
size_t dns_name_ends(const uint8_t *name, size_t len, const uint8_t *labels, size_t n);

/* One record of another server's answer. */
struct dns_record {
    uint8_t owner[DNS_NAME_MAX];
    size_t owner_len;
    uint16_t type;
    uint16_t class;
    uint32_t ttl;
    size_t data_at; /* in the message; names in it may hold pointers */
    size_t data_len;
};
/* Walks the answer section. */
struct dns_records {
    const uint8_t *msg;
    size_t n;
    size_t at;
    unsigned left;
};
/* Go to the answer section. False: what stands before it is malformed. */
bool dns_records_begin(struct dns_records *it, const uint8_t *msg, size_t n);
/* False at the end, and at a malformed record. */
bool dns_records_next(struct dns_records *it, struct dns_record *out);

/* ---- writing ---- */

struct dns_out {
    uint8_t *p;
    size_t len;
    size_t max;
    bool full; /* something did not fit: all later writes are ignored */
};

static inline uint8_t *dns_out_room(struct dns_out *o, size_t n)
{
    if (o->full || o->max - o->len < n) {
        o->full = true;
        return NULL;
    }
    uint8_t *at = o->p + o->len;
    o->len += n;
    return at;
}

static inline void dns_poke_u16(uint8_t *at, uint16_t v)
{
    at[0] = (uint8_t)(v >> 8);
    at[1] = (uint8_t)v;
}

static inline void dns_out_u16(struct dns_out *o, uint16_t v)
{
    uint8_t *at = dns_out_room(o, 2);
    if (at != NULL) {
        dns_poke_u16(at, v);
    }
}

static inline void dns_out_u32(struct dns_out *o, uint32_t v)
{
    uint8_t *at = dns_out_room(o, 4);
    if (at != NULL) {
        dns_poke_u16(at, (uint16_t)(v >> 16));
        dns_poke_u16(at + 2, (uint16_t)v);
    }
}

static inline void dns_out_bytes(struct dns_out *o, const void *p, size_t n)
{
    uint8_t *at = dns_out_room(o, n);
    if (at != NULL && n != 0) {
        memcpy(at, p, n);
    }
}

/* Undo all that was written since @o had @len bytes. */
static inline void dns_out_rewind(struct dns_out *o, size_t len)
{
    o->len = len;
    o->full = false;
}

#endif
