/* Decides which services keep their previous routes at a gateway.
 *
 * A service is withheld while its change is held back, or while the gateway rejects it. Services
 * between which a change moves requests are withheld together. All others get their latest routes.
 *
 * A check rejects a whole configuration. The responsible services are found by trying half of the
 * changed ones in the next round. This module makes no requests and reads no clock. A function that
 * returns a Boolean returns false without memory, unless noted. */
#ifndef CLI_GATEWAY_ROUTE_SELECTION_H_
#define CLI_GATEWAY_ROUTE_SELECTION_H_

#include "cli/gateway/route_loss.h"

/* The form in which the server adds new restrictions to previous routes, from the mildest. */
enum restriction_form { RESTRICTIONS_APPLY, RESTRICTIONS_DENY, RESTRICTIONS_CLOSE };

/* Initially zero, and read-only. Each JSON value is an object by service, or NULL. */
struct route_selection {
    json_t *previous, *latest; /* the routes of the changed services */
    json_t *losses;            /* see route_loss() */
    struct route_loss largest;
    json_t *large;     /* the text of each loss that exceeds the share */
    json_t *withheld;  /* a subset of `previous` */
    json_t *rejected;  /* the routes that the gateway has rejected */
    json_t *suspects;  /* the latest routes in the last rejected configuration */
    size_t trial_size; /* how many changed services are tried at once; 0: all */
    enum restriction_form restrictions;
    bool is_rejected; /* something is withheld or denied because of a rejection */
    bool has_untried; /* another round is due */
};

void route_selection_fini(struct route_selection *s);

/* Begins a round with the lists @previous and @latest, which are NULL if they are unknown. A loss
 * of more than @percent is large, unless that is 0. */
bool route_selection_compare(struct route_selection *s,
                             const json_t *previous,
                             const json_t *latest,
                             unsigned percent);
/* Makes the loss of @service, in any letter case, not large in this round. */
void route_selection_exempt(struct route_selection *s, const char *service);
/* Selects the withheld services of this round. @holds is true if the large losses must wait. */
bool route_selection_decide(struct route_selection *s, bool holds);
/* Returns true if a changed service gets its latest routes. */
bool route_selection_has_new(const struct route_selection *s);
/* Returns the selected routes as a list in no particular order, or NULL. The caller owns it. */
json_t *route_selection_list(const struct route_selection *s, const json_t *latest);

/* Records that the gateway has accepted the selection. */
void route_selection_accept(struct route_selection *s);
/* Records that the gateway has rejected the selection. Returns true if it has been replaced with
 * one that the gateway may accept, which happens at most three times in a round. */
bool route_selection_reject(struct route_selection *s);
/* Forgets all rejections, so that the next round tries the latest routes again. */
void route_selection_retry(struct route_selection *s);

#endif
