/* The sort is stable, so nodes of the same distance (or of none, which come last) stay in the order
 * of the store. */
#include "api/endpoints/near.h"

#include <stdlib.h>

#include "api/endpoints/common.h"
#include "registry/zones/zone_decision.h"

struct near_row {
    bool remote;
    double distance;
    size_t at; /* where it begins in the body, with the comma before it if it has one */
    size_t len;
};

void near_begin(struct near *n, struct api_req *r)
{
    struct slice node = {NULL, 0};
    *n = (struct near){.rd = r->reader};
    if (api_param(r, "near", &node) && node.len > 0) {
        node = slice_is(node, "_agent") ? handler_node(r) : node;
        reg_coord_set_read(n->rd, node, &n->from);
        n->active = n->from.n > 0;
    }
}

void near_row(struct near *n, const struct buf *out, struct slice node)
{
    if (!n->active) {
        return;
    }
    if (n->from.n > 0 && (n->last_node.p == NULL || !slice_eq(n->last_node, node))) {
        struct reg_coord_set to;
        reg_coord_set_read(n->rd, node, &to);
        n->last_node = node;
        n->last_distance = reg_coord_set_distance(&n->from, &to);
    }
    struct near_row row = {.remote = n->remote, .distance = n->last_distance, .at = out->len};
    buf_add(&n->rows, &row, sizeof row);
}

static int row_cmp(const void *a, const void *b)
{
    const struct near_row *x = a;
    const struct near_row *y = b;
    if (x->remote != y->remote) {
        return x->remote ? 1 : -1;
    }
    if (x->distance != y->distance) {
        return x->distance < y->distance ? -1 : 1;
    }
    return (x->at > y->at) - (x->at < y->at);
}

/* The rows of @out in the order of @rows: copied behind themselves, then moved to their place. So
 * the copy is where @out is, in memory or not. */
static void reorder(struct buf *out, struct near_row *rows, size_t n)
{
    size_t from = rows[0].at;
    size_t end = out->len;
    for (size_t i = 0; i < n; i++) {
        rows[i].len = (i + 1 < n ? rows[i + 1].at : end) - rows[i].at;
        if (i > 0) { /* not the comma */
            rows[i].at++;
            rows[i].len--;
        }
    }
    /* The copy is temporary, so the limit of a body in memory does not apply to it. */
    const size_t max = out->max;
    out->max = out->home == NULL ? 0 : max;
    const bool has_room = buf_reserve(out, end - from) != NULL;
    out->max = max;
    if (!has_room) {
        return;
    }
    qsort(rows, n, sizeof *rows, row_cmp);
    for (size_t i = 0; i < n; i++) {
        if (i > 0) {
            buf_add_char(out, ',');
        }
        buf_add(out, out->p + rows[i].at, rows[i].len);
    }
    memmove(out->p + from, out->p + end, end - from);
    out->len = end;
    buf_shrink(out); /* the response cache limits the capacity of an entry */
}

void near_end(struct near *n, struct buf *out)
{
    size_t rows = n->rows.len / sizeof(struct near_row);
    out->failed = out->failed || !buf_ok(&n->rows);
    if (rows > 1 && buf_ok(out)) {
        reorder(out, (struct near_row *)(void *)n->rows.p, rows);
    }
    buf_fini(&n->rows);
}

void near_render_instances(struct near *n,
                           struct api_req *r,
                           const struct api_instance_list *list,
                           bool renders_all,
                           struct buf *out)
{
    const bool foreign = handler_of_peer(r);
    if (!n->active && !renders_all && !foreign) {
        api_render_instances(r, list, out);
        return;
    }
    struct zone_decision decision = {.is_aware = false};
    if (!foreign && list->decide != NULL) {
        (void)list->decide(list->arg, &decision, NULL); /* all instances follow */
    }
    const bool has_remote = decision.share.preferred && list->render_remote != NULL;
    n->active = n->active || has_remote;
    struct json j = json_to(out);
    struct reg_iter it;
    struct reg_service instance;
    json_arr(&j);
    reg_instances(r->reader, &it, list->service);
    while (!foreign && reg_instances_next(&it, &instance)) {
        list->render(list->arg, &j, &instance);
        if (has_remote) {
            list->render_remote(list->arg, &j, &instance);
        }
    }
    reg_iter_end(&it);
    near_end(n, out);
    json_arr_end(&j);
}
