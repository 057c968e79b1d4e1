/* What a probe found, in words: the tail of a body, and texts around it as Consul has them.
 *
 * Used inside this folder only. Pure. */
#ifndef HEALTHCHECK_RESULT_H_
#define HEALTHCHECK_RESULT_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "registry/model.h"

/* The last `max` bytes of a stream: a ring that grows as needed, never beyond `max`. */
struct hc_tail {
    char *p;
    size_t cap;
    size_t max;
    size_t len;
    size_t at; /* where the next byte goes once the ring is full */
    bool failed;
};

/* Start over with room for @max bytes; keeps the memory. A zeroed struct is a fine start. */
void hc_tail_reset(struct hc_tail *tail, size_t max);
/* Free the memory; the tail is then as new. */
void hc_tail_fini(struct hc_tail *tail);
/* Take in @s. Without memory the tail stays as short as it is (the newest bytes win). */
void hc_tail_add(struct hc_tail *tail, struct slice s);
/* Append the content, oldest byte first. */
void hc_tail_write(const struct hc_tail *tail, struct buf *out);

/* Append Go's %q of @s: quoted, with ", \ and control characters escaped. */
void hc_text_quote(struct buf *b, struct slice s);
/* Append what @def probes, for the log: scheme, host and port of a URL, the program of a script,
 * else the target as it is. No user, password, path, query or argument: they may hold secrets. */
void hc_text_target(struct buf *b, const struct reg_probe *def);

#endif
