/* The metadata by which an instance overrides the setting check_connection_watch. */
#ifndef REGISTRY_CATALOG_CONNECTION_WATCH_H_
#define REGISTRY_CATALOG_CONNECTION_WATCH_H_

#include "registry/model.h"

#define REG_CONNECTION_WATCH_KEY "connection-watch"

/* Sets *@is_enabled if the metadata of @service is "true" or "false". Returns false if it has
 * another value. */
static inline bool reg_connection_watch(const struct reg_service *service, bool *is_enabled)
{
    const struct slice value = reg_map_value(service->meta, REG_CONNECTION_WATCH_KEY);
    if (slice_ieq(value, SLICE_LIT("true")) || slice_ieq(value, SLICE_LIT("false"))) {
        *is_enabled = slice_ieq(value, SLICE_LIT("true"));
        return true;
    }
    return value.len == 0;
}

#endif
