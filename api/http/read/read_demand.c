/* The row of an endpoint says what its reads are about. The past is not counted: nobody works with
 * that. */
#include "api/http/read/read_demand.h"

#include "api/http/read/read_past.h"

uint64_t read_subject(const struct request *r)
{
    const enum demand_kind kind = r->pub.endpoint->demand;
    /* A client that may not read a service gets no instance, so it is no consumer. */
    const bool is_denied =
        kind == DEMAND_SERVICE && !acl_may(r->pub.acl, ACL_SERVICE, r->pub.tail, ACL_READ);
    return read_past_asked(r) || is_denied ? 0 : demand_subject(kind, r->pub.tail);
}

struct demand_client read_demand_client(const struct request *r)
{
    return (struct demand_client){
        .caller = api_caller(&r->pub, CALLER_VERIFIED),
        .is_from_wan = r->pub.is_from_wan,
        .has_own_token = r->pub.token.len > 0 && !r->pub.has_default_token};
}

void read_count_client(struct api_loop *a,
                       const struct demand_client *client,
                       const char *accessor,
                       struct demand_read *read)
{
    if (client->caller.source == CALLER_NO_ADDRESS) {
        return;
    }
    read->address = client->caller.address;
    read->accessor = client->has_own_token ? accessor : NULL;
    read->node = a->server->node;
    read->origin = client->is_from_wan                       ? DEMAND_FROM_DATACENTER
                   : client->caller.source == CALLER_UNKNOWN ? DEMAND_FROM_PROXY
                                                             : DEMAND_FROM_CLIENT;
    read->now_s = loop_moment(a)->wall_s;
    demand_count(a->reader, read);
}

void read_count(struct request *r)
{
    const enum demand_kind kind = r->pub.endpoint->demand;
    const struct acl_who *who = r->pub.who;
    if (kind == DEMAND_NOTHING) {
        return;
    }
    const struct demand_client client = read_demand_client(r);
    read_count_client(
        r->loop, &client, who == NULL || who->anonymous ? NULL : who->accessor,
        &(struct demand_read){.subject = read_subject(r),
                              .service = kind == DEMAND_SERVICE ? r->pub.tail : slice_of(NULL, 0),
                              .way = kind == DEMAND_ROUTES ? DEMAND_GATEWAY : DEMAND_HTTP});
}

void read_count_kept(struct api_loop *a,
                     const struct answer *answer,
                     const struct http_head *head,
                     const unsigned char *peer,
                     const char *accessor)
{
    if (answer->subject == 0) {
        return;
    }
    const struct demand_client client = {
        .caller =
            caller_resolve(a->server->access, peer, head->fields, head->n_fields, CALLER_VERIFIED),
        .has_own_token = true};
    read_count_client(
        a, &client, accessor,
        &(struct demand_read){.subject = answer->subject,
                              .way = answer->is_of_gateway ? DEMAND_GATEWAY : DEMAND_HTTP});
}
