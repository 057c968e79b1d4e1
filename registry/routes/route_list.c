#include "registry/routes/route_list.h"

#include <assert.h>
#include <stdio.h>

#include "base/hash.h"
#include "registry/core/state.h"

const struct reg_route *route_list_add(struct route_list *list, const struct reg_route *route)
{
    enum { HASH_LENGTH = sizeof ".0123456789abcdef" - 1 };
    char id[ROUTE_ID_MAX + 1];
    struct reg_route copy = *route;
    if (copy.id.len > ROUTE_ID_MAX) {
        (void)snprintf(id, sizeof id, "%.*s.%016llx", ROUTE_ID_MAX - HASH_LENGTH, copy.id.p,
                       (unsigned long long)hash64(0, copy.id));
        copy.id = slice_str(id);
    }
    struct buf record = BUF_INIT;
    reg_route_encode(&record, &copy);
    stored_must(buf_ok(&record) && vector_push(&list->records, &record) ? 0 : E_NOMEM, "routes");
    stored_must(reg_route_decode(buf_slice(&record), &copy), "route");
    stored_must(vector_push(&list->routes, &copy) ? 0 : E_NOMEM, "routes");
    return &list->routes.items[list->routes.len - 1];
}

void route_list_collect(void *list, const struct reg_route *route)
{
    (void)route_list_add(list, route); /* the list has the copy */
}

void route_list_pop(struct route_list *list)
{
    assert(list->routes.len > 0);
    list->routes.len--;
    buf_fini(&list->records.items[--list->records.len]);
}

void route_list_fini(struct route_list *list)
{
    while (list->routes.len > 0) {
        route_list_pop(list);
    }
    vector_fini(&list->routes);
    vector_fini(&list->records);
}
