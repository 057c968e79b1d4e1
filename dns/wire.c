/* A message is read once from front to back: header, question, then the other records, of which
 * only OPT is looked into. The cursor `struct in` remembers a failure: after one it reads only
 * zeros, so one check at the end is enough. */
#include "dns/wire.h"

struct in {
    const uint8_t *p;
    size_t at;
    size_t len;
    bool failed;
};

static const uint8_t *in_raw(struct in *in, size_t n)
{
    if (in->failed || in->len - in->at < n) {
        in->failed = true;
        return NULL;
    }
    const uint8_t *p = in->p + in->at;
    in->at += n;
    return p;
}

static uint16_t in_u16(struct in *in)
{
    const uint8_t *p = in_raw(in, 2);
    return (uint16_t)(p == NULL ? 0 : p[0] << 8 | p[1]);
}

size_t dns_name_len(const uint8_t *p, size_t max)
{
    size_t at = 0;
    while (at < max && at < DNS_NAME_MAX) {
        uint8_t n = p[at++];
        if (n == 0) {
            return at;
        }
        if (n > DNS_LABEL_MAX) {
            return 0;
        }
        at += n;
    }
    return 0;
}

/* Skip a name, which may end in a compression pointer. */
static void in_skip_name(struct in *in)
{
    for (size_t n = 0; n <= DNS_LABELS_MAX && !in->failed; n++) {
        const uint8_t *p = in_raw(in, 1);
        if (p == NULL || *p == 0) {
            return;
        }
        if (*p >= 0xc0) {
            (void)in_raw(in, 1); /* the pointer's low byte; failure is sticky */
            return;
        }
        if (*p > DNS_LABEL_MAX) {
            break;
        }
        (void)in_raw(in, *p);
    }
    in->failed = true;
}

/* RFC 7871 6: family, source prefix, scope prefix, then as many address bytes as the prefix
 * needs. */
static bool ecs_parse(struct dns_query *query, const uint8_t *p, size_t n)
{
    if (n < 4 || n > DNS_ECS_MAX) {
        return false;
    }
    unsigned family = (unsigned)p[0] << 8 | p[1];
    unsigned bits_max = family == 1 ? 32 : family == 2 ? 128 : 0;
    /* Family 0 with no prefix is "no subnet, please"; dig sends it. */
    if (family > 2 || p[2] > bits_max || n != 4u + (p[2] + 7u) / 8u) {
        return false;
    }
    memcpy(query->ecs, p, n);
    query->ecs[3] = 0; /* the scope is ours to say: 0 unless the plan says otherwise */
    query->ecs_len = (uint8_t)n;
    return true;
}

/* Options that we do not know are ignored (RFC 6891 6.1.2). So are cookies (RFC 7873): a client
 * must cope with a server that does not answer them. */
static bool opt_parse(struct dns_query *query, const uint8_t *p, size_t n)
{
    struct in in = {p, 0, n, false};
    while (in.at < in.len && !in.failed) {
        uint16_t code = in_u16(&in);
        uint16_t len = in_u16(&in);
        const uint8_t *data = in_raw(&in, len);
        if (data == NULL) {
            return false;
        }
        if (code == DNS_OPTION_ECS && !ecs_parse(query, data, len)) {
            return false;
        }
        query->nsid = query->nsid || code == DNS_OPTION_NSID;
    }
    return !in.failed;
}

/* One record behind the question. An OPT record is good in the additional section, once and at the
 * root (RFC 6891 6.1.1). */
static bool record_parse(struct in *in, bool additional, struct dns_query *query)
{
    size_t owner_at = in->at;
    in_skip_name(in);
    bool at_root = in->at == owner_at + 1;
    uint16_t type = in_u16(in);
    uint16_t class = in_u16(in);
    uint8_t version = (uint8_t)in_u16(in); /* OPT has its version and flags in place of a TTL */
    uint16_t flags = in_u16(in);
    uint16_t len = in_u16(in);
    const uint8_t *data = in_raw(in, len);
    if (in->failed) {
        return false;
    }
    if (type != DNS_TYPE_OPT) {
        return true;
    }
    if (!additional || !at_root || query->edns) {
        return false;
    }
    query->edns = true;
    query->edns_size = class;
    query->dnssec = (flags & DNS_OPT_FLAG_DO) != 0;
    query->edns_version = version;
    return version != 0 || opt_parse(query, data, len);
}

static bool question_parse(struct in *in, struct dns_query *query)
{
    query->name = in->p + in->at;
    query->name_len = dns_name_len(query->name, in->len - in->at);
    if (query->name_len == 0) {
        return false;
    }
    (void)in_raw(in, query->name_len);
    query->type = in_u16(in);
    query->class = in_u16(in);
    return !in->failed && query->type != DNS_TYPE_OPT;
}

enum dns_verdict dns_query_parse(const uint8_t *p, size_t n, struct dns_query *query)
{
    *query = (struct dns_query){.id = 0};
    if (n < DNS_HEADER_SIZE) {
        return DNS_VERDICT_DROP;
    }
    struct in in = {p, 0, n, false};
    query->id = in_u16(&in);
    query->flags = in_u16(&in);
    unsigned n_questions = in_u16(&in);
    unsigned n_answers = in_u16(&in);
    unsigned n_authority = in_u16(&in);
    unsigned n_additional = in_u16(&in);
    if ((query->flags & DNS_FLAG_QR) != 0) {
        return DNS_VERDICT_DROP; /* answering answers makes two servers talk for ever */
    }
    if ((query->flags & DNS_FLAG_OPCODE) != 0) {
        return DNS_VERDICT_NOTIMP;
    }
    if (n_questions != 1 || n_answers > 1 || n_authority > 1 || n_additional > 2 ||
        !question_parse(&in, query)) {
        return DNS_VERDICT_FORMERR;
    }
    unsigned before = n_answers + n_authority;
    for (unsigned i = 0; i < before + n_additional; i++) {
        if (!record_parse(&in, i >= before, query)) {
            return DNS_VERDICT_FORMERR;
        }
    }
    query->len = in.at;
    return query->edns_version == 0 ? DNS_VERDICT_ANSWER : DNS_VERDICT_BADVERS;
}

/* ---- answers of other servers ---- */

bool dns_name_same(const uint8_t *a, size_t n_a, const uint8_t *b, size_t n_b)
{
    return slice_ieq(slice_of((const char *)a, n_a), slice_of((const char *)b, n_b));
}

size_t dns_name_ends(const uint8_t *name, size_t len, const uint8_t *labels, size_t n)
{
    size_t at = 0;
    while (at < len && len - at > n + 1) {
        at += 1u + name[at];
    }
    return len - at == n + 1 && dns_name_same(name + at, n, labels, n) ? at : len;
}

size_t dns_name_decode(const uint8_t *msg, size_t n, size_t *at, uint8_t out[DNS_NAME_MAX])
{
    size_t from = *at;
    size_t lowest = *at; /* where this piece of the name begins: a pointer must lead below it */
    size_t len = 0;
    bool jumped = false;
    while (from < n) {
        size_t label = msg[from];
        if (label >= 0xc0) {
            if (n - from < 2) {
                return 0;
            }
            size_t to = (label & 0x3f) << 8 | msg[from + 1];
            *at = jumped ? *at : from + 2;
            jumped = true;
            if (to >= lowest) {
                return 0;
            }
            from = lowest = to;
            continue;
        }
        if (label > DNS_LABEL_MAX || n - from < 1 + label || DNS_NAME_MAX - len < 1 + label) {
            return 0;
        }
        memcpy(out + len, msg + from, 1 + label);
        len += 1 + label;
        from += 1 + label;
        if (label == 0) {
            *at = jumped ? *at : from;
            return len;
        }
    }
    return 0;
}

enum dns_rcode dns_reply_rcode(const uint8_t *reply)
{
    return (enum dns_rcode)(reply[3] & 15);
}

unsigned dns_reply_extended_rcode(const uint8_t *reply, size_t n)
{
    struct dns_records it;
    struct dns_record record;
    if (dns_records_begin(&it, reply, n)) {
        struct in counts = {reply, 8, n, false};
        it.left += in_u16(&counts); /* the authority section */
        it.left += in_u16(&counts); /* the additional section */
        while (dns_records_next(&it, &record)) {
            if (record.type == DNS_TYPE_OPT) {
                return record.ttl >> 24 << 4 | dns_reply_rcode(reply);
            }
        }
    }
    return dns_reply_rcode(reply);
}

bool dns_reply_needs_tcp(const uint8_t *reply, size_t n, uint16_t type)
{
    struct dns_records it;
    struct dns_record record;
    bool needs_tcp = dns_records_begin(&it, reply, n) && (reply[2] & DNS_FLAG_TC >> 8) != 0;
    while (needs_tcp && dns_records_next(&it, &record)) {
        needs_tcp = record.type != type;
    }
    return needs_tcp;
}

bool dns_reply_matches(const uint8_t *query, size_t n_query, const uint8_t *reply, size_t n)
{
    if (n < DNS_HEADER_SIZE || n_query < DNS_HEADER_SIZE || memcmp(query, reply, 2) != 0 ||
        (reply[2] & (DNS_FLAG_QR | DNS_FLAG_OPCODE) >> 8) != DNS_FLAG_QR >> 8) {
        return false;
    }
    unsigned questions = (unsigned)reply[4] << 8 | reply[5];
    if (questions == 0) {
        return dns_reply_rcode(reply) != DNS_RCODE_NOERROR &&
               dns_reply_rcode(reply) != DNS_RCODE_NXDOMAIN;
    }
    const uint8_t *asked = query + DNS_HEADER_SIZE;
    const uint8_t *got = reply + DNS_HEADER_SIZE;
    size_t len = dns_name_len(asked, n_query - DNS_HEADER_SIZE);
    size_t got_len = dns_name_len(got, n - DNS_HEADER_SIZE);
    return questions == 1 && len != 0 && n_query - DNS_HEADER_SIZE >= len + 4 &&
           n - DNS_HEADER_SIZE >= got_len + 4 && dns_name_same(asked, len, got, got_len) &&
           memcmp(asked + len, got + len, 4) == 0;
}

bool dns_records_begin(struct dns_records *it, const uint8_t *msg, size_t n)
{
    struct in in = {msg, 4, n, n < DNS_HEADER_SIZE};
    unsigned questions = in_u16(&in);
    unsigned answers = in_u16(&in);
    in.at = DNS_HEADER_SIZE;
    if (in.failed || questions > 1) {
        return false;
    }
    if (questions == 1) {
        in_skip_name(&in);
        (void)in_raw(&in, 4); /* failure is sticky */
    }
    *it = (struct dns_records){.msg = msg, .n = n, .at = in.at, .left = answers};
    return !in.failed;
}

bool dns_records_next(struct dns_records *it, struct dns_record *out)
{
    if (it->left == 0) {
        return false;
    }
    it->left--;
    struct in in = {it->msg, it->at, it->n, false};
    out->owner_len = dns_name_decode(it->msg, it->n, &in.at, out->owner);
    out->type = in_u16(&in);
    out->class = in_u16(&in);
    out->ttl = (uint32_t)in_u16(&in) << 16;
    out->ttl |= in_u16(&in);
    out->data_len = in_u16(&in);
    out->data_at = in.at;
    (void)in_raw(&in, out->data_len); /* failure is sticky */
    it->at = in.at;
    it->left = in.failed || out->owner_len == 0 ? 0 : it->left;
    return !in.failed && out->owner_len != 0;
}
