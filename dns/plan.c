/* The block of a plan:
 *
 *     struct dns_plan | records | units | order | text
 *
 * The builder collects records, units and text in growing buffers, and dns_plan_end() copies them
 * into one block. An editable plan points into these buffers. Removing a unit only takes its number
 * out of `order`. */
#include "dns/plan.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/rand.h"

enum {
    SCRATCH_KEEP = 1024 * 1024
}; /* bytes; a larger buffer of the builder is freed after its use */

static_assert(sizeof(struct dns_rr) <= 40, "plans of thousands of instances must stay small");
static_assert(sizeof(struct dns_plan) % 8 == 0, "records follow the head");

void dns_plan_builder_init(struct dns_plan_builder *builder)
{
    *builder = (struct dns_plan_builder){.rrs = BUF_INIT, .units = BUF_INIT, .text = BUF_INIT};
    rand_bytes(&builder->seed, sizeof builder->seed); /* clients choose the addresses and IDs */
}

void dns_plan_builder_fini(struct dns_plan_builder *builder)
{
    buf_fini(&builder->rrs);
    buf_fini(&builder->units);
    buf_fini(&builder->text);
    buf_fini(&builder->order);
    hash_map_fini(&builder->by_identity);
    hash_map_fini(&builder->by_member);
}

static void plan_scratch_reset(struct buf *b)
{
    if (b->cap > SCRATCH_KEEP) {
        buf_fini(b);
    }
    buf_reset(b);
}

void dns_plan_begin(struct dns_plan_builder *builder, enum dns_rcode rcode)
{
    builder->head = (struct dns_plan){.rcode = (uint8_t)rcode};
    plan_scratch_reset(&builder->rrs);
    plan_scratch_reset(&builder->units);
    plan_scratch_reset(&builder->text);
    plan_scratch_reset(&builder->order);
    if (builder->by_member.len > 0 || builder->by_member.failed) {
        hash_map_clear(&builder->by_identity);
        hash_map_clear(&builder->by_member);
    }
    memset(builder->totals, 0, sizeof builder->totals);
    builder->edits_left = 0;
    builder->inexact = false;
    builder->in_unit = false;
}

struct dns_ref dns_plan_ref(struct dns_plan_builder *builder,
                            const uint8_t *labels,
                            size_t len,
                            uint8_t suffix)
{
    assert(len < DNS_NAME_MAX);
    struct dns_ref ref = {(uint32_t)builder->text.len, (uint8_t)len, suffix};
    buf_add(&builder->text, labels, len);
    return ref;
}

void dns_plan_txt(struct dns_plan_builder *builder, struct dns_rr *rr, struct slice s)
{
    rr->u.txt.at = (uint32_t)builder->text.len;
    rr->u.txt.len = 0;
    do {
        size_t n = s.len > 255 ? 255 : s.len;
        if (rr->u.txt.len + 1 + n > DNS_TXT_MAX) {
            return;
        }
        buf_put_u8(&builder->text, (uint8_t)n);
        buf_add(&builder->text, s.p, n);
        rr->u.txt.len += (uint32_t)(1 + n);
        s = slice_of(s.p + n, s.len - n);
    } while (s.len != 0);
}

void dns_plan_run_add(struct dns_plan_builder *builder, enum dns_run_id id, const struct dns_rr *rr)
{
    struct dns_run *run = &builder->head.run[id];
    uint32_t at = dns_plan_rrs(builder);
    assert(run->n == 0 || run->first + run->n == at || !buf_ok(&builder->rrs));
    run->first = run->n == 0 ? at : run->first;
    run->n++;
    buf_add(&builder->rrs, rr, sizeof(*rr));
    builder->in_unit = false;
}

bool dns_plan_unit_add(struct dns_plan_builder *builder, const struct dns_rr *answer)
{
    if (dns_plan_units(builder) == DNS_PLAN_UNITS_MAX) {
        return false;
    }
    struct dns_unit unit = {.first = dns_plan_rrs(builder), .n = {1, 0, 0}};
    const uint16_t number = (uint16_t)dns_plan_units(builder);
    buf_add(&builder->order, &number, sizeof(number));
    buf_add(&builder->units, &unit, sizeof(unit));
    buf_add(&builder->rrs, answer, sizeof(*answer));
    builder->in_unit = true;
    return true;
}

void dns_plan_unit_more(struct dns_plan_builder *builder,
                        enum dns_part part,
                        const struct dns_rr *rr)
{
    assert(builder->in_unit);
    if (!buf_ok(&builder->units)) {
        return; /* dns_plan_end() will say so */
    }
    struct dns_unit unit;
    char *at = builder->units.p + builder->units.len - sizeof(unit);
    memcpy(&unit, at, sizeof(unit));
    for (int later = (int)part + 1; later < DNS_PART_COUNT; later++) {
        assert(unit.n[later] == 0);
    }
    if (unit.n[part] == UINT16_MAX) {
        return;
    }
    unit.n[part]++;
    memcpy(at, &unit, sizeof(unit));
    buf_add(&builder->rrs, rr, sizeof(*rr));
}

void dns_plan_unit_undo(struct dns_plan_builder *builder)
{
    assert(builder->in_unit);
    builder->in_unit = false;
    if (!buf_ok(&builder->units) || !buf_ok(&builder->rrs) || !buf_ok(&builder->order)) {
        return; /* dns_plan_end() reports the failure */
    }
    struct dns_unit unit;
    builder->units.len -= sizeof unit;
    memcpy(&unit, builder->units.p + builder->units.len, sizeof unit);
    builder->rrs.len = unit.first * sizeof(struct dns_rr);
    builder->order.len -= sizeof(uint16_t);
}

void dns_plan_set_groups(struct dns_plan_builder *builder, bool offers_all)
{
    builder->head.groups = (struct dns_groups){.is_split = true, .offers_all = offers_all};
}

uint32_t dns_plan_units(const struct dns_plan_builder *builder)
{
    return (uint32_t)(builder->units.len / sizeof(struct dns_unit));
}

size_t dns_plan_text_len(const struct dns_plan_builder *builder)
{
    return builder->text.len;
}

uint32_t dns_plan_rrs(const struct dns_plan_builder *builder)
{
    return (uint32_t)(builder->rrs.len / sizeof(struct dns_rr));
}

const struct dns_rr *dns_plan_rr_at(const struct dns_plan_builder *builder, uint32_t i)
{
    assert(i < dns_plan_rrs(builder));
    return (const struct dns_rr *)(const void *)builder->rrs.p + i;
}

/* ---- members ---- */

static bool plan_builder_ok(const struct dns_plan_builder *builder)
{
    return buf_ok(&builder->rrs) && buf_ok(&builder->units) && buf_ok(&builder->text) &&
           buf_ok(&builder->order) && !builder->by_identity.failed && !builder->by_member.failed;
}

static struct dns_unit *plan_unit_at(const struct dns_plan_builder *builder, uint16_t number)
{
    assert(number < dns_plan_units(builder));
    return (struct dns_unit *)(void *)builder->units.p + number;
}

static struct dns_rr *plan_unit_answer(const struct dns_plan_builder *builder, uint16_t number)
{
    return (struct dns_rr *)(void *)builder->rrs.p + plan_unit_at(builder, number)->first;
}

/* The rank is a group only in a plan with a split, and other plans do not use the totals. */
static struct selection_tier *plan_total_of(struct dns_plan_builder *builder, uint16_t number)
{
    return &builder->totals[plan_unit_answer(builder, number)->rank % SELECTION_GROUPS];
}

uint64_t dns_plan_hash(const struct dns_plan_builder *builder, uint64_t hash, struct slice bytes)
{
    return hash64(hash64_mix(hash ^ builder->seed), bytes);
}

/* The values of `by_identity` are a unit's number, with the details in the upper half. Those of
 * `by_member` are a unit's number, or NO_UNIT after the member was removed. */
enum { NO_UNIT = DNS_PLAN_UNITS_MAX };

enum dns_member_result dns_plan_member_add(struct dns_plan_builder *builder,
                                           const struct dns_member *member,
                                           const struct dns_rr *answer)
{
    if (!plan_builder_ok(builder)) {
        return DNS_MEMBER_NO_ROOM;
    }
    const uint64_t *known = hash_map_find(&builder->by_identity, member->identity);
    const bool shares = known != NULL && plan_unit_at(builder, (uint16_t)*known)->members > 0;
    const uint16_t number = (uint16_t)(shares ? *known : dns_plan_units(builder));
    if (shares) {
        struct dns_rr *first = plan_unit_answer(builder, number);
        first->rank = answer->rank < first->rank ? answer->rank : first->rank;
        builder->inexact = builder->inexact || *known >> 32 != member->details;
    } else if (dns_plan_unit_add(builder, answer) && plan_builder_ok(builder)) {
        const uint64_t value = (uint64_t)member->details << 32 | number;
        plan_unit_at(builder, number)->weight = member->weight;
        (void)hash_map_put(&builder->by_identity, member->identity, value); /* `failed` reports */
    } else {
        builder->inexact = true;
        return DNS_MEMBER_NO_ROOM;
    }
    struct dns_unit *unit = plan_unit_at(builder, number);
    if (unit->members == UINT16_MAX || dns_plan_has_member(builder, member->instance)) {
        builder->inexact = true; /* such as an instance with an address of each family */
    }
    unit->members = (uint16_t)(unit->members + (unit->members < UINT16_MAX));
    plan_total_of(builder, number)->count++;
    plan_total_of(builder, number)->weight += member->weight;
    (void)hash_map_put(&builder->by_member, member->instance, number); /* `failed` reports */
    return shares ? DNS_MEMBER_SHARED : DNS_MEMBER_NEW_UNIT;
}

bool dns_plan_has_member(const struct dns_plan_builder *builder, uint64_t instance)
{
    const uint64_t *number = hash_map_find(&builder->by_member, instance);
    return number != NULL && *number != NO_UNIT;
}

void dns_plan_member_remove(struct dns_plan_builder *builder, uint64_t instance)
{
    if (!plan_builder_ok(builder) || !dns_plan_has_member(builder, instance)) {
        return;
    }
    const uint16_t number = (uint16_t)*hash_map_find(&builder->by_member, instance);
    (void)hash_map_put(&builder->by_member, instance, NO_UNIT); /* `failed` reports */
    plan_total_of(builder, number)->count--;
    plan_total_of(builder, number)->weight -= plan_unit_at(builder, number)->weight;
    if (--plan_unit_at(builder, number)->members > 0) {
        return;
    }
    /* Responses shuffle `order`, so the unit can be anywhere in it. */
    uint16_t *order = (uint16_t *)(void *)builder->order.p;
    const size_t last = builder->order.len / sizeof *order - 1;
    size_t i = 0;
    while (i < last && order[i] != number) {
        i++;
    }
    order[i] = order[last];
    builder->order.len -= sizeof *order;
}

/* ---- finished plans ---- */

static int plan_unit_cmp(const void *a, const void *b, void *arg)
{
    const struct dns_plan *plan = arg;
    return dns_plan_rank(plan, *(const uint16_t *)a) - dns_plan_rank(plan, *(const uint16_t *)b);
}

/* Returns the fraction of all requests that a member of the unit @number receives. */
static double plan_unit_portion(struct dns_plan_builder *builder, uint16_t number)
{
    return builder->basis.shares[plan_unit_answer(builder, number)->rank] *
           selection_tier_fraction(plan_total_of(builder, number),
                                   plan_unit_at(builder, number)->weight);
}

/* The largest portion gets the largest weight, because HAProxy uses only the upper byte. */
static void plan_weigh_units(struct dns_plan_builder *builder, const uint16_t *order, size_t count)
{
    double portion_max = 0;
    for (size_t i = 0; i < count; i++) {
        const double portion = plan_unit_portion(builder, order[i]);
        portion_max = MAX(portion_max, portion);
    }
    for (size_t i = 0; i < count; i++) {
        const double portion = plan_unit_portion(builder, order[i]);
        const double exact = portion > 0 ? portion / portion_max * UINT16_MAX : 0;
        plan_unit_answer(builder, order[i])->u.srv.weight =
            exact > 0 ? (uint16_t)MIN(MAX(exact + 0.5, 1), UINT16_MAX) : 0;
    }
}

/* Sorts `order` by group, and sets the shares and the weights of a plan with a split. */
static void plan_arrange_groups(struct dns_plan_builder *builder)
{
    struct dns_groups *groups = &builder->head.groups;
    if (!groups->is_split || !plan_builder_ok(builder)) {
        return;
    }
    uint16_t *order = (uint16_t *)(void *)builder->order.p;
    const size_t count = builder->order.len / sizeof *order;
    size_t end = 0;
    for (unsigned group = 0; group < SELECTION_GROUPS; group++) {
        const double share = builder->basis.shares[group];
        const size_t start = end;
        for (size_t i = start; share > 0 && i < count; i++) {
            const uint16_t number = order[i];
            if (plan_unit_answer(builder, number)->rank == group) {
                order[i] = order[end];
                order[end++] = number;
            }
        }
        groups->end[group] = (uint16_t)end;
        groups->share[group] = end > start ? (uint16_t)(share * UINT16_MAX) : 0;
        builder->inexact |= share > 0 && end == start; /* the other groups inherit its share */
    }
    if (groups->offers_all) {
        plan_weigh_units(builder, order, count);
    }
}

struct dns_plan *dns_plan_end(struct dns_plan_builder *builder)
{
    if (!plan_builder_ok(builder)) {
        return NULL;
    }
    plan_arrange_groups(builder);
    uint32_t n_units = dns_plan_units(builder);
    size_t order_size = n_units * sizeof(uint16_t);
    size_t size = sizeof(struct dns_plan) + builder->rrs.len + builder->units.len + order_size +
                  builder->text.len;
    char *p = malloc(size);
    if (p == NULL) {
        return NULL;
    }
    struct dns_plan *plan = (struct dns_plan *)(void *)p;
    *plan = builder->head;
    plan->n_units = n_units;
    plan->size = size;
    p += sizeof(*plan);
    plan->rrs = (const struct dns_rr *)(const void *)p;
    memcpy(p, builder->rrs.p == NULL ? "" : builder->rrs.p, builder->rrs.len);
    p += builder->rrs.len;
    plan->units = (const struct dns_unit *)(const void *)p;
    memcpy(p, builder->units.p == NULL ? "" : builder->units.p, builder->units.len);
    p += builder->units.len;
    plan->order = (uint16_t *)(void *)p;
    memcpy(p, builder->order.p == NULL ? "" : builder->order.p, order_size);
    p += order_size;
    if (plan->ranked) {
        qsort_r(plan->order, n_units, sizeof(uint16_t), plan_unit_cmp, plan);
    }
    plan->text = (const uint8_t *)p;
    plan->text_len = builder->text.len;
    memcpy(p, builder->text.p == NULL ? "" : builder->text.p, builder->text.len);
    return plan;
}

static size_t plan_editable_size(const struct dns_plan_builder *builder)
{
    enum { MAP_BYTES_PER_KEY = 48 }; /* on average */
    return sizeof *builder + builder->rrs.len + builder->units.len + builder->order.len +
           builder->text.len +
           (builder->by_identity.len + builder->by_member.len) * MAP_BYTES_PER_KEY;
}

struct dns_plan *dns_plan_end_editable(struct dns_plan_builder *builder, size_t size_max)
{
    const bool editable = plan_builder_ok(builder) && !builder->inexact && !builder->head.ranked &&
                          builder->order.len > 0 && plan_editable_size(builder) <= size_max;
    struct dns_plan_builder *editor = editable ? malloc(sizeof *editor) : NULL;
    if (editor == NULL) {
        return dns_plan_end(builder);
    }
    *editor = *builder;
    dns_plan_builder_init(builder);
    editor->head.editable = true;
    (void)dns_plan_edited(editor); /* it can be rendered in either case */
    return &editor->head;
}

struct dns_plan_builder *dns_plan_editor(struct dns_plan *plan)
{
    if (plan == NULL || !plan->editable) {
        return NULL;
    }
    struct dns_plan_builder *editor = container_of(plan, struct dns_plan_builder, head);
    return editor->inexact ? NULL : editor;
}

bool dns_plan_edited(struct dns_plan_builder *editor)
{
    struct dns_plan *plan = &editor->head;
    plan_arrange_groups(editor);
    plan->rrs = (const struct dns_rr *)(const void *)editor->rrs.p;
    plan->units = (const struct dns_unit *)(const void *)editor->units.p;
    plan->order = (uint16_t *)(void *)editor->order.p;
    plan->text = (const uint8_t *)(editor->text.p != NULL ? editor->text.p : "");
    plan->text_len = editor->text.len;
    plan->n_units = (uint32_t)(editor->order.len / sizeof *plan->order);
    plan->size = plan_editable_size(editor);
    if (!plan_builder_ok(editor)) {
        plan->n_units = 0;
        plan->rcode = DNS_RCODE_SERVFAIL;
    }
    editor->inexact = editor->inexact || plan->n_units == 0;
    return !editor->inexact;
}

void dns_plan_free(struct dns_plan *plan)
{
    if (plan != NULL && plan->editable) {
        dns_plan_builder_fini(container_of(plan, struct dns_plan_builder, head));
    }
    free(plan); /* `head` is the first member of a builder */
}
