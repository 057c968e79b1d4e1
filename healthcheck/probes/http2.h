/* The request of an HTTP check over HTTP/2, which targets behind https may choose by ALPN, and some
 * speak only. What comes back is noted as from HTTP/1.1: in probe->http, the reason, Location and
 * the tail of the body. For probe_http.c only; the session is probe->h2's. */
#ifndef HEALTHCHECK_HTTP2_H_
#define HEALTHCHECK_HTTP2_H_

#include "healthcheck/probes/probe.h"

/* Send the request that stands in probe->scratch as hc_http_request() wrote it; it stays there
 * until the response has come. E_NOMEM. */
int hc_http2_ask(struct hc_probe *probe);
/* Take what the target sent. 0; or E_PROTO, E_NOMEM: no more will come, and @e says why in Go's
 * words. */
int hc_http2_take(struct hc_probe *probe, struct slice data, struct errmsg *e);

#endif
