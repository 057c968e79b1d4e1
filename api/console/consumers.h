/* For api/console/ only: who reads which service, and how often, as this server has seen it since
 * it started. Other servers have their own view.
 *
 * Readers have the name that tells people most: of the service whose instance has the client's
 * address; else of the client's token, for those who may read ACLs; else the address. What the
 * caller may not see is left out. Nothing is known of the past: there all is empty.
 *
 * May be asked for many services in one answer: each question is a search in a sorted list. What it
 * yields lives as long as the request. In a bracket of its reader. Any thread that the request is
 * answered on. */
#ifndef API_CONSOLE_CONSUMERS_H_
#define API_CONSOLE_CONSUMERS_H_

#include "api/http/endpoint.h"

enum { CONSUMERS_SHOWN_MAX = 1000 }; /* of one service; those who read most */

struct consumer_row {
    struct slice name; /* of the reader; for dependencies_of() of the service that is read */
    bool is_service;   /* it is the name of a service */
    const char *how;   /* "http", "dns" or "gateway" */
    double per_minute; /* over the last minutes */
    int64_t last_ms;   /* Unix time */
};

/* Those who read @service, the most frequent first. Returns how many. */
unsigned consumers_of(struct api_req *r, struct slice service, const struct consumer_row **out);
/* Those who read @key, or others up to its last "/", likewise. */
unsigned consumers_of_key(struct api_req *r, struct slice key, const struct consumer_row **out);
/* The services that the service @reader reads, likewise. */
unsigned dependencies_of(struct api_req *r, struct slice reader, const struct consumer_row **out);

#endif
