/* Applies the instance selection (registry/selection/) to a DNS question.
 *
 * A group of the split serves a question only with instances that can answer it, so that neither a
 * share nor a preferred zone empties a response. Host names answer an address question only in a
 * group without an address of that family, because a CNAME cannot stand beside other records. */
#include "base/text/labels.h"
#include "base/vector.h"
#include "dns/instances.h"

enum answer_kind { ANSWERS_NOT, ANSWERS_WITH_RECORD, ANSWERS_WITH_ALIAS };

struct dns_candidate {
    struct selection_member member;
    unsigned group;
    enum answer_kind kind;
};

struct dns_candidates {
    VECTOR(struct dns_candidate) list;
    bool has_records[SELECTION_GROUPS];
};

static enum answer_kind instance_answer_kind(const struct dns_ask *ask, const struct instance *in)
{
    struct dns_place places[DNS_PLACES_MAX];
    const uint16_t type = instances_address_type(ask);
    const unsigned n = dns_places_service(&in->service, &in->node, type, ask->full, places);
    uint8_t labels[LABELS_MAX + 1];
    if (places[0].kind == DNS_PLACE_HOST &&
        labels_encode(places[0].host, labels, LABELS_MAX) == 0) {
        return ANSWERS_NOT; /* the address is no valid host name */
    }
    if (places[0].kind == DNS_PLACE_HOST && type != DNS_TYPE_SRV) {
        return ANSWERS_WITH_ALIAS;
    }
    for (unsigned i = 0; i < n; i++) {
        if (dns_place_fits(&places[i], type)) {
            return ANSWERS_WITH_RECORD;
        }
    }
    return ANSWERS_NOT;
}

/* Reads the healthy instances without advancing @is. */
static void candidates_collect(const struct instances *is, struct dns_candidates *out)
{
    struct lookup *lookup = is->lookup;
    const unsigned instances_left = lookup->instances_left;
    struct instances all = *is;
    struct instance in;
    reg_instances(lookup->rd, &all.it, is->service);
    while (instances_next_candidate(&all, &in)) {
        lookup_translate(lookup, &in.node, &in.service); /* it can change the family */
        const struct dns_candidate candidate = {in.member,
                                                route_split_group(&is->split, in.member.tags),
                                                instance_answer_kind(lookup->ask, &in)};
        out->has_records[candidate.group] |= candidate.kind == ANSWERS_WITH_RECORD;
        lookup->cut = lookup->cut || !vector_push(&out->list, &candidate);
    }
    reg_iter_end(&all.it);
    lookup->instances_left = instances_left; /* the same instances are read again */
}

void instances_select(struct instances *is, struct slice zone)
{
    struct dns_candidates candidates = {.has_records = {false}};
    candidates_collect(is, &candidates);
    const struct dns_candidate *list = candidates.list.items;
    const size_t count = candidates.list.len;

    struct selector selector;
    selector_init(&selector, &is->split, zone);
    for (size_t i = 0; i < count; i++) {
        const enum answer_kind wanted =
            candidates.has_records[list[i].group] ? ANSWERS_WITH_RECORD : ANSWERS_WITH_ALIAS;
        if (list[i].kind == wanted) {
            selector_add(&selector, &list[i].member);
        } else {
            selector_add_unusable(&selector, &list[i].member);
        }
    }
    selector_finish(&selector, &is->selection);
    is->has_share = is->selection.has_share;
    vector_fini(&candidates.list);
}
