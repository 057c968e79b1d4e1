/* Creates and frees the state of route merging, and gives other subsystems access to it. */
#include "registry/routes/routes_state.h"

#include <stdlib.h>

#include "registry/routes/routes.h"
#include "registry/routes/routes_private.h"

struct routes_state *routes_state_new(void)
{
    struct routes_state *s = calloc(1, sizeof *s);
    if (s != NULL) {
        pthread_mutex_init(&s->before_restore.lock, NULL);
    }
    return s;
}

void routes_state_free(struct routes_state *s)
{
    if (s == NULL) {
        return;
    }
    buf_fini(&s->pending.text);
    route_publishers_fini(&s->publishers);
    buf_fini(&s->before_restore.records);
    pthread_mutex_destroy(&s->before_restore.lock);
    free(s);
}

void routes_begin_entry(struct reg *r)
{
    r->routes->route_seq = 0;
    routes_expire_copy(r->routes);
    if (r->feature_version == FEATURE_VERSION && tx_count(r->tx, T_ROUTES) > 0 &&
        feature_upgrade_is_pending(feature_version_stored(r->tx))) {
        routes_merge_all_later(r); /* this entry finalizes an upgrade */
    }
}

struct name_set *routes_pending(struct reg *r)
{
    return &r->routes->pending;
}
