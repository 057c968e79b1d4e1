/* A set of services is a JSON object, whose values are ignored. */
#include "cli/gateway/route_selection.h"

#include "cli/object.h"

#define EACH_SERVICE(it, set) \
    for (void *(it) = json_object_iter(set); (it) != NULL; (it) = json_object_iter_next(set, it))

static bool set_has(const json_t *set, const char *service)
{
    return json_object_get(set, service) != NULL;
}

static bool set_overlaps(json_t *set, const json_t *other)
{
    EACH_SERVICE(it, set) {
        if (set_has(other, json_object_iter_key(it))) {
            return true;
        }
    }
    return false;
}

static void set_subtract(json_t *set, json_t *other)
{
    EACH_SERVICE(it, other) {
        (void)json_object_del(set, json_object_iter_key(it)); /* it may be absent */
    }
}

/* Takes @value, and returns false if it is NULL. */
static bool set_replace(json_t **set, json_t *value)
{
    json_decref(*set);
    *set = value;
    return value != NULL;
}

void route_selection_fini(struct route_selection *s)
{
    json_t *const sets[] = {s->previous, s->latest,   s->losses,  s->large,
                            s->withheld, s->rejected, s->suspects};
    for (size_t i = 0; i < sizeof sets / sizeof sets[0]; i++) {
        json_decref(sets[i]);
    }
    *s = (struct route_selection){.trial_size = 0};
}

void route_selection_retry(struct route_selection *s)
{
    (void)json_object_clear(s->rejected); /* it may be NULL */
    s->trial_size = 0;
    s->restrictions = RESTRICTIONS_APPLY;
}

/* ---- one round ---- */

bool route_selection_compare(struct route_selection *s,
                             const json_t *previous,
                             const json_t *latest,
                             unsigned percent)
{
    if (previous == NULL || latest == NULL || route_lists_same(previous, latest)) {
        route_selection_fini(s);
        return true;
    }
    s->largest.percent = 0;
    bool ok = set_replace(&s->previous, route_lists_differ(previous, latest)) &&
              set_replace(&s->latest, route_lists_differ(latest, previous)) &&
              set_replace(&s->losses, json_object()) && set_replace(&s->large, json_object()) &&
              set_replace(&s->withheld, json_object()) &&
              set_replace(&s->suspects, json_object()) &&
              (s->rejected != NULL || set_replace(&s->rejected, json_object()));
    if (ok && (percent > 0 || s->trial_size > 0 || json_object_size(s->rejected) > 0)) {
        ok = route_loss(previous, latest, &s->largest, s->losses) == 0;
    }
    EACH_SERVICE(it, s->losses) {
        const json_t *loss = json_object_iter_value(it);
        if (ok && percent > 0 && object_int(loss, "percent") > percent) {
            ok = json_object_set(s->large, json_object_iter_key(it),
                                 json_object_get(loss, "text")) == 0;
        }
    }
    return ok;
}

void route_selection_exempt(struct route_selection *s, const char *service)
{
    EACH_SERVICE(it, s->losses) {
        const char *loser = json_object_iter_key(it);
        if (slice_ieq(slice_str(loser), slice_str(service))) {
            (void)json_object_del(s->large, loser); /* it may be absent */
        }
    }
}

/* Adds the services that exchange requests with those in @set. Each pass but the last adds one. */
static bool selection_add_partners(const struct route_selection *s, json_t *set)
{
    for (size_t size = 0; size != json_object_size(set);) {
        size = json_object_size(set);
        EACH_SERVICE(it, s->losses) {
            const char *loser = json_object_iter_key(it);
            json_t *takers = json_object_get(json_object_iter_value(it), "takers");
            if ((set_has(s->previous, loser) || set_has(s->large, loser)) &&
                (set_has(set, loser) || set_overlaps(takers, set)) &&
                (json_object_update(set, takers) != 0 ||
                 json_object_set(set, loser, json_true()) != 0)) {
                return false;
            }
        }
    }
    return true;
}

/* Forgets the rejection of each service whose routes have changed again. */
static void selection_prune_rejected(struct route_selection *s)
{
    void *next = NULL;
    for (void *it = json_object_iter(s->rejected); it != NULL; it = next) {
        const json_t *routes = json_object_get(s->latest, json_object_iter_key(it));
        next = json_object_iter_next(s->rejected, it);
        if (routes == NULL || !route_lists_same(routes, json_object_iter_value(it))) {
            (void)json_object_del(s->rejected, json_object_iter_key(it)); /* it is present */
        }
    }
}

bool route_selection_decide(struct route_selection *s, bool holds)
{
    if (s->previous == NULL) {
        return true;
    }
    selection_prune_rejected(s);
    json_t *blocked = json_copy(s->rejected);
    json_t *trial = json_object();
    bool ok = blocked != NULL && trial != NULL &&
              (!holds || json_object_update(blocked, s->large) == 0) &&
              selection_add_partners(s, blocked);
    EACH_SERVICE(it, s->previous) {
        const char *service = json_object_iter_key(it);
        if (ok && !set_has(blocked, service) &&
            (s->trial_size == 0 || json_object_size(trial) < s->trial_size)) {
            ok = json_object_set(trial, service, json_true()) == 0;
        }
    }
    ok =
        ok && selection_add_partners(s, trial) && json_object_update(s->withheld, s->previous) == 0;
    set_subtract(s->withheld, trial);
    s->has_untried = false;
    EACH_SERVICE(it, s->withheld) {
        s->has_untried = s->has_untried || !set_has(blocked, json_object_iter_key(it));
    }
    s->is_rejected = s->has_untried || json_object_size(s->rejected) > 0 ||
                     (s->restrictions != RESTRICTIONS_APPLY && json_object_size(s->withheld) > 0);
    json_decref(blocked);
    json_decref(trial);
    return ok;
}

bool route_selection_has_new(const struct route_selection *s)
{
    return json_object_size(s->withheld) < json_object_size(s->previous);
}

json_t *route_selection_list(const struct route_selection *s, const json_t *latest)
{
    json_t *list = json_array();
    bool ok = list != NULL;
    for (size_t i = 0; ok && i < json_array_size(latest); i++) {
        json_t *route = json_array_get(latest, i);
        ok = set_has(s->withheld, object_str(route, "Service")) ||
             json_array_append(list, route) == 0;
    }
    EACH_SERVICE(it, s->withheld) {
        ok = ok && json_array_extend(list, json_object_iter_value(it)) == 0;
    }
    if (!ok) {
        json_decref(list);
    }
    return ok ? list : NULL;
}

/* ---- results ---- */

void route_selection_accept(struct route_selection *s)
{
    if (route_selection_has_new(s)) {
        s->trial_size = 0;
    }
}

bool route_selection_reject(struct route_selection *s)
{
    if (route_selection_has_new(s)) {
        if (json_object_update(s->suspects, s->latest) != 0) {
            return false;
        }
        set_subtract(s->suspects, s->withheld);
        const size_t n_suspects = json_object_size(s->suspects);
        const size_t n_tried =
            s->trial_size > 0 && s->trial_size < n_suspects ? s->trial_size : n_suspects;
        s->trial_size = n_tried > 1 ? n_tried / 2 : s->trial_size;
        s->has_untried = s->has_untried || n_tried > 1;
        s->is_rejected = true;
        return (n_tried > 1 || json_object_update(s->rejected, s->suspects) == 0) &&
               json_object_update(s->withheld, s->previous) == 0;
    }
    if (json_object_size(s->withheld) > 0 && s->restrictions < RESTRICTIONS_CLOSE) {
        /* The cause may be a restriction of a withheld service, and not one of the suspects. */
        set_subtract(s->rejected, s->suspects);
        s->restrictions++;
        s->has_untried = s->has_untried || json_object_size(s->suspects) > 0;
        s->is_rejected = true;
        return true;
    }
    /* The cause is not in the routes. When it is gone, no path must be closed because of it. */
    (void)json_object_update(s->rejected, s->suspects); /* otherwise they are tried sooner */
    s->restrictions = RESTRICTIONS_APPLY;
    s->has_untried = false;
    return false;
}
