/* The row of an endpoint says what its reads are about. The past is not counted: nobody works with
 * that. */
#include "api/http/read/read_demand.h"

#include "api/http/read/read_past.h"

uint64_t read_subject(const struct request *r)
{
    return read_past_asked(r) ? 0 : demand_subject(r->pub.endpoint->demand, r->pub.tail);
}

void read_count(struct request *r)
{
    const enum demand_kind kind = r->pub.endpoint->demand;
    const struct acl_who *who = r->pub.who;
    unsigned char client[ACCESS_ADDRESS];
    if (kind == DEMAND_NOTHING || !api_peer(&r->pub, client)) {
        return;
    }
    demand_count(r->loop->reader,
                 &(struct demand_read){
                     .subject = read_subject(r),
                     .service = kind == DEMAND_SERVICE ? r->pub.tail : slice_of(NULL, 0),
                     .address = client,
                     .accessor = who == NULL || who->anonymous ? NULL : who->accessor,
                     .way = kind == DEMAND_ROUTES ? DEMAND_GATEWAY : DEMAND_HTTP,
                     .now_s = loop_moment(r->loop)->wall_s,
                 });
}

void read_count_kept(struct api_loop *a,
                     const struct answer *answer,
                     const unsigned char *client,
                     const char *accessor)
{
    if (answer->subject != 0 && client != NULL) {
        demand_count(a->reader, &(struct demand_read){
                                    .subject = answer->subject,
                                    .address = client,
                                    .accessor = accessor,
                                    .way = answer->is_of_gateway ? DEMAND_GATEWAY : DEMAND_HTTP,
                                    .now_s = loop_moment(a)->wall_s,
                                });
    }
}
