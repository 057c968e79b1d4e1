#include "dns/once.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/net/ip.h"
#include "dns/preview.h"
#include "dns/respond.h"
#include "dns/text.h"
#include "registry/history/history.h"

enum { QUERY_MAX = DNS_HEADER_SIZE + DNS_NAME_MAX + 4, DATA_TEXT = 4 * DNS_MESSAGE_MAX };

/* ---- the question ---- */

static int once_query(const struct dns_once *q, struct dns_out *out, struct errmsg *e)
{
    const uint16_t type = q->type.len == 0 ? DNS_TYPE_A : dns_text_type_of(q->type);
    if (type == 0) {
        return err_set(e, E_INVAL,
                       "unknown type: must be A, AAAA, SRV, TXT, PTR, NS, SOA, CNAME or ANY");
    }
    dns_out_u16(out, 0);
    dns_out_u16(out, 0);
    dns_out_u16(out, 1);
    dns_out_u16(out, 0);
    dns_out_u32(out, 0);
    uint8_t name[DNS_NAME_MAX];
    const size_t len = labels_encode(q->name, name, sizeof name - 1);
    if (len == 0) {
        return err_set(e, E_INVAL,
                       "invalid DNS name: a label must have 1 to 63 bytes, and a name at most 253");
    }
    dns_out_bytes(out, name, len);
    dns_out_bytes(out, "", 1);
    dns_out_u16(out, type);
    dns_out_u16(out, DNS_CLASS_IN);
    return 0;
}

/* ---- the answer as text ---- */

struct once_text {
    const uint8_t *msg;
    size_t n;
    char *out; /* of DATA_TEXT bytes */
    size_t len;
};

static void once_add(struct once_text *t, const char *s)
{
    t->len += (size_t)snprintf(t->out + t->len, DATA_TEXT - t->len, "%s", s);
}

static void once_add_name(struct once_text *t, size_t *at)
{
    uint8_t name[DNS_NAME_MAX];
    const size_t len = dns_name_decode(t->msg, t->n, at, name);
    once_add(t, dns_text_question(name, len, 0).name);
}

static void once_add_number(struct once_text *t, size_t at, size_t bytes)
{
    char text[24];
    uint32_t v = 0;
    for (size_t i = 0; i < bytes; i++) {
        v = v << 8 | t->msg[at + i];
    }
    (void)snprintf(text, sizeof text, "%lu ", (unsigned long)v);
    once_add(t, text);
}

static void once_add_strings(struct once_text *t, size_t at, size_t end)
{
    for (; at < end; at += 1u + t->msg[at]) {
        const struct slice s = slice_of((const char *)t->msg + at + 1, t->msg[at]);
        once_add(t, t->len > 0 ? " \"" : "\"");
        for (size_t i = 0; i < s.len; i++) {
            char c[8];
            const bool plain = (unsigned char)s.p[i] >= ' ' && (unsigned char)s.p[i] < 0x7f &&
                               s.p[i] != '"' && s.p[i] != '\\';
            (void)snprintf(c, sizeof c, plain ? "%c" : "\\%03u", (unsigned char)s.p[i]);
            once_add(t, c);
        }
        once_add(t, "\"");
    }
}

static void once_add_data(struct once_text *t, const struct dns_record *r)
{
    char ip[INET6_ADDRSTRLEN];
    size_t at = r->data_at;
    switch (r->type) {
        case DNS_TYPE_A:
        case DNS_TYPE_AAAA:
            once_add(t, ip_format(ip_from_bytes(t->msg + at, r->type == DNS_TYPE_A ? 4 : 16), ip));
            break;
        case DNS_TYPE_SRV:
            for (size_t i = 0; i < 3; i++, at += 2) {
                once_add_number(t, at, 2);
            }
            once_add_name(t, &at);
            break;
        case DNS_TYPE_SOA:
            once_add_name(t, &at);
            once_add(t, " ");
            once_add_name(t, &at);
            once_add(t, " ");
            for (size_t i = 0; i < 5; i++, at += 4) {
                once_add_number(t, at, 4);
            }
            break;
        case DNS_TYPE_TXT:
            once_add_strings(t, at, at + r->data_len);
            break;
        default: /* we answer with no others */
            once_add_name(t, &at);
    }
}

static void once_tell(const uint8_t *msg,
                      size_t n,
                      char room[DATA_TEXT],
                      void (*each)(void *arg, const struct dns_once_record *record),
                      void *arg)
{
    struct dns_records it;
    struct dns_record r;
    if (!dns_records_begin(&it, msg, n)) {
        return;
    }
    for (enum dns_section section = DNS_SECTION_ANSWER; section <= DNS_SECTION_OTHER; section++) {
        while (dns_records_next(&it, &r)) {
            const struct dns_text_question text = dns_text_question(r.owner, r.owner_len, r.type);
            struct once_text t = {.msg = msg, .n = n, .out = room};
            room[0] = '\0';
            once_add_data(&t, &r);
            each(arg, &(struct dns_once_record){section, text.name, text.type, room, r.ttl});
        }
        it.left = (unsigned)(msg[8] << 8 | msg[9]) + (unsigned)(msg[10] << 8 | msg[11]);
    }
}

/* ---- asking ---- */

/* What a responder takes: its cache alone is larger than a stack. */
struct once_room {
    struct dns_responder responder;
    uint8_t answer[DNS_MESSAGE_MAX];
    size_t answer_len;
    char text[DATA_TEXT];
};

/* Reports the split of the plan that @responder has rendered. */
static void once_describe_split(const struct dns_responder *responder,
                                struct dns_once_result *result)
{
    const struct dns_groups *groups = &responder->preview->groups;
    unsigned n_groups = 0;
    for (unsigned i = 0; groups->is_split && i < SELECTION_GROUPS; i++) {
        n_groups += groups->share[i] > 0;
    }
    result->split_group = n_groups > 0 ? responder->renderer.split_group : 0;
    result->has_other_groups = n_groups > 1;
    result->offers_all_groups = groups->offers_all;
}

static int once_respond(struct reg_reader *rd,
                        const struct dns_options *options,
                        const struct dns_once *question,
                        const struct dns_out *query,
                        struct once_room *room,
                        struct dns_once_result *result,
                        struct errmsg *e)
{
    struct dns_options own = *options;
    own.acl = NULL;
    own.settings.recursors.n = 0;
    own.rates = NULL;
    own.caller_zones = (struct zone_map){.agent_zone = question->zone};
    struct dns_responder *responder = &room->responder;
    int rc = dns_responder_init(responder, rd, &own, question->seed, e);
    if (rc != 0) {
        return rc;
    }
    dns_responder_sync(responder);
    struct dns_preview preview = {.caller = question->is_dns_token ? NULL : question->as,
                                  .now_ns = question->time_ns};
    responder->preview = &preview;
    responder->rights.as = question->as;
    responder->zone.options.acl = options->acl; /* only for the tokens of prepared queries */
    reg_reader_stay(rd, question->index);
    const struct dns_request request = {.msg = query->p,
                                        .n = query->len,
                                        .transport = DNS_TCP,
                                        .now = (uint32_t)(clock_wall_ns() / 1000000000),
                                        .split_group = (uint8_t)question->split_group};
    enum dns_outcome outcome = dns_respond(responder, &request, room->answer, &room->answer_len);
    result->fails_over = outcome == DNS_RELAYED && responder->upstream.remote == DNS_REMOTE_FAILOVER;
    if (result->fails_over) {
        outcome = dns_respond_again(responder, &request, false, room->answer, &room->answer_len);
    }
    result->by_zone = responder->deps.by_zone;
    result->uses_query_token = preview.uses_query_token;
    result->refusal = preview.refusal;
    once_describe_split(responder, result);
    dns_responder_fini(responder);
    return outcome == DNS_ANSWERED
               ? 0
               : err_set(e, E_INVAL, "the name is outside the DNS domain of this cluster");
}

int dns_answer_once(struct reg *store,
                    const struct dns_options *options,
                    const struct dns_once *question,
                    struct dns_once_result *result,
                    void (*each)(void *arg, const struct dns_once_record *record),
                    void *arg,
                    struct errmsg *e)
{
    uint8_t bytes[QUERY_MAX];
    struct dns_out query = {.p = bytes, .max = sizeof bytes};
    struct reg_reader *rd;
    *result = (struct dns_once_result){.rcode = ""};
    int rc = once_query(question, &query, e);
    if (rc != 0) {
        return rc;
    }
    if ((rc = reg_reader_open(store, NULL, NULL, &rd)) != 0) {
        return err_set(e, rc, "too many concurrent reads");
    }
    struct once_room *room = calloc(1, sizeof *room);
    rc = room == NULL ? err_set(e, E_NOMEM, "out of memory")
                      : once_respond(rd, options, question, &query, room, result, e);
    if (rc == 0) {
        result->rcode = dns_text_rcode(dns_reply_rcode(room->answer));
        once_tell(room->answer, room->answer_len, room->text, each, arg);
    }
    reg_reader_close(rd);
    free(room);
    return rc;
}
