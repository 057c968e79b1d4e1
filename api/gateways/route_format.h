/* The properties of a gateway format. The table of formats is in formats/formats.c. */
#ifndef API_GATEWAYS_ROUTE_FORMAT_H_
#define API_GATEWAYS_ROUTE_FORMAT_H_

#include "api/gateways/split_weights.h"

struct gateway_plan;

enum route_format_flag {
    FORMAT_INLINE = 1 << 0, /* the default of ?endpoints= is inline */
    /* The user's own configuration authenticates. Without this flag, a route that requires
     * authentication is denied, unless there is ?auth_by= or ?unprotected=serve. */
    FORMAT_USER_AUTH = 1 << 1,
    FORMAT_ADMIN_LAYOUT = 1 << 2,  /* it supports ?layout=admin */
    FORMAT_NO_GATEWAY = 1 << 3,    /* it forwards no requests, so it gets no fallback instances */
    FORMAT_REPORTS_ZONE = 1 << 4,  /* it can report "zone" as lossy without ?zone= */
    FORMAT_ONE_CLUSTER = 1 << 5,   /* ?service= selects an upstream, and not the gateway's routes */
    FORMAT_DECODES_SLASH = 1 << 6, /* it matches "%2F" as "/", and applies needs_encoded_slash */
    FORMAT_LISTS_LATER = 1 << 7    /* the caller lists the instances, with plan_backends.h */
};

struct route_format {
    const char *name;
    void (*render)(struct gateway_plan *plan, struct buf *out);
    unsigned flags;           /* enum route_format_flag */
    const char *content_type; /* NULL: JSON */
    const char *listen;       /* the default of ?listen= */
    /* The section of the gateway policy that applies, or NULL. A format with a section also lists
     * the instances that the gateway's discovery would miss. */
    const char *policy_section;
    /* Returns why the gateway cannot express @route, or NULL. Pure. */
    const char *(*refuses)(const struct reg_route *route);
    /* Returns false if the mechanism @auth_by cannot check the scopes of @route, which is then
     * denied. NULL means that every mechanism receives the scopes. */
    bool (*checks_scopes)(const struct reg_route *route, struct slice auth_by);
    enum weight_limit weight_limit;
    void *user; /* for @render, if the format is created for one request */
};

static inline bool route_format_has(const struct route_format *format, enum route_format_flag flag)
{
    return (format->flags & flag) != 0;
}

#endif
