/* Packets from anybody: the parser reads nothing outside of them; the whole path to the answer,
 * over a store with instances of many kinds, writes only sound messages within the asker's size.
 * The same bytes are then what a recursor answers: to that very question, and to the name that an
 * alias leads to. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dns/respond.h"
#include "registry/catalog/coord.h"
#include "registry/prepared/prepared.h"
#include "tests/support/dnsmsg.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct world {
    struct test_store store;
    struct dns_responder r;
    struct dns_responder relaying; /* the same with recursors */
    uint8_t out[DNS_MESSAGE_MAX];
};

static void world_close(void);

static struct world *world_open(void)
{
    static struct world w;
    static bool opened = false;
    static const char *const addresses[] = {"",
                                            "10.1.1.1",
                                            "2001:db8::1",
                                            "web.service.consul",
                                            "www.example.test",
                                            "n1.node.consul",
                                            "a..b"};
    if (opened) {
        return &w;
    }
    opened = true;
    test_store_open(&w.store);
    for (int i = 0; i < 28; i++) {
        char node[16];
        char address[32];
        (void)snprintf(node, sizeof(node), "n%d", i);
        (void)snprintf(address, sizeof(address), i % 7 == 6 ? "h%d.example.test" : "10.0.0.%d", i);
        (void)test_node(&w.store, node, address); /* the test is of dns/ */
        (void)test_service(&w.store, node, "w", i % 2 == 0 ? "web" : "consul", addresses[i % 7], i,
                           "v1", i % 9 == 8 ? "critical" : "passing");
    }
    struct buf cmd = BUF_INIT;
    struct reg_prepared_op near = {.verb = REG_PREPARED_CREATE,
                                   .q = {.id = SLICE_LIT("q"),
                                         .name = SLICE_LIT("q"),
                                         .service = SLICE_LIT("web"),
                                         .near = SLICE_LIT("_ip")}};
    reg_command_prepared(&cmd, &near);
    (void)test_store_apply(&w.store, &cmd, 0); /* the test is of dns/ */
    for (int i = 0; i < 3; i++) {
        char node[16];
        (void)snprintf(node, sizeof(node), "n%d", i);
        struct reg_coord at = {.node = slice_str(node), .vec = {i}};
        reg_command_coord(&cmd, &at);
        (void)test_store_apply(&w.store, &cmd, 0);
    }
    buf_fini(&cmd);
    static const char *recursors[] = {"10.0.0.53"};
    struct dns_options o = {.alt_domain = "alt",
                            .settings.udp_answer_limit = 3,
                            .settings.node_meta_txt = true,
                            .node = "node1"};
    struct errmsg e;
    if (dns_responder_init(&w.r, w.store.rd, &o, 1, &e) != 0) {
        abort();
    }
    o.settings.recursors.items = recursors;
    o.settings.recursors.n = 1;
    if (dns_responder_init(&w.relaying, w.store.rd, &o, 1, &e) != 0) {
        abort();
    }
    (void)atexit(world_close); /* else a directory stays in /tmp */
    return &w;
}

static void world_close(void)
{
    struct world *w = world_open();
    dns_responder_fini(&w->r);
    dns_responder_fini(&w->relaying);
    test_store_close(&w->store);
}

/* What the asker accepts, as an answer must not exceed it. */
static size_t size_max(const uint8_t *data, size_t size, enum dns_transport transport)
{
    struct dns_query q;
    if (transport == DNS_TCP) {
        return DNS_MESSAGE_MAX;
    }
    bool large = dns_query_parse(data, size, &q) == DNS_VERDICT_ANSWER && q.edns_size > 512;
    return large ? q.edns_size : 512;
}

/* Ask, with @data for the query, and let @reply be what recursors say, if they are asked. */
static void answer_check(struct world *w,
                         struct dns_responder *r,
                         const uint8_t *data,
                         size_t size,
                         enum dns_transport transport,
                         const uint8_t *reply,
                         size_t n_reply)
{
    static uint32_t now = 1;
    static struct dns_caller_settings settings;
    size_t n = 0;
    (void)dns_caller_settings_decode(&settings, &r->zone, slice_of((const char *)data, size));
    const struct dns_request request = {
        .msg = data, .n = size, .transport = transport, .now = ++now};
    enum dns_outcome outcome = dns_respond(r, &request, w->out, &n);
    if (outcome == DNS_RELAYED) {
        struct dns_upstream up = r->upstream;
        uint8_t msg[4096];
        assert(dns_respond_upstream(r, &request, msg, sizeof(msg)) != 0 || size > sizeof(msg));
        if (!up.host) {
            n = dns_respond_relayed(r, &request, reply, n_reply, w->out);
            assert(n <= size_max(data, size, transport));
            if (n_reply >= DNS_HEADER_SIZE) { /* the reply may also come from a server */
                (void)dns_respond_from_server(r, &request, slice_of((const char *)reply, n_reply),
                                              w->out, &n);
                assert(n <= size_max(data, size, transport));
            }
            return; /* a recursor's answer goes through as it is */
        }
        dns_respond_heard(r, &up, reply, n_reply, now);
        outcome = dns_respond_again(r, &request, false, w->out, &n);
    }
    assert(outcome == DNS_ANSWERED || n == 0);
    assert(n <= size_max(data, size, transport));
    assert(n == 0 || dnsmsg_show(w->out, n, NULL, NULL));
}

/* What lies behind the question of an alias is read from @data. */
static void alias_check(struct world *w, const uint8_t *data, size_t size)
{
    static const uint8_t query[] = "\0\1\1\0\0\1\0\0\0\0\0\0\2h6\4node\6consul\0\0\1\0\1";
    uint8_t reply[1024];
    /* A sound beginning, or nothing would ever get further: h6.example.test, as registered. */
    static const uint8_t head[] = "\0\1\x81\x80\0\1\0\7\0\0\0\0\2h6\7example\4test\0\0\1\0\1";
    size_t n_head = sizeof(head) - 1;
    size_t n = size < sizeof(reply) - n_head ? size : sizeof(reply) - n_head;
    memcpy(reply, head, n_head);
    memcpy(reply + n_head, data, n);
    static const uint8_t asked[] = "\2n6\4node\6consul";
    uint8_t q[sizeof(query)];
    memcpy(q, query, sizeof(query));
    memcpy(q + DNS_HEADER_SIZE, asked, sizeof(asked) - 1);
    answer_check(w, &w->relaying, q, sizeof(query) - 1, DNS_TCP, reply, n_head + n);
    (void)dns_reply_matches(q, sizeof(query) - 1, data, size); /* reads nothing outside */
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world *w = world_open();
    const enum dns_transport transports[] = {DNS_UDP, DNS_TCP};
    for (int i = 0; i < 2; i++) {
        answer_check(w, &w->r, data, size, transports[i], NULL, 0);
        answer_check(w, &w->relaying, data, size, transports[i], data, size);
    }
    alias_check(w, data, size);
    return 0;
}
