#include "api/console/listings.h"

const struct listing_kind *const listing_kinds[] = {
    &listing_services,     &listing_instances,
    &listing_nodes,        &listing_routes,
    &listing_tokens,       &listing_policies,
    &listing_sessions,     &listing_consumers,
    &listing_dependencies, NULL,
};
