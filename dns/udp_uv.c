/* on_poll() ─► recvmmsg() ─► udp_answer_packet() for each ─► udp_send_answers()
 *
 * recvmmsg() fills up to BATCH fixed buffers. The answers are written one behind the other into one
 * arena, and sendmmsg() sends them: at the end of the batch, or as soon as the arena has no room
 * for an answer of the largest size. A turn of the loop reads at most TURN_BATCHES batches, so that
 * other work gets its share.
 *
 * When we listen on a wildcard address, a control message of each packet tells to which of our
 * addresses it was sent. The answer is sent with the same control message, so it comes from
 * there. */
#include "dns/udp_uv.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/log/log.h"
#include "base/net/ip.h"
#include "dns/reflection.h"
#include "dns/shed.h"

enum {
    BATCH = 32,
    TURN_BATCHES = 8,
    QUERY_MAX = 2048,       /* bytes; longer ones are dropped */
    ARENA_SIZE = 3 * 65536, /* room for two answers of the largest size, or for many */
    /* One IP_PKTINFO or IPV6_PKTINFO, and a time stamp. */
    CONTROL_SIZE = CMSG_SPACE(sizeof(struct in6_pktinfo)) + CMSG_SPACE(sizeof(struct timespec)),
    WAITING_MAX = 4096 /* queries that wait for a recursor */
};

static_assert((int)ARENA_SIZE > (int)DNS_MESSAGE_MAX, "an answer fits");

struct dns_udp {
    uv_poll_t poll;
    int fd;
    bool wildcard;
    struct dns_responder *responder;
    struct dns_relay *relay;
    struct dns_shed shed;
    uint64_t batch_ns; /* when the batch at hand was taken, steady */
    struct list waiting;
    unsigned n_waiting;
    void (*on_stopped)(void *arg);
    void *arg;
    struct mmsghdr in[BATCH];
    struct mmsghdr out[BATCH];
    struct iovec in_iov[BATCH];
    struct iovec out_iov[BATCH];
    struct sockaddr_storage from[BATCH];
    _Alignas(struct cmsghdr) uint8_t control[BATCH][CONTROL_SIZE];
    uint8_t query[BATCH][QUERY_MAX];
    unsigned n_out;
    size_t arena_len;
    uint8_t arena[ARENA_SIZE];
};

/* A query that waits for a recursor, and the way back to its client. */
struct udp_waiting {
    struct dns_asker asker;
    struct dns_udp *owner;
    struct list link;
    size_t control_len;
    _Alignas(struct cmsghdr) uint8_t control[CONTROL_SIZE];
    uint8_t query[];
};

static void udp_headers_reset(struct dns_udp *udp)
{
    for (unsigned i = 0; i < BATCH; i++) {
        udp->in_iov[i] = (struct iovec){udp->query[i], QUERY_MAX};
        udp->in[i].msg_hdr = (struct msghdr){.msg_name = &udp->from[i],
                                             .msg_namelen = sizeof(udp->from[i]),
                                             .msg_iov = &udp->in_iov[i],
                                             .msg_iovlen = 1,
                                             .msg_control = udp->control[i],
                                             .msg_controllen = CONTROL_SIZE};
    }
}

/* Send the answers in the arena. One that the kernel refuses is dropped. */
static void udp_send_answers(struct dns_udp *udp)
{
    unsigned at = 0;
    while (at < udp->n_out) {
        int n = sendmmsg(udp->fd, udp->out + at, udp->n_out - at, MSG_DONTWAIT);
        if (n > 0) {
            at += (unsigned)n;
            continue;
        }
        udp->responder->stats.dropped++;
        at++; /* also when the socket's buffer is full: each message is tried once */
    }
    udp->n_out = 0;
    udp->arena_len = 0;
}

/* How long the packet waited in the kernel; 0 when it has no time stamp. */
static int64_t packet_age_ns(struct msghdr *header, int64_t now_ns)
{
    for (struct cmsghdr *cmsg = CMSG_FIRSTHDR(header); cmsg != NULL;
         cmsg = CMSG_NXTHDR(header, cmsg)) {
        if (cmsg->cmsg_level == SOL_SOCKET && cmsg->cmsg_type == SCM_TIMESTAMPNS) {
            struct timespec at;
            memcpy(&at, CMSG_DATA(cmsg), sizeof(at));
            return now_ns - (at.tv_sec * (int64_t)1000000000 + at.tv_nsec);
        }
    }
    return 0;
}

/* Make the packet's control messages fit for the answer: keep the address that was asked, as the
 * one to send from, and let routing choose the interface. The time stamp goes: the kernel takes
 * none. */
static void packet_control_prepare(bool wildcard, struct msghdr *header)
{
    struct cmsghdr *first = CMSG_FIRSTHDR(header);
    struct cmsghdr *info = NULL;
    for (struct cmsghdr *cmsg = first; cmsg != NULL; cmsg = CMSG_NXTHDR(header, cmsg)) {
        if (cmsg->cmsg_level == IPPROTO_IP && cmsg->cmsg_type == IP_PKTINFO) {
            ((struct in_pktinfo *)(void *)CMSG_DATA(cmsg))->ipi_ifindex = 0;
            info = cmsg;
        } else if (cmsg->cmsg_level == IPPROTO_IPV6 && cmsg->cmsg_type == IPV6_PKTINFO) {
            info = cmsg;
        }
    }
    if (!wildcard || info == NULL) {
        header->msg_control = NULL;
        header->msg_controllen = 0;
        return;
    }
    size_t len = CMSG_ALIGN(info->cmsg_len);
    memmove(first, info, info->cmsg_len);
    header->msg_controllen = len;
}

/* ---- queries that wait for a recursor ---- */

static void udp_waiting_free(struct udp_waiting *waiting)
{
    waiting->owner->n_waiting--;
    list_remove(&waiting->link);
    free(waiting);
}

static void on_relayed(struct dns_asker *asker, const uint8_t *answer, size_t n)
{
    struct udp_waiting *waiting = container_of(asker, struct udp_waiting, asker);
    struct iovec iov = {(void *)(uintptr_t)answer, n};
    struct msghdr header = {.msg_name = &asker->from,
                            .msg_namelen = sockaddr_size(&asker->from),
                            .msg_iov = &iov,
                            .msg_iovlen = 1,
                            .msg_control = waiting->control_len == 0 ? NULL : waiting->control,
                            .msg_controllen = waiting->control_len};
    if (n != 0 && sendmsg(waiting->owner->fd, &header, MSG_DONTWAIT) < 0) {
        waiting->owner->responder->stats.dropped++;
    }
    udp_waiting_free(waiting);
}

/* Let query @i wait for a recursor. Returns 0; if that is not possible, the length of the answer in
 * @out. */
static size_t udp_relay_packet(struct dns_udp *udp,
                               unsigned i,
                               const struct dns_request *request,
                               uint8_t *out)
{
    const struct msghdr *in = &udp->in[i].msg_hdr;
    const size_t n = request->n;
    struct udp_waiting *waiting =
        udp->n_waiting == WAITING_MAX ? NULL : calloc(1, sizeof(struct udp_waiting) + n);
    if (waiting == NULL) {
        return dns_respond_error(udp->responder, request, DNS_RCODE_SERVFAIL, out);
    }
    waiting->owner = udp;
    memcpy(waiting->query, request->msg, n);
    waiting->control_len = in->msg_controllen;
    if (waiting->control_len != 0) {
        memcpy(waiting->control, in->msg_control, waiting->control_len);
    }
    waiting->asker = (struct dns_asker){.responder = udp->responder,
                                        .relay = udp->relay,
                                        .request = *request,
                                        .from = udp->from[i],
                                        .done = on_relayed};
    waiting->asker.request.msg = waiting->query;
    list_push(&udp->waiting, &waiting->link);
    udp->n_waiting++;
    size_t len = dns_asker_begin(&waiting->asker, out);
    if (len != 0) {
        udp_waiting_free(waiting);
    }
    return len;
}

/* ---- queries ---- */

/* Write the answer to query @i into @at. Returns its length; 0: there is none, or not yet. */
static size_t udp_respond_packet(struct dns_udp *udp, unsigned i, uint32_t now, uint8_t *at)
{
    const struct dns_request request = {.msg = udp->query[i],
                                        .n = udp->in[i].msg_len,
                                        .transport = DNS_UDP,
                                        .now = now,
                                        .from = &udp->from[i]};
    size_t n = 0;
    if (!dns_reflection_allows(&udp->responder->zone.options, &udp->from[i], udp->batch_ns)) {
        return dns_respond_by_tcp(udp->responder, &request, at);
    }
    switch (dns_respond(udp->responder, &request, at, &n)) {
        case DNS_SILENT:
            return 0;
        case DNS_ANSWERED:
            return n;
        case DNS_RELAYED:
            return udp_relay_packet(udp, i, &request, at);
    }
    return 0;
}

static void udp_answer_packet(struct dns_udp *udp, unsigned i, int64_t now_ns)
{
    struct msghdr *in = &udp->in[i].msg_hdr;
    if ((in->msg_flags & MSG_TRUNC) != 0) {
        udp->responder->stats.queries++;
        udp->responder->stats.dropped++;
        return;
    }
    if (dns_shed_is_due(&udp->shed, packet_age_ns(in, now_ns), udp->batch_ns)) {
        dns_responder_shed(udp->responder);
        return;
    }
    if (ARENA_SIZE - udp->arena_len < DNS_MESSAGE_MAX) {
        udp_send_answers(udp);
    }
    packet_control_prepare(udp->wildcard, in);
    uint8_t *at = udp->arena + udp->arena_len;
    size_t n = udp_respond_packet(udp, i, (uint32_t)(now_ns / 1000000000), at);
    if (n == 0) {
        return;
    }
    udp->out_iov[udp->n_out] = (struct iovec){at, n};
    udp->out[udp->n_out].msg_hdr = (struct msghdr){.msg_name = in->msg_name,
                                                   .msg_namelen = in->msg_namelen,
                                                   .msg_iov = &udp->out_iov[udp->n_out],
                                                   .msg_iovlen = 1,
                                                   .msg_control = in->msg_control,
                                                   .msg_controllen = in->msg_controllen};
    udp->n_out++;
    udp->arena_len += n;
}

static void on_poll(uv_poll_t *poll, int status, int events);

/* After an error on the socket libuv stops polling: clear the error and poll again. */
static void on_poll_error(struct dns_udp *udp, int status)
{
    int error = 0;
    socklen_t len = sizeof(error);
    (void)getsockopt(udp->fd, SOL_SOCKET, SO_ERROR, &error, &len); /* reading it clears it */
    log_warn("dns", "UDP socket reported an error: error=%s errno=%d", uv_strerror(status), error);
    int rc = uv_poll_start(&udp->poll, UV_READABLE, on_poll);
    if (rc != 0) {
        log_error("dns", "Stopped serving DNS over UDP: error=%s", uv_strerror(rc));
    }
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct dns_udp *udp = container_of(poll, struct dns_udp, poll);
    (void)events; /* readable is all that we asked for */
    if (status < 0) {
        on_poll_error(udp, status);
        return;
    }
    for (unsigned turn = 0; turn < TURN_BATCHES; turn++) {
        udp_headers_reset(udp);
        int n = recvmmsg(udp->fd, udp->in, BATCH, MSG_DONTWAIT, NULL);
        if (n <= 0) {
            dns_shed_emptied(&udp->shed);
            return; /* EAGAIN: nothing waits; else the next turn tries again */
        }
        dns_responder_sync(udp->responder);
        /* Time stamps are on the wall clock. If it jumps, the ages of one batch are wrong. */
        int64_t now_ns = clock_wall_ns();
        udp->batch_ns = clock_mono_ns();
        for (unsigned i = 0; i < (unsigned)n; i++) {
            udp_answer_packet(udp, i, now_ns);
        }
        udp_send_answers(udp);
        if (n < BATCH) {
            dns_shed_emptied(&udp->shed);
            return;
        }
    }
}

/* Writes the refusal of the query @msg to @out. Returns its length, or 0 for a malformed query. */
static size_t udp_write_refusal(const uint8_t *msg, size_t n, uint8_t out[DNS_NOT_READY_MAX])
{
    struct dns_query query;
    return dns_query_parse(msg, n, &query) == DNS_VERDICT_ANSWER ? dns_answer_not_ready(&query, out)
                                                                 : 0;
}

void dns_udp_refuse_queued(int fd, bool wildcard)
{
    for (unsigned i = 0; i < WAITING_MAX; i++) {
        uint8_t query[QUERY_MAX];
        uint8_t response[DNS_NOT_READY_MAX];
        _Alignas(struct cmsghdr) uint8_t control[CONTROL_SIZE];
        struct sockaddr_storage from;
        struct iovec iov = {query, sizeof query};
        struct msghdr header = {.msg_name = &from,
                                .msg_namelen = sizeof from,
                                .msg_iov = &iov,
                                .msg_iovlen = 1,
                                .msg_control = control,
                                .msg_controllen = sizeof control};
        const ssize_t n = recvmsg(fd, &header, MSG_DONTWAIT);
        if (n < 0) {
            return;
        }
        packet_control_prepare(wildcard, &header);
        iov = (struct iovec){response, udp_write_refusal(query, (size_t)n, response)};
        if (iov.iov_len > 0) {
            (void)sendmsg(fd, &header, MSG_DONTWAIT); /* else the client repeats its query */
        }
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct dns_udp *udp = container_of((uv_poll_t *)handle, struct dns_udp, poll);
    void (*cb)(void *) = udp->on_stopped;
    void *arg = udp->arg;
    dns_udp_refuse_queued(udp->fd, udp->wildcard);
    (void)close(udp->fd); /* nothing is left to flush on a datagram socket */
    free(udp);
    if (cb != NULL) {
        cb(arg);
    }
}

int dns_udp_start(struct dns_udp **out,
                  uv_loop_t *loop,
                  const struct dns_sockets *sockets,
                  struct dns_responder *responder,
                  struct dns_relay *relay)
{
    struct dns_udp *udp = calloc(1, sizeof(*udp));
    if (udp == NULL || uv_poll_init(loop, &udp->poll, sockets->udp) != 0) {
        (void)close(sockets->udp); /* nothing was sent through it */
        free(udp);
        return E_NOMEM;
    }
    udp->fd = sockets->udp;
    udp->wildcard = sockets->wildcard;
    udp->responder = responder;
    udp->relay = relay;
    list_init(&udp->waiting);
    if (uv_poll_start(&udp->poll, UV_READABLE, on_poll) != 0) {
        dns_udp_stop(udp, NULL, NULL);
        return E_IO;
    }
    *out = udp;
    return 0;
}

void dns_udp_stop(struct dns_udp *udp, void (*cb)(void *arg), void *arg)
{
    udp->on_stopped = cb;
    udp->arg = arg;
    while (!list_empty(&udp->waiting)) {
        struct udp_waiting *waiting = container_of(udp->waiting.next, struct udp_waiting, link);
        uint8_t refusal[DNS_NOT_READY_MAX];
        dns_asker_cancel(&waiting->asker);
        on_relayed(&waiting->asker, refusal,
                   udp_write_refusal(waiting->query, waiting->asker.request.n, refusal));
    }
    uv_close((uv_handle_t *)&udp->poll, on_closed);
}
