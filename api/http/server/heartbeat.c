#include "api/http/server/heartbeat.h"

static bool request_is_heartbeat(const struct request *r)
{
    return r->pub.endpoint != NULL && (r->pub.endpoint->flags & API_HEARTBEAT) != 0;
}

/* A passed read barrier proves contact with a leader and a current store. */
static void on_contact_restored(struct request *r, int status)
{
    loop_refresh(r->loop);
    request_continue(r, status);
}

void heartbeat_admit(struct request *r, void (*next)(struct request *r))
{
    static const struct wait_type type = {
        .resume = on_contact_restored, .fail = read_barrier_refuse, .cancel = request_dequeue};
    if (!read_barrier_enforce_leader(r)) {
        return;
    }
    struct reg_contact contact = {.state = REG_CONTACT_OK};
    if (request_is_heartbeat(r)) {
        contact = reg_proposer_status(r->pub.server->proposer).contact;
    }
    if (contact.state == REG_CONTACT_OK) {
        next(r);
    } else if (contact.state == REG_CONTACT_LOST) {
        read_barrier_refuse(r, E_NOTLEADER);
    } else {
        r->next = next;
        read_barrier_wait(r, false, &type);
    }
}

void heartbeat_tick(struct request *r)
{
    if (!list_empty(&r->wait.link) && request_is_heartbeat(r) &&
        reg_proposer_status(r->pub.server->proposer).contact.state == REG_CONTACT_LOST) {
        request_wake(r, E_NOTLEADER);
    }
}
