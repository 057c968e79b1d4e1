/* Archives from anybody: the first byte chooses whether the rest is the archive as uploaded, or
 * state.bin alone, so that the fuzzer need not guess checksums of gzip to get there. Reading them
 * in other pieces gives the same result, and what is read encodes to the same bytes again.
 *
 * Or the rest is rows alone, as the log carries them. What is not refused is restored into a store,
 * where everything can then be read, changed and removed: a stored record that does not do ends
 * every server that has it, for good. */
#include <assert.h>
#include <stdlib.h>

#include "registry/acl/acl_object.h"
#include "registry/batch.h"
#include "registry/catalog/coord.h"
#include "registry/history/changelog.h"
#include "registry/kv/event.h"
#include "registry/machine/machine.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/route.h"
#include "registry/snapshot/snapshot.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { STATE_MAX = 1024 * 1024 };

struct found {
    struct state_header header;
    struct buf again; /* state.bin, made anew */
    uint64_t rows;
};

static int on_header(void *arg, const struct state_header *h, struct slice body)
{
    struct found *f = arg;
    f->header = *h;
    struct buf same = BUF_INIT;
    state_header_encode(&same, h);
    assert(slice_eq(buf_slice(&same), body));
    buf_fini(&same);
    state_put_header(&f->again, h);
    return reg_snapshot_check_header(h, NULL);
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct found *f = arg;
    assert(table > 0 && table <= f->header.n_tables);
    state_put_row(&f->again, table, key, value);
    f->rows++;
    return reg_snapshot_check_row(f->header.tables[table - 1], key, value);
}

static void read_state(struct slice in, size_t step)
{
    struct found f = {.again = BUF_INIT};
    const struct state_visitor visitor = {on_header, on_row, &f};
    struct state_reader r;
    state_reader_init(&r, &visitor);
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < in.len; at += step) {
        rc = state_reader_feed(&r, slice_of(in.p + at, in.len - at < step ? in.len - at : step));
    }
    if (rc == 0 && state_reader_complete(&r)) {
        state_put_end(&f.again, f.rows);
        assert(slice_eq(buf_slice(&f.again), in));
    }
    state_reader_fini(&r);
    buf_fini(&f.again);
}

static int read_archive(struct slice in, size_t step)
{
    struct found f = {.again = BUF_INIT};
    const struct state_visitor visitor = {on_header, on_row, &f};
    struct archive_reader *r = archive_reader_new(&visitor, STATE_MAX);
    struct archive_meta meta;
    struct errmsg e;
    uint64_t rows;
    int rc = 0;
    assert(r != NULL);
    for (size_t at = 0; rc == 0 && at < in.len; at += step) {
        size_t n = in.len - at < step ? in.len - at : step;
        rc = archive_reader_feed(r, slice_of(in.p + at, n), &e);
    }
    rc = rc == 0 ? archive_reader_end(r, &meta, &rows, &e) : rc;
    archive_reader_free(r);
    buf_fini(&f.again);
    return rc;
}

/* ---- restoring ---- */

enum { COMMANDS_MAX = 64, MOMENTS = 24 };

static struct test_store store;
static struct buf header; /* with all tables that there are, those of the past among them */

static void store_close(void)
{
    test_store_close(&store);
    buf_fini(&header);
}

static int take_archive(void *arg, struct slice bytes)
{
    return archive_reader_feed(arg, bytes, NULL);
}

static int keep_header(void *arg, const struct state_header *h, struct slice body)
{
    (void)arg;
    (void)h;
    buf_add_slice(&header, body);
    return 0;
}

static int pass_over(void *arg, unsigned table, struct slice key, struct slice value)
{
    (void)arg;
    (void)table;
    (void)key;
    (void)value;
    return 0;
}

static void store_open(void)
{
    const struct state_visitor visitor = {keep_header, pass_over, NULL};
    const struct reg_snapshot_by by = {"id", "a:1", 1};
    struct archive_reader *r = archive_reader_new(&visitor, STATE_MAX);
    const struct archive_sink sink = {take_archive, r};
    struct reg_snapshot *s;
    quiet();
    store.history_bytes = 1 << 26;
    test_store_open(&store);
    (void)atexit(store_close); /* else a directory stays in /tmp */
    test_put(&store, "k", "v");
    assert(reg_snapshot_open(store.reg, &s, NULL) == 0 && reg_snapshot_with_past(s));
    assert(reg_snapshot_put(s, &sink, &by, NULL) == 0 && header.len > 0);
    reg_snapshot_close(s);
    archive_reader_free(r);
}

/* What is to be done with what was found, in one entry. */
struct plan {
    struct buf cmds;
    unsigned n;
};

static bool more(struct plan *p)
{
    return p->n < COMMANDS_MAX && ++p->n > 0;
}

static void read_nodes(struct plan *p)
{
    struct reg_iter it;
    struct reg_iter in;
    struct reg_node n;
    struct reg_service s;
    struct reg_check c;
    struct reg_coord_set at;
    reg_nodes(store.rd, &it);
    while (reg_nodes_next(&it, &n)) {
        reg_node_services(store.rd, &in, n.name);
        while (reg_node_services_next(&in, &s)) {
            (void)reg_index(store.rd, REG_W_SERVICE, s.name);
        }
        reg_iter_end(&in);
        reg_node_checks(store.rd, &in, n.name);
        while (reg_checks_next(&in, &c)) {
            if (more(p)) {
                reg_command_check_status(
                    &p->cmds,
                    &(struct reg_check_status){
                        .node = n.name, .check_id = c.check_id, .status = SLICE_LIT("critical")});
            }
        }
        reg_iter_end(&in);
        reg_coord_set_read(store.rd, n.name, &at);
        if (more(p)) {
            reg_command_deregister(&p->cmds, &(struct reg_deregister){.node = n.name});
        }
    }
    reg_iter_end(&it);
    reg_all_instances(store.rd, &it);
    while (reg_instances_next(&it, &s)) {
        reg_instance_checks(store.rd, &in, s.node, s.id);
        while (reg_checks_next(&in, &c)) {
        }
        reg_iter_end(&in);
    }
    reg_iter_end(&it);
}

static void read_keys(struct plan *p)
{
    struct reg_iter it;
    struct reg_kv kv;
    struct reg_session s;
    reg_kvs(store.rd, &it, slice_of(NULL, 0), slice_of(NULL, 0));
    while (reg_kvs_next(&it, &kv)) {
        (void)reg_index(store.rd, REG_W_PREFIX, kv.key);
    }
    reg_iter_end(&it);
    reg_sessions(store.rd, &it);
    while (reg_sessions_next(&it, &s)) {
        if (more(p)) {
            reg_command_session(&p->cmds,
                                &(struct reg_session_op){REG_SESSION_DESTROY, {.id = s.id}});
        }
    }
    reg_iter_end(&it);
}

static void read_others(struct plan *p)
{
    struct reg_iter it;
    struct reg_acl a;
    struct reg_event e;
    struct reg_coord c;
    struct reg_prepared q;
    struct reg_route r;
    for (int kind = REG_ACL_TOKEN; kind < REG_ACL_KINDS; kind++) {
        reg_acls(store.rd, &it, (enum reg_acl_kind)kind);
        while (reg_acls_next(&it, &a)) {
            if (more(p)) {
                const struct reg_acl gone = {.kind = a.kind, .id = a.id};
                reg_command_acl(&p->cmds,
                                &(struct reg_acl_op){.verb = REG_ACL_DELETE, .object = gone});
            }
        }
        reg_iter_end(&it);
    }
    reg_events(store.rd, &it);
    while (reg_events_next(&it, &e)) {
    }
    reg_iter_end(&it);
    reg_coords(store.rd, &it);
    while (reg_coords_next(&it, &c)) {
    }
    reg_iter_end(&it);
    reg_prepareds(store.rd, &it);
    while (reg_prepareds_next(&it, &q)) {
    }
    reg_iter_end(&it);
    reg_routes(store.rd, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &r)) {
    }
    reg_iter_end(&it);
}

static void read_at(struct plan *p, uint64_t at)
{
    reg_read_begin(store.rd);
    if (at == 0 || reg_read_at(store.rd, at) == 0) {
        read_nodes(p);
        read_keys(p);
        read_others(p);
    }
    reg_read_end(store.rd);
}

/* What is, and some of what was. */
static void read_all(struct plan *p)
{
    struct reg_history h;
    struct reg_change c;
    struct plan none = {.n = COMMANDS_MAX}; /* what was cannot be changed */
    unsigned told = 0;
    read_at(p, 0);
    reg_read_begin(store.rd);
    reg_history(store.rd, &h);
    struct reg_changelog *s = reg_changelog_backward(store.rd, UINT64_MAX);
    while (told < MOMENTS && reg_changelog_next(s, &c)) {
        told++;
    }
    reg_changelog_end(s);
    reg_read_end(store.rd);
    const uint64_t last = reg_published_index(store.reg);
    for (uint64_t i = 0; i < MOMENTS && h.from_index <= last; i++) {
        read_at(&none, h.from_index + i);
        read_at(&none, last > i ? last - i : 0);
    }
}

/* A bootstrap and an event first; last all keys go, long after: what may be forgotten by then is.
 * Nothing may be left that leads to what has gone. */
static void use(void)
{
    struct plan p = {.cmds = BUF_INIT, .n = 3};
    struct buf entry = BUF_INIT;
    unsigned n;
    const struct reg_acl token = {.kind = REG_ACL_TOKEN, .id = SLICE_LIT("t")};
    reg_command_acl(&p.cmds, &(struct reg_acl_op){.verb = REG_ACL_BOOTSTRAP, .object = token});
    reg_command_event(&p.cmds, &(struct reg_event){.name = SLICE_LIT("e")});
    read_all(&p);
    reg_command_kv(&p.cmds, &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE});
    reg_batch_begin(&entry, INT64_MAX / 2);
    buf_add_slice(&entry, buf_slice(&p.cmds));
    reg_batch_end(&entry, p.n);
    assert(buf_ok(&p.cmds) && buf_ok(&entry));
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), NULL, 0, &n);
    reg_commit(store.reg);
    assert(n == p.n);
    read_all(&p);
    buf_fini(&p.cmds);
    buf_fini(&entry);
}

/* One command of a restore, alone in its entry as the leader writes them. Returns its status. */
static int restore_step(enum reg_command_type type, const struct reg_restore *c)
{
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n;
    reg_batch_begin(&entry, 1);
    reg_command_restore(&entry, type, c);
    reg_batch_end(&entry, 1);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &n);
    reg_commit(store.reg);
    assert(n == 1);
    buf_fini(&entry);
    return result.status;
}

static void restore(struct slice rows)
{
    static uint64_t id;
    uint64_t n = 0;
    unsigned table;
    struct slice key;
    struct slice value;
    struct rd rd = rd_of(rows);
    while (state_row_next(&rd, &table, &key, &value) == 0) {
        n++;
    }
    if (n == 0 || rd_left(&rd) > 0) {
        return; /* it would be refused */
    }
    if (store.reg == NULL) {
        store_open();
    }
    id++;
    int rc = restore_step(REG_CMD_RESTORE_BEGIN, &(struct reg_restore){id, n, buf_slice(&header)});
    assert(rc == 0);
    rc = restore_step(REG_CMD_RESTORE_ROWS, &(struct reg_restore){id, 0, rows});
    int end = restore_step(REG_CMD_RESTORE_END, &(struct reg_restore){id, n, slice_of(NULL, 0)});
    assert(rc == 0 || end != 0); /* what was refused is not restored */
    if (end == 0) {
        use();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct slice in = slice_of((const char *)data + 1, size - 1);
    if (data[0] == 'r') {
        restore(in);
    } else if (data[0] == 's') {
        read_state(in, 7);
        read_state(in, in.len + 1);
    } else {
        int rc = read_archive(in, 7);
        assert((rc == 0) == (read_archive(in, in.len + 1) == 0));
    }
    return 0;
}
