/* The thread has a loop of its own, because the main thread blocks while it opens the store. */
#include "dns/standby_uv.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mailbox.h"
#include "dns/udp_uv.h"

struct dns_standby {
    struct loop_thread thread;
    struct dns_sockets sockets; /* only UDP */
    uv_poll_t poll;
    bool has_poll;
};

static void standby_on_readable(uv_poll_t *poll, int status, int events)
{
    (void)status; /* after an error, the queries wait for the serving threads */
    (void)events;
    const struct dns_sockets *sockets = &container_of(poll, struct dns_standby, poll)->sockets;
    dns_udp_refuse_queued(sockets->udp, sockets->wildcard);
}

static void standby_on_stop(uv_async_t *wake)
{
    struct dns_standby *standby = container_of(wake, struct dns_standby, thread.mailbox.handle);
    if (standby->has_poll) {
        uv_close((uv_handle_t *)&standby->poll, NULL);
    }
    mailbox_close(&standby->thread.mailbox, NULL);
}

int dns_standby_start(struct dns_standby **out,
                      const char *address,
                      uint16_t port,
                      struct errmsg *e)
{
    struct dns_sockets sockets;
    const int rc = dns_sockets_open_udp(&sockets, address, port, e);
    if (rc != 0) {
        return rc;
    }
    struct dns_standby *standby = calloc(1, sizeof *standby);
    if (standby == NULL || !loop_thread_init(&standby->thread, standby_on_stop)) {
        (void)close(sockets.udp);
        free(standby);
        return err_set(e, E_NOMEM, "dns: cannot create an event loop");
    }
    standby->sockets = sockets;
    standby->has_poll = uv_poll_init(&standby->thread.loop, &standby->poll, sockets.udp) == 0;
    if (!standby->has_poll ||
        uv_poll_start(&standby->poll, UV_READABLE, standby_on_readable) != 0 ||
        !loop_thread_start(&standby->thread, "dns-standby")) {
        const int reason = errno;
        dns_standby_stop(standby);
        return err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(reason));
    }
    *out = standby;
    return 0;
}

int dns_standby_hand_over(struct dns_standby *standby)
{
    const int fd = standby->sockets.udp;
    mailbox_wake(&standby->thread.mailbox);
    loop_thread_join(&standby->thread);
    const bool closed = loop_thread_fini(&standby->thread);
    assert(closed);
    free(standby);
    return fd;
}

void dns_standby_stop(struct dns_standby *standby)
{
    if (standby != NULL) {
        (void)close(dns_standby_hand_over(standby));
    }
}
