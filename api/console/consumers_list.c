/* x/list/readers, of a service or of a key; x/list/reads: what a service reads. */
#include "api/console/consumers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "api/console/listings.h"

struct reader_cells {
    struct consumer_row row;
    bool known; /* the service that it names is there */
    enum reg_state state;
    uint32_t healthy, total;
};

static void readers_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find(r, res); /* without a picture it has said so */
    res->private_body = true; /* reads move no index */
}

static struct reader_cells reader_cells_of(struct api_req *r, const struct consumer_row *row)
{
    struct reader_cells out = {.row = *row};
    struct view v;
    const struct health_service *s =
        row->is_service ? health_snapshot_find(health_request_snapshot(r), row->name) : NULL;
    if (s != NULL && view_of(&v, s, r->acl)) {
        out.known = true;
        out.state = v.state;
        out.healthy = v.healthy;
        out.total = v.total;
    }
    return out;
}

static void readers_list_rows(struct api_req *r,
                              struct listing *l,
                              const struct consumer_row *row,
                              unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const struct reader_cells one = reader_cells_of(r, &row[i]);
        const struct listing_cell cells[] = {{.text = row[i].name},
                                             {.text = slice_str(row[i].how)},
                                             {.number = (int64_t)(row[i].per_minute * 1000)},
                                             {.number = row[i].last_ms},
                                             {.number = view_rank(one.state)}};
        listing_add(l, cells, &one);
    }
}

static void reader_put_state(struct json *j, const struct reader_cells *c)
{
    json_put_cstr(j, "State", c->known ? reg_state_name(c->state) : "");
}

/* ---- who reads it ---- */

static void readers_each(struct api_req *r, struct listing *l)
{
    const struct slice key = listing_param(r, "key");
    const struct consumer_row *row;
    const unsigned n = key.len > 0 ? consumers_of_key(r, key, &row)
                                   : consumers_of(r, listing_param(r, "service"), &row);
    readers_list_rows(r, l, row, n);
}

static void readers_write(struct api_req *r, const void *row, struct json *j)
{
    const struct reader_cells *c = row;
    (void)r;
    json_obj(j);
    json_put_str(j, "Reader", c->row.name);
    json_put_cstr(j, "How", c->row.how);
    json_key(j, "PerMinute");
    json_f64(j, c->row.per_minute);
    json_put_ms(j, "Last", c->row.last_ms);
    reader_put_state(j, c);
    json_obj_end(j);
}

const struct listing_kind listing_consumers = {
    .name = "readers",
    .columns =
        {{"Reader", false}, {"How", false}, {"PerMinute", true}, {"Last", true}, {"State", true}},
    .sort = "-PerMinute",
    .row_size = sizeof(struct reader_cells),
    .find = readers_find,
    .each = readers_each,
    .write = readers_write,
};

/* ---- what it reads ---- */

static void reads_each(struct api_req *r, struct listing *l)
{
    const struct slice reader = listing_param(r, "reader");
    const struct consumer_row *row;
    const unsigned n =
        dependencies_of(r, reader.len > 0 ? reader : listing_param(r, "service"), &row);
    readers_list_rows(r, l, row, n);
}

static void reads_write(struct api_req *r, const void *row, struct json *j)
{
    const struct reader_cells *c = row;
    (void)r;
    json_obj(j);
    json_put_str(j, "Service", c->row.name);
    json_put_cstr(j, "How", c->row.how);
    json_key(j, "PerMinute");
    json_f64(j, c->row.per_minute);
    json_put_ms(j, "Last", c->row.last_ms);
    reader_put_state(j, c);
    json_put_u64(j, "Healthy", c->healthy);
    json_put_u64(j, "Total", c->total);
    json_obj_end(j);
}

const struct listing_kind listing_dependencies = {
    .name = "reads",
    .columns =
        {{"Service", false}, {"How", false}, {"PerMinute", true}, {"Last", true}, {"State", true}},
    .sort = "-PerMinute",
    .row_size = sizeof(struct reader_cells),
    .find = readers_find,
    .each = reads_each,
    .write = reads_write,
};
