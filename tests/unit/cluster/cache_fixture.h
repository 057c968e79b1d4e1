/* A server's store with a publisher, and an agent's cache with its subscriptions. The test decides
 * when the frames between them are delivered. */
#ifndef TESTS_UNIT_CLUSTER_CACHE_FIXTURE_H_
#define TESTS_UNIT_CLUSTER_CACHE_FIXTURE_H_

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "cluster/client/subscriptions.h"
#include "cluster/server/publisher.h"
#include "registry/cache/cache.h"
#include "tests/support/store.h"

#define LOCAL_NODE "me"

/* Frames in one direction: u8 type and the payload of each. */
struct wire {
    struct buf frames;
    size_t delivered;
};

static struct fixture {
    uv_loop_t loop;
    struct test_store server;
    struct test_store agent;
    struct acl_config acl;
    struct acl_book *book;
    struct publisher *publisher;
    struct subscriber *subscriber; /* NULL while disconnected */
    struct subscriptions *subscriptions;
    struct server_link link;
    struct queue replies;
    struct wire to_server;
    struct wire to_agent;
    struct agent_hello hello;
    struct agent_welcome welcome;
    size_t backlog;       /* that the connection reports */
    size_t update_bytes;  /* the sum of all updates */
    uint64_t store_index; /* of the last update */
} F;

static inline void wire_push(struct wire *wire, uint8_t type, struct slice payload)
{
    buf_put_u8(&wire->frames, type);
    buf_put_bytes(&wire->frames, payload);
}

/* Copies the next frame, because its handler may append to @wire. */
static inline bool wire_pop(struct wire *wire, uint8_t *type, struct buf *payload)
{
    struct rd in = rd_of(slice_from(buf_slice(&wire->frames), wire->delivered));
    if (rd_left(&in) == 0) {
        return false;
    }
    *type = rd_u8(&in);
    buf_add_slice(payload, rd_bytes(&in));
    wire->delivered = wire->frames.len - rd_left(&in);
    return true;
}

static inline void wire_clear(struct wire *wire)
{
    buf_fini(&wire->frames);
    wire->delivered = 0;
}

static inline int on_agent_frame(struct server_link *link, enum agent_frame type, struct slice data)
{
    (void)link;
    wire_push(&F.to_server, (uint8_t)type, data);
    return 0;
}

static inline void on_server_update(void *owner, struct slice payload)
{
    struct reg_update update;
    (void)owner;
    assert_int_equal(reg_update_decode(payload, &update), 0);
    F.store_index = update.store_index;
    F.update_bytes += payload.len;
    wire_push(&F.to_agent, AGENT_UPDATE, payload);
}

static inline size_t on_backlog(void *owner)
{
    (void)owner;
    return F.backlog;
}

static inline void on_local_node(void *arg, const struct reg_update *update)
{
    (void)arg;
    assert_int_equal(update->kind, REG_CACHE_NODE);
}

static inline bool deliver_to_server(void)
{
    uint8_t type;
    struct buf payload = BUF_INIT;
    const bool any = wire_pop(&F.to_server, &type, &payload);
    if (any) {
        assert_int_equal(subscriber_on_frame(F.subscriber, type, buf_slice(&payload)), 0);
    }
    buf_fini(&payload);
    return any;
}

static inline bool deliver_to_agent(void)
{
    uint8_t type;
    struct buf payload = BUF_INIT;
    const bool any = wire_pop(&F.to_agent, &type, &payload);
    if (any) {
        assert_int_equal(subscriptions_on_update(F.subscriptions, buf_slice(&payload)), 0);
    }
    buf_fini(&payload);
    return any;
}

static inline void deliver_all(void)
{
    while (deliver_to_server() || deliver_to_agent()) {
    }
}

/* Brings the cache up to date, as a read barrier does. */
static inline void pass_barrier(void)
{
    deliver_all();
    assert_true(subscriber_flush(F.subscriber));
    deliver_all();
}

static inline void begin_connection(void)
{
    static const struct subscriber_output output = {on_server_update, on_backlog};
    F.subscriber = subscriber_new(F.publisher, &F.hello, &output, NULL);
    assert_non_null(F.subscriber);
    subscriptions_connect(F.subscriptions, &F.welcome);
}

static inline void connect_agent(void)
{
    begin_connection();
    assert_false(subscriptions_ready(F.subscriptions));
    deliver_all();
    assert_true(subscriptions_ready(F.subscriptions));
    reg_cache_set_connected(F.agent.reg, true);
}

static inline void disconnect_agent(void)
{
    subscriber_free(F.subscriber);
    F.subscriber = NULL;
    wire_clear(&F.to_server);
    wire_clear(&F.to_agent);
    subscriptions_disconnect(F.subscriptions);
    reg_cache_set_connected(F.agent.reg, false);
}

static inline void start_agent(const char *name)
{
    const struct reg_node node = {.name = slice_str(name), .address = SLICE_LIT("10.0.0.100")};
    const struct subscriptions_options options = {.loop = &F.loop,
                                                  .store = F.agent.reg,
                                                  .link = &F.link,
                                                  .node = name,
                                                  .on_local_node = on_local_node};
    F.hello.node = node;
    assert_int_equal(reg_cache_init(F.agent.reg, &node, NULL), 0);
    assert_int_equal(subscriptions_new(&F.subscriptions, &options, NULL), 0);
}

static inline void restart_agent(const char *name, bool clean)
{
    disconnect_agent();
    subscriptions_close(F.subscriptions);
    test_store_reopen(&F.agent, clean);
    start_agent(name);
}

static inline void on_fetched(struct reg_reply *reply)
{
    (void)reply;
}

/* Starts a fetch. @req->status stays E_AGAIN until the reply. */
static inline int start_fetch(struct reg_fetch_req *req, enum reg_cache_kind kind, const char *name)
{
    struct reg_cache_port *port = subscriptions_port(F.subscriptions);
    *req = (struct reg_fetch_req){.reply = {.to = &F.replies, .done = on_fetched},
                                  .kind = kind,
                                  .name = slice_str(name),
                                  .status = E_AGAIN};
    const int rc = port->fetch(port, req);
    (void)uv_run(&F.loop, UV_RUN_NOWAIT);
    return rc;
}

static inline int fetch(enum reg_cache_kind kind, const char *name)
{
    struct reg_fetch_req req;
    const int rc = start_fetch(&req, kind, name);
    if (rc != 0) {
        return rc;
    }
    deliver_all();
    assert_int_equal(reg_replies_run(&F.replies), 1);
    return req.status;
}

static inline bool is_cached(enum reg_cache_kind kind, const char *name)
{
    reg_read_begin(F.agent.rd);
    const bool cached = reg_cache_contains(F.agent.rd, kind, slice_str(name));
    reg_read_end(F.agent.rd);
    return cached;
}

static inline uint64_t index_of(struct test_store *store,
                                enum reg_watch_kind kind,
                                const char *name)
{
    reg_read_begin(store->rd);
    const uint64_t index = reg_index(store->rd, kind, slice_str(name));
    reg_read_end(store->rd);
    return index;
}

static inline struct reg_counts counts_of(struct test_store *store)
{
    struct reg_counts counts;
    reg_read_begin(store->rd);
    reg_count(store->rd, &counts);
    reg_read_end(store->rd);
    return counts;
}

static inline struct reg_result apply_local(const struct buf *command)
{
    struct reg_result result;
    reg_cache_apply_local(F.agent.reg, buf_slice(command), &result);
    reg_commit(F.agent.reg);
    return result;
}

/* Starts the server, which knows the local node. ACLs are off until the test enables them. */
static inline void start_server(void)
{
    test_store_open(&F.server);
    F.acl = (struct acl_config){.datacenter = "dc1", .node = "server", .cluster_enables = true};
    acl_config_init(&F.acl);
    F.book = acl_book_new(F.server.rd, &F.acl);
    F.publisher =
        publisher_new(&(struct publisher_options){&F.loop, F.server.reg, F.server.rd, F.book});
    assert_non_null(F.publisher);
    F.welcome.cluster[0]++;
    (void)test_node(&F.server, LOCAL_NODE, "10.0.0.100");
}

static inline void stop_server(void)
{
    publisher_close(F.publisher);
    acl_book_free(F.book);
    acl_config_fini(&F.acl);
    test_store_close(&F.server);
}

static inline int fixture_setup(void **state)
{
    (void)state;
    F = (struct fixture){.link = {.send = on_agent_frame}};
    assert_int_equal(uv_loop_init(&F.loop), 0);
    queue_init(&F.replies, 1, NULL, NULL);
    start_server();
    test_store_open(&F.agent);
    start_agent(LOCAL_NODE);
    return 0;
}

static inline int fixture_teardown(void **state)
{
    (void)state;
    disconnect_agent();
    subscriptions_close(F.subscriptions);
    stop_server();
    (void)uv_run(&F.loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&F.loop), 0);
    (void)reg_replies_run(&F.replies);
    queue_fini(&F.replies);
    test_store_close(&F.agent);
    return 0;
}

#endif
