/* Encodes each request of a registration, and decodes its response for the machine.
 *
 * It decides nothing. One thread at a time uses an instance. */
#ifndef CLIENT_REGISTRATION_REQUESTS_H_
#define CLIENT_REGISTRATION_REQUESTS_H_

#include "client/answer.h"
#include "client/registration/machine.h"
#include "client/request.h"
#include "client/service.h"

enum { INSTANCE_TEXT_SIZE = 256 };

struct registration_instance {
    struct service service;
    bool is_complete; /* service.body is the whole definition, from requests_set_definition() */
    char stamp[OWNERSHIP_STAMP_SIZE];
    const char *ttl_status; /* "passing", "warning" or "critical" */
    char ttl_output[INSTANCE_TEXT_SIZE];
    char exit_note[INSTANCE_TEXT_SIZE]; /* the reason of the deregistration; may be empty */
    /* From the last reads. Each may be truncated. */
    char listed_address[INSTANCE_TEXT_SIZE];
    char node[INSTANCE_TEXT_SIZE];
    char check_output[INSTANCE_TEXT_SIZE]; /* of a critical check */
};

struct request_context {
    const char *own_address;  /* for an incomplete definition without an address */
    const char *node_address; /* for its checks, if own_address is empty too */
    const char *node_query;   /* the path of SEND_FIND_NODE */
    const char *ttl_failure;  /* unless NULL, the TTL check is critical with this output */
    const char *lost_address; /* NULL unless the host has lost it; reads then confirm nothing */
    bool uses_full_id;        /* requests select the instance at that address */
    bool needs_newest_output; /* a read with ?owner gets the stored one */
    bool is_leaving;
    bool keeps_maintenance; /* a registration must not end an operator's maintenance */
};

/* Takes @body, which has an ID and a Meta object, as the whole definition. Returns false if it is
 * NULL. */
bool requests_set_definition(struct registration_instance *instance, json_t *body);

/* Returns the address in a whole definition, or "". */
const char *requests_address(const struct registration_instance *instance);

/* Initializes @out. Without memory, one of its buffers has failed. */
void requests_encode(struct registration_instance *instance,
                     enum registration_request request,
                     const struct request_context *context,
                     struct request *out);

/* Sets the result and the listing of @event from the @response to @request, except for the members
 * that compare addresses. With @is_new, the stamp was never registered, and may change. */
void requests_decode(struct registration_instance *instance,
                     enum registration_request request,
                     const struct answer *response,
                     bool is_new,
                     struct registration_event *event);

#endif
