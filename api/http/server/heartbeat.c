#include "api/http/server/heartbeat.h"

#include "api/http/request/read_barrier.h"
#include "api/http/request/request.h"
#include "base/err.h"

static bool is_heartbeat(const struct request *r)
{
    return r->pub.endpoint != NULL && (r->pub.endpoint->flags & API_HEARTBEAT) != 0;
}

static struct reg_contact contact_of(const struct request *r)
{
    return reg_proposer_status(r->loop->server->proposer).contact;
}

static void reply_cause(struct request *r, int status, enum reg_contact_cause cause)
{
    request_finish(r, request_answer_text(status, reg_contact_text(cause)), false);
}

bool heartbeat_refuse(struct request *r)
{
    if (!is_heartbeat(r)) {
        return false;
    }
    const struct reg_contact contact = contact_of(r);
    if (contact.state == REG_CONTACT_OK) {
        return false;
    }
    /* Consul reports a missing leader with 500. */
    reply_cause(r, contact.cause == REG_CAUSE_NO_LEADER ? 500 : 503, contact.cause);
    return true;
}

/* A passed read barrier proves contact with a leader and a current store. */
static void on_barrier(struct request *r, int status)
{
    if (status != 0) {
        read_barrier_refuse(r, status);
        return;
    }
    loop_sync(r->loop);
    (void)loop_has_acls(r->loop); /* refreshes the ACL mode for the authorization that follows */
    r->authorized(r);
}

void heartbeat_admit(struct request *r, void (*next)(struct request *r))
{
    const bool requires_leader = slice_is(api_header(&r->pub, "X-Require-Leader"), "true");
    if (!requires_leader && !is_heartbeat(r)) {
        next(r);
        return;
    }
    const struct reg_contact contact = contact_of(r);
    if (contact.state == REG_CONTACT_OK) {
        next(r);
    } else if (requires_leader) {
        reply_cause(r, 503, contact.cause);
    } else {
        r->authorized = next;
        const int rc = contact.state == REG_CONTACT_LOST ? E_NOTLEADER
                                                         : read_barrier_wait(r, false, on_barrier);
        if (rc != 0) {
            read_barrier_refuse(r, rc);
        }
    }
}

void heartbeat_tick(struct request *r)
{
    if (r->wait.after != NULL && is_heartbeat(r) && contact_of(r).state == REG_CONTACT_LOST) {
        r->wait.status = E_NOTLEADER;
        read_barrier_resume(r);
    }
}
