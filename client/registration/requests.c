/* All requests use Consul's API. A drain is the maintenance mode with DRAIN_REASON, and any other
 * maintenance is an operator's. */
#include "client/registration/requests.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/net/drain_reason.h"
#include "client/call.h"

enum { FULL_ID_SIZE = SERVICE_ID_MAX + 1 + INSTANCE_TEXT_SIZE };

static const char *requests_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

bool requests_set_definition(struct registration_instance *instance, json_t *body)
{
    struct service *service = &instance->service;
    json_decref(service->body);
    service->body = body;
    instance->is_complete = true;
    /* The caller has limited the ID. */
    (void)snprintf(service->id, sizeof service->id, "%s", requests_text(body, "ID"));
    return body != NULL;
}

const char *requests_address(const struct registration_instance *instance)
{
    return requests_text(instance->service.body, "Address");
}

/* ---- requests ---- */

/* Makes @body, which is NULL without memory, the body of @out. */
static void requests_add_body(const json_t *body, struct request *out)
{
    char *text = json_dumps(body, JSON_COMPACT);
    buf_add_str(&out->body, text != NULL ? text : "");
    out->body.failed = out->body.failed || text == NULL;
    free(text);
}

static void requests_register(struct registration_instance *instance,
                              enum registration_request request,
                              const struct request_context *context,
                              struct request *out)
{
    request_init(out, "PUT", "/v1/agent/service/register", NULL);
    if (request != SEND_RENEW_TOKEN && !context->keeps_maintenance) {
        request_param(out, "replace-existing-checks", "true"); /* in Consul, it ends maintenance */
    }
    json_t *body = instance->service.body;
    const char *stamp = request == SEND_HAND_BACK ? OWNER_OLDEST_STAMP
                        : request == SEND_RELEASE ? OWNER_RELEASED_STAMP
                                                  : instance->stamp;
    if (instance->service.has_stamp &&
        json_object_set_new(json_object_get(body, "Meta"), OWNER_STAMP_KEY, json_string(stamp)) !=
            0) {
        out->body.failed = true;
    } else if (instance->is_complete) {
        requests_add_body(body, out);
    } else {
        service_write(&instance->service, context->own_address, context->node_address,
                      context->ttl_failure != NULL ? "critical" : instance->ttl_status, &out->body);
    }
}

/* Only a server finds an instance by its ID and address. */
static const char *requests_full_id(const char *id, const char *address, char out[FULL_ID_SIZE])
{
    (void)snprintf(out, FULL_ID_SIZE, "%s@%s", id, address); /* it fits */
    return out;
}

static void requests_read(const struct registration_instance *instance,
                          const char *id,
                          bool wants_checks,
                          const struct request_context *context,
                          struct request *out)
{
    request_init(out, "GET", wants_checks ? "/v1/agent/health/service/id/" : "/v1/agent/service/",
                 id);
    /* The parameter also makes a read of the checks cheaper. */
    if (wants_checks ? !context->needs_newest_output : ownership_confirms(instance->stamp)) {
        request_param(out, "owner", context->lost_address == NULL ? instance->stamp : "none");
    }
    if (context->is_leaving) {
        request_param(out, "consistent", "");
    }
}

/* Unless @failure is NULL, it replaces the program's report. */
static void requests_heartbeat(const struct registration_instance *instance,
                               const char *failure,
                               struct request *out)
{
    json_t *body =
        json_pack("{s:s, s:s}", "Status", failure != NULL ? "critical" : instance->ttl_status,
                  "Output", failure != NULL ? failure : instance->ttl_output);
    request_init(out, "PUT", "/v1/agent/check/update/", instance->service.ttl_check);
    requests_add_body(body, out);
    json_decref(body);
}

/* A lookup by service would record this host as a consumer of the service. */
static void requests_confirm_drain(const struct registration_instance *instance,
                                   struct request *out)
{
    const char *id = instance->service.id;
    char filter[2 * SERVICE_ID_MAX + INSTANCE_TEXT_SIZE + 64];
    /* A server appends the address to an ID that several hosts use. The text fits. */
    (void)snprintf(filter, sizeof filter, "ServiceID == `%s` or ServiceID == `%s@%s`", id, id,
                   instance->listed_address);
    /* The checks of an unknown node are an empty list. */
    request_init(out, "GET", "/v1/health/node/", instance->node[0] != '\0' ? instance->node : "-");
    request_param(out, "filter", filter);
}

static void requests_deregister(const char *id, const char *note, struct request *out)
{
    request_init(out, "PUT", "/v1/agent/service/deregister/", id);
    if (note[0] != '\0') {
        request_param(out, "note", note);
    }
}

void requests_encode(struct registration_instance *instance,
                     enum registration_request request,
                     const struct request_context *context,
                     struct request *out)
{
    char full_id[FULL_ID_SIZE];
    const char *id = context->uses_full_id
                         ? requests_full_id(instance->service.id, context->lost_address, full_id)
                         : instance->service.id;
    switch (request) {
        case SEND_FIND_NODE:
            request_init(out, "GET", context->node_query, NULL);
            break;
        case SEND_READ_OWNER:
        case SEND_READ_CHECKS:
            requests_read(instance, id, request == SEND_READ_CHECKS, context, out);
            break;
        case SEND_READ_HOST:
            request_init(out, "GET", "/v1/agent/service/",
                         requests_full_id(instance->service.id, instance->listed_address, full_id));
            break;
        case SEND_REGISTER:
        case SEND_RENEW_TOKEN:
        case SEND_HAND_BACK:
        case SEND_RELEASE:
            requests_register(instance, request, context, out);
            break;
        case SEND_HEARTBEAT:
            requests_heartbeat(instance, context->ttl_failure, out);
            break;
        case SEND_FAIL_TTL:
            requests_heartbeat(instance, "the program has stopped", out);
            break;
        case SEND_BEGIN_DRAIN:
        case SEND_END_DRAIN:
            request_init(out, "PUT", "/v1/agent/service/maintenance/", id);
            request_param(out, "enable", request == SEND_BEGIN_DRAIN ? "true" : "false");
            request_param(out, "reason", DRAIN_REASON);
            break;
        case SEND_CONFIRM_DRAIN:
            requests_confirm_drain(instance, out);
            break;
        case SEND_REMOVE_STALE:
            requests_deregister(id, "replaced by a new rollcall run", out);
            break;
        case SEND_REMOVE_FORMER:
            requests_deregister(id, "moved to another server by rollcall run", out);
            break;
        case SEND_REMOVE_MOVED:
            requests_deregister(id, "the host has lost this address", out);
            break;
        case SEND_DEREGISTER:
            requests_deregister(id, instance->exit_note, out);
            break;
        case SEND_NOTHING:
            assert(request != SEND_NOTHING);
    }
}

/* ---- responses ---- */

/* Older versions of Consul report an unknown instance or check with the status 500. */
static enum registration_result requests_result(const struct answer *a)
{
    const struct slice text = buf_slice(&a->http.body);
    if (a->http.status == 404 || (a->http.status == 500 && text.len > 0 &&
                                  (memmem(text.p, text.len, "nknown ", 7) != NULL ||
                                   memmem(text.p, text.len, "associated TTL", 14) != NULL))) {
        return RESULT_UNKNOWN;
    }
    if (a->http.status == 200) {
        return RESULT_ACCEPTED;
    }
    return answer_is_trouble(a) ? RESULT_FAILED : RESULT_REFUSED;
}

/* Node checks are ignored. */
static void requests_read_checks(struct registration_instance *instance,
                                 const json_t *checks,
                                 struct registration_listing *out)
{
    instance->node[0] = '\0';
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = json_array_get(checks, i);
        const struct slice id = slice_str(requests_text(check, "CheckID"));
        const char *output = requests_text(check, "Output");
        if (requests_text(check, "ServiceID")[0] == '\0') {
            continue;
        }
        (void)snprintf(instance->node, sizeof instance->node, "%s", requests_text(check, "Node"));
        if (strcmp(requests_text(check, "Notes"), DRAIN_REASON) == 0) {
            out->has_drain = true;
        } else if (slice_starts(id, SLICE_LIT("_service_maintenance")) ||
                   slice_starts(id, SLICE_LIT("_node_maintenance"))) {
            out->has_maintenance = true;
        } else if (strcmp(requests_text(check, "Status"), "critical") == 0) {
            out->is_critical = true;
            out->has_output = output[0] != '\0';
            (void)snprintf(instance->check_output, sizeof instance->check_output, "%s", output);
            out->is_unconfirmed |=
                slice_starts(slice_str(output), SLICE_LIT(OWNER_UNCONFIRMED_OUTPUT));
            /* A server appends the host's address to an ID that several hosts use. */
            out->has_expired_ttl |= slice_starts(id, slice_str(instance->service.ttl_check)) &&
                                    slice_starts(slice_str(output), SLICE_LIT("TTL expired"));
        }
    }
}

void requests_decode(struct registration_instance *instance,
                     enum registration_request request,
                     const struct answer *response,
                     bool is_new,
                     struct registration_event *event)
{
    struct registration_listing *listing = &event->listing;
    event->result = requests_result(response);
    if (request != SEND_READ_OWNER && request != SEND_READ_CHECKS &&
        request != SEND_CONFIRM_DRAIN) {
        return;
    }
    json_t *root = json_loadb(response->http.body.p, response->http.body.len, 0, NULL);
    if (request == SEND_CONFIRM_DRAIN) {
        /* A token without node:read receives no checks, but the servers have a leader. */
        listing->has_drain = json_array_size(root) == 0;
        requests_read_checks(instance, root, listing);
        json_decref(root);
        return;
    }
    const json_t *service = request == SEND_READ_OWNER ? root : json_object_get(root, "Service");
    if (request == SEND_READ_CHECKS && json_is_object(service)) {
        event->result = RESULT_ACCEPTED; /* the statuses 429 and 503 report the health */
        listing->has_checks = true;
        requests_read_checks(instance, json_object_get(root, "Checks"), listing);
    }
    if (is_new) {
        ownership_succeed(service, instance->stamp);
    }
    listing->owner = ownership_of(service, instance->stamp);
    (void)snprintf(instance->listed_address, sizeof instance->listed_address, "%s",
                   requests_text(service, "Address"));
    json_decref(root);
}
