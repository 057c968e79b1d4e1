/* The datacenter comes from ?dc=, from the body of a catalog write, or from primary_datacenter. */
#include "api/http/forward/datacenter_route.h"

#include "api/http/forward/datacenter_pool.h"
#include "api/http/forward/primary_write.h"
#include "api/http/forward/query_failover.h"
#include "api/http/request/tunnel_origin.h"
#include "base/text/json_reader.h"

static struct slice datacenter_route_other(const struct request *r, struct slice name)
{
    return name.len == 0 || slice_is(name, r->pub.server->datacenter) ? slice_of(NULL, 0) : name;
}

struct slice datacenter_route_named(const struct request *r)
{
    if (r->pub.endpoint == NULL || (r->pub.endpoint->flags & API_DC) == 0) {
        return slice_of(NULL, 0);
    }
    const struct slice name = api_value(&r->pub, "datacenter");
    return datacenter_route_other(r, name.len > 0 ? name : api_value(&r->pub, "dc"));
}

/* As in Consul, these two endpoints ignore ?dc=. */
static struct slice datacenter_route_of_body(struct request *r)
{
    struct rj_value name;
    if ((!slice_is(r->pub.path, "/v1/catalog/register") &&
         !slice_is(r->pub.path, "/v1/catalog/deregister")) ||
        !(reg_federation_is_learning(r->pub.server->federation) || datacenter_is_federated(r)) ||
        !forward_body_member(r->pub.body, "Datacenter", &name) || name.type != RJ_STRING) {
        return slice_of(NULL, 0);
    }
    struct buf *text = api_buf(&r->pub);
    rj_text(&name, text);
    return datacenter_route_other(r, buf_slice(text));
}

bool datacenter_route_upload(struct request *r)
{
    if (r->pub.is_from_wan) {
        request_fail(r, 500, DATACENTER_UNKNOWN);
        return false;
    }
    return datacenter_forward(r, datacenter_route_named(r), NULL);
}

bool datacenter_route_take(struct request *r, void (*retry)(struct request *r))
{
    const bool has_definition =
        api_flag(&r->pub, QUERY_DEFINITION_PARAM) && query_failover_applies(r);
    if (has_definition && !r->pub.is_from_wan) {
        request_fail(r, 403, "Only another datacenter can send a query definition");
        return true;
    }
    /* These requests still have the ?dc= with which they reached the forwarding datacenter. */
    if (has_definition) {
        return false;
    }
    if (r->pub.is_from_wan && api_header(&r->pub, ORIGIN_HEADER_PRIMARY).len > 0) {
        return primary_write_reject_loop(r);
    }
    struct slice name = datacenter_route_named(r);
    if (name.len == 0 && r->pub.method == API_PUT) {
        name = datacenter_route_of_body(r);
    }
    if (name.len > 0 && r->pub.is_from_wan) {
        request_fail(r, 500, DATACENTER_UNKNOWN);
    } else if (name.len > 0) {
        if (!primary_write_is_deletion_in(r, name) || !primary_write_take(r, retry)) {
            (void)datacenter_forward(r, name, NULL); /* it responds in either case */
        }
    } else if (query_failover_applies(r)) {
        query_failover_arm(r);
        return false;
    } else {
        return primary_write_take(r, retry);
    }
    return true;
}
