/* The parameter ?owner= of GET /v1/agent/service/ and /v1/agent/health/service/id/.
 *
 * With it, a process confirms that it still runs (registry/catalog/process_owner.h). Each probed
 * check of its instance gets the confirmation, on the path of a heartbeat. The read does not wait
 * for that, and a lost confirmation is repeated by the next read. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "api/agent/handlers.h"
#include "api/endpoints/common.h"
#include "api/endpoints/ownership.h"
#include "registry/catalog/process_owner.h"

enum {
    CONFIRMATIONS_MAX = 1024, /* in flight; they share their queues with heartbeats */
    EXAMINED_CHECKS_MAX = 1024
};

struct confirmation {
    struct reg_probe_req request;
    char text[]; /* the slices of the request point here */
};

static atomic_uint n_confirmations;

/* Runs on the thread that completes the request. */
static void on_confirmation_done(struct reg_reply *reply)
{
    free(container_of(reply, struct confirmation, request.reply));
    (void)atomic_fetch_sub(&n_confirmations, 1); /* the previous value is not needed */
}

/* Copies @text, which is not empty, to *@at, and advances that pointer. */
static struct slice confirmation_copy(char **at, struct slice text)
{
    const struct slice copy = slice_of(memcpy(*at, text.p, text.len), text.len);
    *at += text.len;
    return copy;
}

static void confirmation_send(struct reg_prober *prober,
                              const struct reg_check *check,
                              struct slice stamp)
{
    struct confirmation *c = malloc(sizeof *c + check->node.len + check->check_id.len + stamp.len);
    if (c == NULL) {
        return;
    }
    char *at = c->text;
    c->request =
        (struct reg_probe_req){.reply.done = on_confirmation_done, .op = REG_PROBE_REQ_OWNER};
    c->request.node = confirmation_copy(&at, check->node);
    c->request.check_id = confirmation_copy(&at, check->check_id);
    c->request.output = confirmation_copy(&at, stamp);
    list_init(&c->request.reply.link);
    if (atomic_fetch_add(&n_confirmations, 1) >= CONFIRMATIONS_MAX ||
        prober->submit(prober, &c->request) != 0) {
        on_confirmation_done(&c->request.reply);
    }
}

/* Confirms the probed checks of @service. Call it in a read transaction. */
static void confirmation_send_all(struct api_req *r,
                                  const struct reg_service *service,
                                  struct slice stamp)
{
    struct reg_iter it;
    struct reg_check check;
    reg_instance_checks(r->reader, &it, service->node, service->id);
    for (unsigned n = 0; n < EXAMINED_CHECKS_MAX && reg_checks_next(&it, &check); n++) {
        const uint8_t kind = check.probe.kind;
        if (kind != REG_PROBE_NONE && kind != REG_PROBE_TTL && kind != REG_PROBE_ALIAS) {
            confirmation_send(r->server->prober, &check, stamp);
        }
    }
    reg_iter_end(&it);
}

void agent_confirm_owner(struct api_req *r)
{
    const struct slice stamp = api_value(r, "owner");
    if (stamp.len == 0 || r->server->prober == NULL) {
        return;
    }
    const struct resolver_caller caller = ownership_caller(r);
    struct reg_service service;
    reg_read_begin(r->reader);
    if (resolver_find_service(r->reader, &caller, r->tail, &service, NULL) != TARGET_MISSING &&
        slice_eq(stamp, reg_confirming_owner(&service)) &&
        acl_may(r->acl, ACL_SERVICE, service.name, ACL_WRITE)) {
        confirmation_send_all(r, &service, stamp);
    }
    reg_read_end(r->reader);
}
