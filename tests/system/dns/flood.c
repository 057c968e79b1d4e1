/* An open loop of DNS queries: as many as asked for each second, whether answered or not, as many
 * careless clients do. flood PORT RATE SECONDS NAME TYPE EDNS
 *
 * One thread, so that one processor is all it takes: in ticks of a millisecond it sends what is
 * due, then receives what is there. Ids are places in a table of times of departure, one table for
 * each socket; with SOCKETS of them an id comes again after more than a second at any rate that is
 * possible here, and an answer that late counts as lost. Prints one line: sent, answered, and
 * milliseconds that 50 and 99 of 100 answers took. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    SOCKETS = 16,
    IDS = 65536,
    BATCH = 64,
    QUERY_MAX = 300,
    TICKS = 1000,      /* in a second */
    TICKS_AFTER = 200, /* for what is still on its way */
    BUCKETS = 1000     /* of a millisecond */
};

struct flood {
    int fd[SOCKETS];
    uint64_t sent_ns[SOCKETS][IDS]; /* 0: answered, or not sent */
    uint8_t query[QUERY_MAX];
    size_t n_query;
    uint64_t answered;
    uint64_t took_ms[BUCKETS];
};

static uint64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t); /* cannot fail for this clock */
    return (uint64_t)t.tv_sec * 1000000000U + (uint64_t)t.tv_nsec;
}

static void query_make(struct flood *f, const char *name, unsigned type, unsigned edns)
{
    uint8_t *p = f->query;
    static const uint8_t head[12] = {0, 0, 1, 0, 0, 1};
    memcpy(p, head, sizeof(head));
    p[11] = edns != 0;
    p += sizeof(head);
    while (*name != '\0') {
        size_t n = strcspn(name, ".");
        if (n == 0 || n > 63 || (size_t)(p - f->query) + n > QUERY_MAX - 32) {
            (void)fprintf(stderr, "flood: bad name\n");
            exit(2);
        }
        *p++ = (uint8_t)n;
        memcpy(p, name, n);
        p += n;
        name += n + (name[n] == '.');
    }
    const uint8_t tail[] = {0,
                            0,
                            (uint8_t)type,
                            0,
                            1, /* then OPT */
                            0,
                            0,
                            41,
                            (uint8_t)(edns >> 8),
                            (uint8_t)edns,
                            0,
                            0,
                            0,
                            0,
                            0,
                            0};
    size_t n = edns != 0 ? sizeof(tail) : 5;
    memcpy(p, tail, n);
    f->n_query = (size_t)(p - f->query) + n;
}

/* Take up to BATCH answers from socket @s; true if there may be more. */
static bool receive(struct flood *f, unsigned s)
{
    static struct mmsghdr in[BATCH];
    static struct iovec iov[BATCH];
    static uint8_t data[BATCH][4]; /* the id and the flags tell all; the rest is cut off */
    for (unsigned i = 0; i < BATCH; i++) {
        iov[i] = (struct iovec){data[i], sizeof(data[i])};
        in[i].msg_hdr = (struct msghdr){.msg_iov = &iov[i], .msg_iovlen = 1};
    }
    int n = recvmmsg(f->fd[s], in, BATCH, MSG_DONTWAIT, NULL);
    uint64_t now = now_ns();
    for (int i = 0; i < n; i++) {
        uint64_t sent = f->sent_ns[s][data[i][0] << 8 | data[i][1]];
        f->sent_ns[s][data[i][0] << 8 | data[i][1]] = 0;
        bool good = (data[i][2] & 0x80) != 0 && (data[i][3] & 15) == 0;
        uint64_t ms = sent == 0 ? BUCKETS : (now - sent) / 1000000;
        if (good && ms < BUCKETS) {
            f->answered++;
            f->took_ms[ms]++;
        }
    }
    return n == BATCH;
}

static void receive_all(struct flood *f)
{
    for (unsigned s = 0; s < SOCKETS; s++) {
        while (receive(f, s)) {
        }
    }
}

/* Send @n queries through socket @s, the first under id @id: as one message that the kernel cuts up
 * behind most of its work, so that one processor is enough to overload another. */
static void send_some(struct flood *f, unsigned s, uint16_t id, unsigned n)
{
    static uint8_t data[BATCH * QUERY_MAX];
    uint64_t now = now_ns();
    for (unsigned i = 0; i < n; i++, id++) {
        uint8_t *at = data + i * f->n_query;
        memcpy(at, f->query, f->n_query);
        at[0] = (uint8_t)(id >> 8);
        at[1] = (uint8_t)id;
        f->sent_ns[s][id] = now;
    }
    (void)send(f->fd[s], data, n * f->n_query, 0); /* what is not sent is not answered */
}

/* What a flood came to while it lasted. Later answers count for the times only. */
struct outcome {
    uint64_t sent, answered;
    double seconds;
};

static struct outcome flood(struct flood *f, unsigned rate, double seconds)
{
    struct outcome o = {0};
    uint64_t begin = now_ns();
    uint64_t ticks = (uint64_t)(seconds * TICKS);
    uint16_t next[SOCKETS] = {0};
    for (uint64_t tick = 1; tick <= ticks + TICKS_AFTER; tick++) {
        uint64_t due = (tick < ticks ? tick : ticks) * rate / TICKS;
        while (o.sent < due) {
            unsigned s = (unsigned)(o.sent / BATCH % SOCKETS);
            unsigned n = due - o.sent < BATCH ? (unsigned)(due - o.sent) : BATCH;
            n = (unsigned)(BATCH - o.sent % BATCH) < n ? (unsigned)(BATCH - o.sent % BATCH) : n;
            send_some(f, s, next[s], n);
            next[s] = (uint16_t)(next[s] + n);
            o.sent += n;
        }
        receive_all(f);
        uint64_t wake = begin + tick * (1000000000U / TICKS);
        uint64_t now = now_ns();
        if (now < wake) {
            (void)usleep((useconds_t)((wake - now) / 1000)); /* woken early: the next tick waits */
        }
        if (tick == ticks) {
            o.answered = f->answered;
            o.seconds = (double)(now_ns() - begin) / 1e9;
        }
    }
    return o;
}

static unsigned percentile(const struct flood *f, double part)
{
    uint64_t seen = 0;
    unsigned ms = 0;
    while (ms < BUCKETS - 1 && (seen += f->took_ms[ms]) < (uint64_t)(part * (double)f->answered)) {
        ms++;
    }
    return ms;
}

int main(int argc, char **argv)
{
    if (argc != 7) {
        (void)fprintf(stderr, "flood PORT RATE SECONDS NAME TYPE EDNS\n");
        return 2;
    }
    static struct flood f;
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(argv[1]))};
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    query_make(&f, argv[4], (unsigned)atoi(argv[5]), (unsigned)atoi(argv[6]));
    for (unsigned s = 0; s < SOCKETS; s++) {
        int segment = (int)f.n_query;
        int buffer = 4 * 1024 * 1024; /* a wish: what does not fit counts as not answered */
        f.fd[s] = socket(AF_INET, SOCK_DGRAM, 0);
        (void)setsockopt(f.fd[s], SOL_SOCKET, SO_RCVBUF, &buffer, sizeof(buffer));
        if (f.fd[s] < 0 || connect(f.fd[s], (struct sockaddr *)&to, sizeof(to)) != 0 ||
            setsockopt(f.fd[s], IPPROTO_UDP, UDP_SEGMENT, &segment, sizeof(segment)) != 0) {
            perror("flood: socket");
            return 1;
        }
    }
    struct outcome o = flood(&f, (unsigned)atoi(argv[2]), atof(argv[3]));
    printf(
        "{\"sent\": %llu, \"answered\": %llu, \"seconds\": %.3f, \"p50_ms\": %u, \"p99_ms\": %u}\n",
        (unsigned long long)o.sent, (unsigned long long)o.answered, o.seconds, percentile(&f, 0.5),
        percentile(&f, 0.99));
    return 0;
}
