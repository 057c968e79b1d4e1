/* The records are copied first and decoded afterwards, when the buffer no longer moves. */
#include "api/gateways/claims/claim_list.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/hash.h"

bool claim_list_read(struct claim_list *list, struct reg_reader *reader, bool imports)
{
    struct reg_iter it;
    struct reg_route route;
    struct buf record = BUF_INIT;
    unsigned n = 0;
    *list = (struct claim_list){.n = 0};
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_routes(reader, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &route)) {
        if (imports || !reg_route_is_import(&route)) {
            buf_reset(&record);
            reg_route_encode(&record, &route);
            buf_put_bytes(&list->records, buf_slice(&record));
            n++;
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);

    list->routes = calloc((size_t)n + 1, sizeof *list->routes);
    list->verdicts = calloc((size_t)n + 1, sizeof *list->verdicts);
    bool ok = buf_ok(&list->records) && list->routes != NULL && list->verdicts != NULL;
    struct rd records = rd_of(buf_slice(&list->records));
    for (unsigned i = 0; ok && i < n; i++) {
        ok = reg_route_decode(rd_bytes(&records), &list->routes[i]) == 0;
    }
    ok = ok && route_owners_decide(list->routes, n, list->verdicts);
    list->n = ok ? n : 0;
    buf_fini(&record);
    return ok;
}

void claim_list_fini(struct claim_list *list)
{
    free(list->routes);
    free(list->verdicts);
    buf_fini(&list->records);
}

uint64_t claim_list_hash(const struct claim_list *list)
{
    uint64_t hash = 0;
    for (unsigned i = 0; i < list->n; i++) {
        const unsigned state = list->verdicts[i].state;
        if (state != CLAIM_SERVED) {
            hash = hash64(hash64(hash + state, list->routes[i].service), list->routes[i].id);
        }
    }
    return hash;
}

void claim_list_describe(struct buf *text,
                         const struct claim_list *list,
                         unsigned i,
                         const struct acl *acl)
{
    enum { PATH_SHOWN_MAX = 80 }; /* the command must fit into a header and a condition */
    const struct reg_route *route = &list->routes[i];
    const struct reg_route *rival = &list->routes[list->verdicts[i].rival];
    const bool is_visible = acl_may(acl, ACL_SERVICE, rival->service, ACL_READ);
    const struct slice name = is_visible ? rival->service : SLICE_LIT("SERVICE");
    buf_printf(text, "%s%.*s%s %s, because %.*s has %s those requests. ",
               route->match == ROUTE_REGEX ? "~" : "",
               (int)MIN(route->path.len, (size_t)PATH_SHOWN_MAX), route->path.p,
               route->match == ROUTE_PREFIX ? "*" : "",
               list->verdicts[i].state == CLAIM_DEMOTED ? "is ordered without its prio" : "waits",
               SLICE_ARGS(is_visible ? name : SLICE_LIT("another service")),
               rival->source == ROUTE_KV ? "pinned a route for" : "an older claim on");
    if (rival->source == ROUTE_KV) {
        buf_printf(text,
                   "To move them, the owner of that service runs `rollcall kv delete routes/");
        for (size_t k = 0; k < name.len; k++) {
            buf_add_char(text, (char)(is_visible ? slice_lower(name.p[k]) : name.p[k]));
        }
        buf_printf(text, "/%.*s`", SLICE_ARGS(is_visible ? rival->id : SLICE_LIT("ID")));
    } else {
        buf_printf(text,
                   "To move them, the owner of that service runs `rollcall routes unclaim %.*s`",
                   SLICE_ARGS(name));
    }
}
