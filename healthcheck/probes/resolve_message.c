/* Names are converted and decompressed by dn_comp() and dn_expand() of the C library. */
#include "healthcheck/probes/resolve_message.h"

#include <resolv.h>
#include <string.h>
#include <strings.h>

enum {
    FLAG_RESPONSE = 0x8000,
    FLAG_AUTHORITATIVE = 0x0400,
    FLAG_TRUNCATED = 0x0200,
    FLAG_RECURSION_DESIRED = 0x0100,
    FLAG_RECURSION_AVAILABLE = 0x0080,
    RCODE_MASK = 0x000f,
    EDNS_PAYLOAD_SIZE = 1200, /* as in glibc */
};

static uint8_t *query_put_u16(uint8_t *at, unsigned value)
{
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
    return at + 2;
}

bool hc_dns_query_encode(struct hc_dns_query *query,
                         const char *name,
                         uint16_t type,
                         uint16_t id,
                         bool edns0)
{
    *query = (struct hc_dns_query){.id = id, .type = type};
    uint8_t *at = query_put_u16(query->wire, id);
    at = query_put_u16(at, FLAG_RECURSION_DESIRED);
    at = query_put_u16(at, 1); /* questions */
    at = query_put_u16(at, 0); /* answers */
    at = query_put_u16(at, 0); /* authority records */
    at = query_put_u16(at, edns0 ? 1 : 0);
    const int name_size = dn_comp(name, at, NS_MAXCDNAME, NULL, NULL);
    if (name_size < 0) {
        return false;
    }
    at = query_put_u16(at + name_size, type);
    at = query_put_u16(at, ns_c_in);
    if (edns0) {
        at = query_put_u16(at + 1, ns_t_opt); /* the owner is the root */
        at = query_put_u16(at, EDNS_PAYLOAD_SIZE);
        at += NS_INT32SZ + NS_INT16SZ; /* no flags and no options */
    }
    query->size = (size_t)(at - query->wire);
    return true;
}

/* A cursor in a message. After a read fails, `ok` stays false. */
struct reader {
    const uint8_t *start;
    const uint8_t *at;
    const uint8_t *end;
    bool ok;
};

static void reader_skip(struct reader *reader, size_t size)
{
    reader->ok = reader->ok && size <= (size_t)(reader->end - reader->at);
    if (reader->ok) {
        reader->at += size;
    }
}

static unsigned reader_u16(struct reader *reader)
{
    const uint8_t *at = reader->at;
    reader_skip(reader, NS_INT16SZ);
    return reader->ok ? ((unsigned)at[0] << 8) | at[1] : 0;
}

static void reader_name(struct reader *reader, char name[NS_MAXDNAME])
{
    const int size =
        reader->ok ? dn_expand(reader->start, reader->end, reader->at, name, NS_MAXDNAME) : -1;
    if (size < 0) {
        reader->ok = false;
        name[0] = '\0';
    } else {
        reader_skip(reader, (size_t)size);
    }
}

/* Reads the question into @name, and returns whether it is that of @query. */
static bool read_question(struct reader *reader,
                          const struct hc_dns_query *query,
                          char name[NS_MAXDNAME])
{
    struct reader sent = {query->wire, query->wire + NS_HFIXEDSZ, query->wire + query->size, true};
    char sent_name[NS_MAXDNAME];
    reader_name(&sent, sent_name);
    reader_name(reader, name);
    const unsigned type = reader_u16(reader);
    const unsigned class = reader_u16(reader);
    return reader->ok && type == query->type && class == ns_c_in &&
           strcasecmp(name, sent_name) == 0;
}

static void response_add_address(struct hc_addrs *addrs,
                                 unsigned type,
                                 const uint8_t *data,
                                 size_t size)
{
    if ((type == ns_t_a && size == IPV4_LEN) || (type == ns_t_aaaa && size == IPV6_LEN)) {
        addrs->a[addrs->n] = (union hc_addr){.v6 = {0}};
        sockaddr_set(&addrs->a[addrs->n++], ip_from_bytes(data, size), 0);
    }
}

/* Reads @count records. Collects the addresses of @name, which each CNAME record replaces. */
static void read_answers(struct reader *reader,
                         unsigned count,
                         char name[NS_MAXDNAME],
                         struct hc_addrs *addrs)
{
    for (unsigned i = 0; i < count && reader->ok && addrs->n < HC_ADDRS_MAX; i++) {
        char owner[NS_MAXDNAME];
        reader_name(reader, owner);
        const unsigned type = reader_u16(reader);
        const unsigned class = reader_u16(reader);
        reader_skip(reader, NS_INT32SZ); /* TTL */
        const size_t size = reader_u16(reader);
        struct reader data = *reader;
        reader_skip(reader, size);
        if (!reader->ok || class != ns_c_in) {
            continue;
        }
        if (type == ns_t_cname) {
            reader_name(&data, name);
            reader->ok = data.ok;
        } else if (strcasecmp(owner, name) == 0) {
            response_add_address(addrs, type, data.at, size);
        }
    }
}

bool hc_dns_response_decode(struct hc_dns_response *response,
                            const struct hc_dns_query *query,
                            struct slice message)
{
    if (message.len < NS_HFIXEDSZ) {
        return false;
    }
    const uint8_t *start = (const uint8_t *)message.p;
    struct reader reader = {start, start, start + message.len, true};
    const unsigned id = reader_u16(&reader);
    const unsigned flags = reader_u16(&reader);
    const unsigned n_questions = reader_u16(&reader);
    const unsigned n_answers = reader_u16(&reader);
    reader_skip(&reader, NS_INT16SZ); /* the number of authority records */
    const unsigned n_additional = reader_u16(&reader);
    const unsigned rcode = flags & RCODE_MASK;
    if (id != query->id || (flags & FLAG_RESPONSE) == 0) {
        return false;
    }
    /* Some servers omit the question from an error response. */
    const bool bare_error =
        message.len == NS_HFIXEDSZ && n_questions == 0 &&
        (rcode == ns_r_servfail || rcode == ns_r_notimpl || rcode == ns_r_refused);
    char name[NS_MAXDNAME] = "";
    if (!bare_error && (n_questions != 1 || !read_question(&reader, query, name))) {
        return false;
    }
    *response = (struct hc_dns_response){
        .rcode = rcode,
        .truncated = (flags & FLAG_TRUNCATED) != 0,
        .has_answers = rcode == ns_r_noerror && n_answers > 0,
        .lame = rcode == ns_r_noerror && n_answers == 0 && n_additional == 0 &&
                (flags & (FLAG_AUTHORITATIVE | FLAG_RECURSION_AVAILABLE)) == 0,
    };
    if (response->has_answers) {
        read_answers(&reader, n_answers, name, &response->addrs);
    }
    return true;
}
