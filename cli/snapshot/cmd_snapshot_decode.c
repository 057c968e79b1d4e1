/* snapshot decode: the state in an archive as lines of JSON, under the names of Consul's types.
 *
 * An archive is read twice: the first pass verifies it and reads the metadata for the header line.
 * The second pass prints the rows, except those of internal indexes. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/acl/acl_body.h"
#include "api/json/prepared_body.h"
#include "api/json/render.h"
#include "cli/snapshot/consul_output.h"
#include "cli/snapshot/snapshot.h"
#include "registry/catalog/coord.h"
#include "registry/kv/event.h"
#include "registry/snapshot/archive.h"
#include "registry/snapshot/snapshot.h"

enum { PIECE_SIZE = 64 * 1024 };
#define DECODE_STATE_MAX ((uint64_t)64 << 30) /* it is only streamed */

/* ---- one row as the value of "Data" ---- */

/* Starts a registration of Consul. A row is one of its parts. */
static void begin_register(struct json *j, struct slice node)
{
    json_obj(j);
    json_key(j, "Node");
    json_str(j, node);
}

static int decode_node(struct json *j, struct slice key, struct slice value)
{
    struct reg_node n;
    int rc = reg_node_decode(value, &n);
    (void)key; /* the record has the name as it was written */
    if (rc == 0) {
        begin_register(j, n.name);
        json_key(j, "ID");
        json_str(j, n.id);
        json_key(j, "Address");
        json_str(j, n.address);
        json_key(j, "TaggedAddresses");
        render_map_or_null(j, n.tagged);
        json_key(j, "NodeMeta");
        render_map_or_null(j, n.meta);
        json_put_u64(j, "CreateIndex", n.create_index);
        json_put_u64(j, "ModifyIndex", n.modify_index);
        json_obj_end(j);
    }
    return rc;
}

static int decode_service(struct json *j, struct slice key, struct slice value)
{
    struct reg_service s;
    int rc = reg_service_decode(value, &s);
    (void)key; /* as above */
    if (rc == 0) {
        begin_register(j, s.node);
        json_key(j, "Service");
        render_node_service(j, &s);
        json_obj_end(j);
    }
    return rc;
}

static int decode_check(struct json *j, struct slice key, struct slice value)
{
    struct reg_check *c = malloc(sizeof *c);
    int rc = c == NULL ? E_NOMEM : reg_check_decode(value, c);
    (void)key; /* as above */
    if (rc == 0) {
        begin_register(j, c->node);
        json_key(j, "Check");
        render_check(j, c, false);
        json_obj_end(j);
    }
    free(c);
    return rc;
}

static int decode_entry(struct json *j, struct slice key, struct slice value)
{
    struct reg_kv e;
    int rc = reg_kv_decode(value, &e);
    (void)key; /* as above */
    if (rc == 0) {
        render_kv(j, &e);
    }
    return rc;
}

static int decode_session(struct json *j, struct slice key, struct slice value)
{
    struct reg_session s;
    int rc = reg_session_decode(value, &s);
    (void)key; /* as above */
    if (rc == 0) {
        render_session(j, &s);
    }
    return rc;
}

static int decode_query(struct json *j, struct slice key, struct slice value)
{
    struct reg_prepared q;
    int rc = reg_prepared_decode(value, &q);
    (void)key; /* as above */
    if (rc == 0) {
        prepared_render(j, &q, q.token.len > 0 ? SLICE_LIT("<hidden>") : q.token);
    }
    return rc;
}

static int decode_coord(struct json *j, struct slice key, struct slice value)
{
    struct reg_coord c;
    int rc = reg_coord_decode(value, &c);
    (void)key; /* as above */
    if (rc != 0) {
        return rc;
    }
    begin_register(j, c.node);
    json_key(j, "Segment");
    json_str(j, c.segment);
    json_key(j, "Coord");
    json_obj(j);
    json_key(j, "Vec");
    json_arr(j);
    for (unsigned i = 0; i < REG_COORD_DIMENSIONS; i++) {
        json_f64(j, c.vec[i]);
    }
    json_arr_end(j);
    json_key(j, "Error");
    json_f64(j, c.error);
    json_key(j, "Adjustment");
    json_f64(j, c.adjustment);
    json_key(j, "Height");
    json_f64(j, c.height);
    json_obj_end(j);
    json_obj_end(j);
    return 0;
}

/* Writes the index of a service's last change. */
static int decode_index(struct json *j, struct slice key, struct slice value)
{
    struct rd r = rd_of(value);
    struct buf name = BUF_INIT;
    buf_add_str(&name, "service.");
    buf_add_slice(&name, key);
    json_obj(j);
    json_key(j, "Key");
    json_str(j, buf_slice(&name));
    json_put_u64(j, "Value", rd_u64(&r));
    json_obj_end(j);
    buf_fini(&name);
    return rd_ok(&r) ? 0 : E_CORRUPT;
}

static void decode_links(struct json *j, const char *key, struct reg_list ids)
{
    struct rd it = reg_list_iter(ids);
    struct slice id;
    json_key(j, key);
    json_arr(j);
    while (reg_list_next(&it, &id)) {
        json_obj(j);
        json_key(j, "ID");
        json_str(j, id);
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* Uses the format of the API, without the names of links and the secrets, which are not stored. */
static int decode_acl(struct json *j, struct slice key, struct slice value)
{
    struct reg_acl a;
    int rc = reg_acl_decode(value, &a);
    (void)key; /* as above */
    if (rc == 0) {
        struct reg_acl bare = a;
        bare.policies = bare.roles = (struct reg_list){.raw = {NULL, 0}};
        acl_render(j, NULL, &bare, slice_of(NULL, 0), false);
        j->b->len--; /* its closing brace: more members follow */
        if (a.kind == REG_ACL_TOKEN || a.kind == REG_ACL_ROLE) {
            decode_links(j, "Policies", a.policies);
        }
        if (a.kind == REG_ACL_TOKEN) {
            decode_links(j, "Roles", a.roles);
        }
        json_obj_end(j);
    }
    return rc;
}

/* ---- the lines ---- */

static const struct decoder {
    const char *table, *type;
    int (*row)(struct json *j, struct slice key, struct slice value);
} decoders[] = {
    {"nodes", "Register", decode_node},
    {"services", "Register", decode_service},
    {"checks", "Register", decode_check},
    {"kv", "KVS", decode_entry},
    {"sessions", "Session", decode_session},
    {"queries", "PreparedQuery", decode_query},
    {"coords", "CoordinateBatchUpdate", decode_coord},
    {"service_index", "Index", decode_index},
    {"acl", NULL, decode_acl},
};

/* Returns Consul's type for a row of the table "acl", or NULL for an internal or damaged row. */
static const char *acl_type(struct slice value)
{
    static const char *const types[REG_ACL_KINDS] = {
        NULL, "ACLToken", "ACLPolicy", "ACLRole", "ACLAuthMethod", "ACLBindingRule", NULL};
    struct reg_acl a;
    return reg_acl_decode(value, &a) == 0 && a.kind < REG_ACL_KINDS ? types[a.kind] : NULL;
}

static const struct decoder *decoder_of(const char *table)
{
    for (size_t i = 0; i < sizeof decoders / sizeof decoders[0]; i++) {
        if (strcmp(decoders[i].table, table) == 0) {
            return &decoders[i];
        }
    }
    return NULL;
}

struct decoding {
    bool print;
    const struct decoder *of[STATE_TABLES_MAX]; /* by table; NULL omits the table */
    unsigned history_table;                     /* the position of the history table plus 1, or 0 */
    struct buf line;
};

static int decode_header(void *arg, const struct state_header *h, struct slice body)
{
    struct decoding *d = arg;
    (void)body;
    for (unsigned t = 0; t < h->n_tables; t++) {
        d->of[t] = decoder_of(h->tables[t]);
    }
    d->history_table = reg_snapshot_past(h);
    return 0;
}

static int decode_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct decoding *d = arg;
    struct reg_snapshot_was was = {.until = 0};
    const struct decoder *of = d->of[table - 1];
    if (d->print && table == d->history_table && reg_snapshot_was(value, &was)) {
        of = decoder_of(was.table);
        value = was.value;
    }
    const char *type = !d->print || of == NULL ? NULL
                       : of->type != NULL      ? of->type
                                               : acl_type(value);
    if (type == NULL) {
        return 0;
    }
    struct json j = json_to(&d->line);
    buf_reset(&d->line);
    if (was.until != 0) {
        buf_printf(&d->line, "{\"Until\":%" PRIu64 ",\"Was\":", was.until);
    }
    buf_add_str(&d->line, "{\"Data\":");
    int rc = of->row(&j, key, value);
    buf_printf(&d->line, ",\"Type\":\"%s\"}%s\n", type, was.until != 0 ? "}" : "");
    if (rc == 0 && !buf_ok(&d->line)) {
        rc = E_NOMEM;
    }
    return rc != 0 ? rc : cli_write_lines(buf_slice(&d->line)) ? 0 : E_IO;
}

/* Reads the archive to its end, with or without printing its rows. */
static int decode_pass(FILE *f,
                       struct consul_import *consul,
                       bool print,
                       struct archive_meta *meta,
                       struct errmsg *e)
{
    struct decoding d = {.print = print};
    const struct state_visitor visitor = {decode_header, decode_row, &d};
    struct archive_reader *r = archive_reader_new(&visitor, DECODE_STATE_MAX);
    int rc = r == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : 0;
    char bytes[PIECE_SIZE];
    uint64_t rows;
    size_t n;
    if (r != NULL) {
        archive_reader_accept_consul(r, consul_import_begin(consul, &visitor));
    }
    (void)fseek(f, 0, SEEK_SET); /* a pipe cannot seek, so its second pass finds no archive */
    clearerr(f);
    while (rc == 0 && !feof(f) && !ferror(f) && (n = fread(bytes, 1, sizeof bytes, f)) > 0) {
        rc = archive_reader_feed(r, slice_of(bytes, n), e);
    }
    if (rc == 0 && ferror(f)) {
        rc = err_set(e, E_IO, "%s", strerror(errno));
    }
    rc = rc == 0 ? archive_reader_end(r, meta, &rows, e) : rc;
    archive_reader_free(r);
    buf_fini(&d.line);
    return rc;
}

static int print_header(struct cli_call *call, const struct archive_meta *meta)
{
    struct json j = json_to(&call->out);
    buf_add_str(&call->out, "{\"Data\":");
    json_obj(&j);
    json_put_u64(&j, "Version", 1);
    json_put_cstr(&j, "ID", meta->id);
    json_put_u64(&j, "Index", meta->index);
    json_put_u64(&j, "Term", meta->term);
    json_put_u64(&j, "Size", meta->size);
    json_obj_end(&j);
    buf_add_str(&call->out, ",\"Type\":\"SnapshotHeader\"}\n");
    return cli_flush(call);
}

struct decode_values {
    bool skip_unknown;
};

static const struct flag decode_flags[] = {
    {"skip-unknown", FLAG_BOOL, offsetof(struct decode_values, skip_unknown), NULL,
     CLI_SKIP_UNKNOWN_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int decode_run(struct cli_call *call)
{
    const struct decode_values *v = call->values;
    struct archive_meta meta;
    struct errmsg e = {""};
    FILE *f = cli_snapshot_open(call->args[0]);
    if (f == NULL) {
        return cli_error("Error opening snapshot file: open %s: %s", call->args[0],
                         strerror(errno));
    }
    struct consul_import *consul =
        consul_import_new(&(struct consul_import_options){.skip_unknown = v->skip_unknown});
    int status = 0;
    if (consul == NULL) {
        status = cli_error("%s", err_text(E_NOMEM));
    } else if (decode_pass(f, consul, false, &meta, &e) != 0) {
        status = cli_error("Error reading snapshot: %s", e.text);
    } else if (print_header(call, &meta) != 0) {
        status = 1;
    } else if (decode_pass(f, consul, true, &meta, &e) != 0 || fflush(stdout) != 0) {
        status = cli_error("Error decoding snapshot: %s", e.text);
    } else {
        cli_consul_report_advise(consul);
    }
    consul_import_free(consul);
    (void)fclose(f); /* only read from */
    return status;
}

const struct cli_command cli_snapshot_decode = {
    .name = "snapshot decode",
    .args = "[options] FILE",
    .min_args = 1,
    .max_args = 1,
    .args_error = SNAPSHOT_FILE_MISSING,
    .extra_args_error = SNAPSHOT_FILE_EXTRA,
    .synopsis = "Print the contents of a snapshot file as JSON lines",
    .help =
        "Verifies the archive FILE and prints each entry as a JSON line, such as `{\"Data\": "
        "{...}, \"Type\": \"KVS\"}`. An archive with history also produces lines such as "
        "`{\"Until\": 28, \"Was\": {...}}`, which give the value of an entry before the change at "
        "that index. For a Consul snapshot, it prints the entries that a restore would keep. "
        "The output contains no token secrets. The command does not need an agent.",
    .example = "rollcall snapshot decode backup.snap",
    .flags = decode_flags,
    .values_size = sizeof(struct decode_values),
    .run = decode_run,
};
