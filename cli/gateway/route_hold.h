/* A large change that -share holds back. The hold ends when an operator releases it, or when
 * another gateway has run the change for long enough. One thread. */
#ifndef CLI_GATEWAY_ROUTE_HOLD_H_
#define CLI_GATEWAY_ROUTE_HOLD_H_

#include "cli/gateway/route_loss.h"
#include "cli/request.h"

struct hold_policy {
    unsigned percent; /* a service may lose this share of its requests at once; 0: any share */
    unsigned after_s; /* how long another gateway must have run a larger change */
};

struct route_hold {
    struct hold_policy policy;
    const char *gateway; /* the name in reports; borrowed */
    bool is_active;
    uint64_t index; /* of the change; 0: there is none */
    char reason[ROUTE_LOSS_TEXT_SIZE];
    bool has_ended;     /* for the change of this index */
    uint64_t proven_ms; /* since when another gateway runs the change; 0: none does */
};

/* Starts a hold for the change of @index, in place of an earlier one. */
void route_hold_start(struct route_hold *hold, uint64_t index);
/* Reads the reports of all gateways, and sets `is_active`. After an error, the hold is active. */
int route_hold_check(struct route_hold *hold, struct cli_call *call, struct errmsg *e);

#endif
