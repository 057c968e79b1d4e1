/* Responses are not cached, so that each has a fresh result in its own order, as in Consul. */
#include "dns/forward/remote.h"

#include "registry/acl/acl_replica.h"

enum { RCODE_OFFSET = 3, RCODE_MASK = 0x0f, RCODE_REFUSED = 5 };

static void remote_release(struct dns_remote *remote)
{
    if (remote->message.len > 0) {
        explicit_bzero(remote->message.p, remote->message.len); /* it has a token */
    }
    buf_fini(&remote->message);
    buf_fini(&remote->refusal);
    prepared_failover_fini(&remote->failover);
}

static void remote_on_response(struct dns_forward_wait *wait, int status, struct slice response);

static bool remote_send(struct dns_remote *remote, struct slice datacenter)
{
    remote->forwarder = dns_datacenters_get(remote->datacenters, datacenter);
    remote->wait.done = remote_on_response;
    return remote->forwarder != NULL &&
           dns_forwarder_send(remote->forwarder, &remote->wait, buf_slice(&remote->message),
                              remote->is_udp ? DNS_FORWARD_ID_UDP : 0) == 0;
}

static bool remote_fail_over(struct dns_remote *remote)
{
    for (struct slice next; (next = prepared_failover_next(&remote->failover)).len > 0;) {
        if (remote_send(remote, next)) {
            return true;
        }
    }
    return false;
}

static void remote_on_response(struct dns_forward_wait *wait, int status, struct slice response)
{
    struct dns_remote *remote = container_of(wait, struct dns_remote, wait);
    const bool fails_over = remote->failover.definition.len > 0;
    const bool is_usable =
        status == 0 && (!fails_over || ((uint8_t)response.p[RCODE_OFFSET] & RCODE_MASK) == 0);
    if (status == 0 && !is_usable && remote->refusal.len == 0 &&
        ((uint8_t)response.p[RCODE_OFFSET] & RCODE_MASK) == RCODE_REFUSED) {
        buf_add_slice(&remote->refusal, response);
    }
    if (!is_usable && remote_fail_over(remote)) {
        return;
    }
    struct buf refusal = remote->refusal;
    remote->refusal = (struct buf)BUF_INIT;
    remote_release(remote);
    remote->done(remote, is_usable ? response : buf_slice(&refusal)); /* it may free @remote */
    buf_fini(&refusal);
}

/* A local token would be unknown in the other datacenter, and must not leave this one. */
static void remote_encode(struct dns_remote *remote, const struct dns_remote_query *query)
{
    struct wan_query message = query->message;
    message.definition = buf_slice(&remote->failover.definition);
    reg_read_begin(query->reader);
    if (acl_secret_is_local(query->reader, message.token)) {
        message.token = slice_of(NULL, 0);
    }
    reg_read_end(query->reader);
    wan_query_encode(&remote->message, &message);
}

bool dns_remote_begin(struct dns_remote *remote, const struct dns_remote_query *query)
{
    *remote = (struct dns_remote){
        .done = remote->done, .datacenters = query->datacenters, .is_udp = query->is_udp};
    if (query->is_failover) {
        prepared_failover_init(&remote->failover, query->reader, query->acl, query->federation,
                               query->name);
    }
    remote_encode(remote, query);
    const bool is_sent =
        buf_ok(&remote->message) &&
        (query->is_failover ? remote_fail_over(remote) : remote_send(remote, query->name));
    if (!is_sent) {
        remote_release(remote);
    }
    return is_sent;
}

void dns_remote_cancel(struct dns_remote *remote)
{
    dns_forwarder_cancel(remote->forwarder, &remote->wait);
    remote_release(remote);
}
