/* The value of X-Route-Lossy: the features that a configuration lacks, in the order in which they
 * were first reported. Pure. */
#ifndef API_GATEWAYS_LOSSY_REPORT_H_
#define API_GATEWAYS_LOSSY_REPORT_H_

#include "base/buf.h"

/* docs/guides/gateways/README.md explains each name. */
enum lossy_feature {
    LOSSY_ADDRESS,
    LOSSY_AUTH,
    LOSSY_DNS_LIMIT,
    LOSSY_FALLBACK,
    LOSSY_HOSTS,
    LOSSY_LABELS,
    LOSSY_METHODS,
    LOSSY_NAME,
    LOSSY_PLUGINS,
    LOSSY_PORT,
    LOSSY_PRIORITY,
    LOSSY_RATE_LIMIT,
    LOSSY_REGEX,
    LOSSY_SCHEME,
    LOSSY_SCOPES,
    LOSSY_SPLIT,
    LOSSY_SUBSET,
    LOSSY_TIMEOUT,
    LOSSY_TLS_NAME,
    LOSSY_UPSTREAM,
    LOSSY_WEIGHT,
    LOSSY_WITHHELD,
    LOSSY_ZONE,
    LOSSY_FEATURES
};

/* It starts as zero. The owner frees @text, which fails if memory is exhausted. */
struct lossy_report {
    struct buf text;
    uint32_t features; /* a bit for each feature in @text */
};

/* Adds @feature, unless it is there already. */
void lossy_report_add(struct lossy_report *report, enum lossy_feature feature);
/* Adds "KIND=SERVICE/ID", unless the text is too long already. */
void lossy_report_add_item(struct lossy_report *report,
                           const char *kind,
                           struct slice service,
                           struct slice id);
/* Does the same, unless the item is there already. */
void lossy_report_add_new_item(struct lossy_report *report,
                               const char *kind,
                               struct slice service,
                               struct slice id);

#endif
