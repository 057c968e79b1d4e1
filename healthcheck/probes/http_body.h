/* Turns the body of an HTTP/1 or HTTP/2 response into the output of a check, and decompresses gzip.
 *
 * The body never changes the status of a check: a corrupt body only shortens the output. Probe
 * thread only. Used inside this folder only. */
#ifndef HEALTHCHECK_HTTP_BODY_H_
#define HEALTHCHECK_HTTP_BODY_H_

#include "healthcheck/probes/probe.h"

/* Limits the decompressed bytes of one response, because a small body can expand a thousandfold
 * and all checks share one thread. */
enum { HC_HTTP_INFLATED_MAX = 1024 * 1024 };

/* Adds the next @bytes of the body to probe->tail. Returns false when the probe should stop reading
 * because the body exceeds a limit or cannot be decompressed. */
bool hc_http_body_add(struct hc_probe *probe, struct slice bytes);

/* Frees the decompressor, if there is one, and prepares for another body. */
void hc_http_body_reset(struct hc_probe *probe);

#endif
