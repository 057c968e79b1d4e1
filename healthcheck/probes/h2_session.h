/* One request over HTTP/2 on a probe's connection: gRPC, HTTP where the target wants it, or none at
 * all (PING). Owns the session in probe->h2, from hc_h2_begin() to hc_h2_end(). Used inside this
 * folder only. */
#ifndef HEALTHCHECK_H2_SESSION_H_
#define HEALTHCHECK_H2_SESSION_H_

#include "healthcheck/probes/probe.h"

/* What comes for the request, within nghttp2's calls: only note it. Each may be NULL. */
struct hc_h2_events {
    void (*field)(struct hc_probe *probe, struct slice name, struct slice value);
    void (*fields_end)(struct hc_probe *probe); /* of a head, or of what stands behind the body */
    bool (*part)(struct hc_probe *probe, struct slice bytes); /* false: that breaks the rules */
};

/* Begin; nothing is sent yet. Keeps what else stands in probe->h2. E_NOMEM. */
int hc_h2_begin(struct hc_probe *probe, const struct hc_h2_events *events);
/* Make the request; its body is what stands in probe->scratch from h2.sent on, and stays there
 * until the end. E_NOMEM. */
int hc_h2_ask(struct hc_probe *probe, const nghttp2_nv *fields, size_t n);
/* Send what the session has to send. E_NOMEM. */
int hc_h2_send(struct hc_probe *probe);
/* Returns true if the target has refused the request's stream, by GOAWAY or RST_STREAM. It has then
 * not processed the request (RFC 9113, 8.7). */
bool hc_h2_was_refused(const struct hc_probe *probe);
/* Free the session, if there is one. */
void hc_h2_end(struct hc_probe *probe);

/* Borrows both. */
nghttp2_nv hc_h2_field(struct slice name, struct slice value);

#endif
