/* TCP keep-alive.
 *
 * A client may wait for minutes without a word on either side. A firewall or address translation
 * between forgets the connection meanwhile, and then the client waits for ever, and the server
 * keeps what it waits for. */
#ifndef BASE_KEEPALIVE_H_
#define BASE_KEEPALIVE_H_

/* Have the connection @fd, or all that the listening socket @fd accepts, probe a silent peer after
 * 15 s, as Go's servers do. A kernel that refuses leaves it without. */
void keepalive_set(int fd);

struct keepalive {
    int idle_s;     /* of silence, until the first probe */
    int interval_s; /* between probes without a response */
    int count;      /* of such probes, until the connection fails with ETIMEDOUT */
};

/* Works like keepalive_set(), with other @times. */
void keepalive_set_times(int fd, struct keepalive times);

#endif
