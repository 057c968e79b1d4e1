/* For api/ only: what the parameters of a read ask for (docs/internals/consul.md 2.2, 2.3). */
#ifndef API_HTTP_READ_OPTIONS_H_
#define API_HTTP_READ_OPTIONS_H_

#include <stdbool.h>
#include <stdint.h>

struct request;

/* Neither stale nor consistent: as fresh as what the leader believes, Consul's default. */
struct read_options {
    uint64_t index;
    int64_t wait_ns;
    int64_t max_stale_ns; /* of a stale read: without contact for longer it is a default one; 0: any
                           * contact will do */
    bool stale;
    bool consistent;
    bool leader;    /* ?leader: a default read that must not become a stale one */
    bool caught_up; /* a stale read has passed the read barrier, because of its index */
};

/* Returns NULL, or the text of a 400, which lives as long as @r or is static. */
const char *read_options_parse(struct request *r, struct read_options *o);
/* Only how fresh the answer has to be; @o is zero. Returns the same. */
const char *read_options_level(struct request *r, struct read_options *o);
/* Only how long to wait, and for what. Returns the same. */
const char *read_options_wait(struct request *r, struct read_options *o);

#endif
