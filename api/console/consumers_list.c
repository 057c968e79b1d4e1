/* The lists x/list/readers (consumers of a service or key) and x/list/reads (dependencies). */
#include "api/console/consumers.h"
#include "api/console/health/health_request.h"
#include "api/console/listing.h"
#include "api/console/service_row.h"
#include "base/text/json_emit.h"

static void lookups_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find(r, res); /* sets an error in @res if there is no snapshot */
    res->private_body = true;          /* lookups change no index */
}

static void add_rows(struct api_req *r,
                     struct listing *l,
                     const struct reader_count_row *rows,
                     size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct view health;
        const bool known = rows[i].is_service && service_view(r, rows[i].name, &health);
        const struct listing_cell cells[] = {
            {.text = rows[i].name},
            {.text = slice_str(rows[i].how)},
            {.number = (int64_t)(rows[i].per_minute * 1000)},
            {.number = rows[i].last_ms},
            {.number = view_rank(known ? health.state : REG_IS_PASSING)}};
        listing_add(l, cells, &rows[i]);
    }
}

static void write_consumer(struct api_req *r, const void *data, struct json *j)
{
    const struct reader_count_row *row = data;
    const bool dependency = slice_is(r->tail, listing_dependencies.name);
    struct view health;
    const bool known = row->is_service && service_view(r, row->name, &health);
    json_obj(j);
    json_put_str(j, dependency ? "Service" : "Reader", row->name);
    json_emit(j, "How:?,PerMinute:?", J(row->how), J(row->per_minute));
    json_put_ms(j, "Last", row->last_ms);
    json_put_cstr(j, "State", known ? reg_state_name(health.state) : "");
    if (dependency) {
        json_put_u64(j, "Healthy", known ? health.healthy : 0);
        json_put_u64(j, "Total", known ? health.total : 0);
    }
    json_obj_end(j);
}

static void consumers_each(struct api_req *r, struct listing *l)
{
    const struct slice key = api_value(r, "key");
    const struct reader_count_row *rows;
    const unsigned n = key.len > 0 ? consumers_of_key(r, key, &rows)
                                   : consumers_of(r, api_value(r, "service"), &rows);
    add_rows(r, l, rows, n);
}

static void dependencies_each(struct api_req *r, struct listing *l)
{
    const struct slice reader = api_value(r, "reader");
    const struct reader_count_row *rows;
    const unsigned n = dependencies_of(r, reader.len > 0 ? reader : api_value(r, "service"), &rows);
    add_rows(r, l, rows, n);
}

const struct listing_kind listing_consumers = {
    .name = "readers",
    .columns =
        {{"Reader", false}, {"How", false}, {"PerMinute", true}, {"Last", true}, {"State", true}},
    .sort = "-PerMinute",
    .resources = API_OF(ACL_SERVICE),
    .has_lookups = true,
    .row_size = sizeof(struct reader_count_row),
    .find = lookups_find,
    .each = consumers_each,
    .write = write_consumer,
};

const struct listing_kind listing_dependencies = {
    .name = "reads",
    .columns =
        {{"Service", false}, {"How", false}, {"PerMinute", true}, {"Last", true}, {"State", true}},
    .sort = "-PerMinute",
    .resources = API_OF(ACL_SERVICE),
    .has_lookups = true,
    .row_size = sizeof(struct reader_count_row),
    .find = lookups_find,
    .each = dependencies_each,
    .write = write_consumer,
};
