/* The story is read backwards, so an instance that went twice is met at its last time first. */
#include "api/explain/deregistered.h"

#include "api/explain/remedy.h"
#include "api/history/author_name.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"
#include "registry/history/changelog.h"

enum {
    GONE_CHANGES_MAX = 50000, /* of instances, that are looked at */
    GONE_MAX = 100            /* that are looked at; of later ones nobody needs the number */
};

bool gone_elsewhere(struct reg_reader *rd, const struct reg_service *s, struct reg_service *other)
{
    return s->origin == REG_ORIGIN_CLUSTER && reg_owned_find(rd, s->id, NULL, other) &&
           !slice_ieq(other->node, s->node) && reg_service_same_place(other, s);
}

const char *const gone_ways[] = {
    [GONE_TAKEN] = "deregistered",
    [GONE_ENDED] = "deregistered by the instance itself",
    [GONE_REAPED] = "deregistered because its check was critical for too long",
    [GONE_SUPERSEDED] = "deregistered because its ID was registered at a new address"};

/* Each machine has its own loopback address. */
enum gone_way gone_way(struct reg_reader *rd,
                       struct reg_story *story,
                       const struct reg_author *by,
                       const struct reg_service *s)
{
    struct reg_condition c;
    reg_story_before(story);
    reg_condition(rd, s, &c);
    if (by->address.len + by->accessor.len == 0) {
        if (slice_starts(by->note, SLICE_LIT(REG_SUPERSEDED_NOTE))) {
            return GONE_SUPERSEDED;
        }
        return c.state == REG_IS_CRITICAL ? GONE_REAPED : GONE_TAKEN;
    }
    return who_machine(by).len == 0 && reg_same_ip(by->address, s->address) ? GONE_ENDED
                                                                            : GONE_TAKEN;
}

static bool gone_is_known(const struct gone_instance *all, unsigned n, const struct reg_service *s)
{
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(all[i].id, s->id) && slice_ieq(all[i].node, s->node)) {
            return true;
        }
    }
    return false;
}

static unsigned gone_gather(struct api_req *r,
                            struct slice service,
                            int64_t since_ms,
                            struct gone_instance *all)
{
    struct reg_change c;
    struct reg_service other;
    unsigned n = 0;
    struct reg_story *story = reg_story_down(r->reader, UINT64_MAX);
    reg_story_only(story, 1U << REG_KIND_SERVICE);
    for (unsigned i = 0; i < GONE_CHANGES_MAX && n < GONE_MAX; i++) {
        if (!reg_story_next(story, &c) || c.ms < since_ms) {
            break;
        }
        const struct reg_service *s = &c.before.service;
        if (c.exists || !slice_ieq(s->name, service) || gone_is_known(all, n, s)) {
            continue;
        }
        reg_story_after(story); /* names are those of then */
        if (gone_elsewhere(r->reader, s, &other)) {
            continue;
        }
        const struct slice by = who_did(r, &c.by);
        const bool is_address = slice_eq(by, c.by.address);
        all[n++] = (struct gone_instance){
            .id = api_copy(r, s->id),
            .node = api_copy(r, s->node),
            .by = by,
            .server = is_address ? api_copy(r, who_visible_machine(r, &c.by)) : slice_of(NULL, 0),
            .ms = c.ms,
            .way = gone_way(r->reader, story, &c.by, s)};
    }
    reg_story_end(story);
    return n;
}

void gone_find(struct api_req *r, struct slice service, int64_t since_ms, struct gone *out)
{
    struct gone_instance *all = api_alloc(r, GONE_MAX * sizeof *all);
    struct reg_service back;
    const unsigned n = gone_gather(r, service, since_ms, all);
    *out = (struct gone){.n = 0};
    for (unsigned i = 0; i < n; i++) {
        if (reg_service_find(r->reader, all[i].node, all[i].id, &back)) {
            continue;
        }
        if (out->n < GONE_SHOWN) {
            out->instances[out->n++] = all[i];
        }
        out->total++;
    }
}

void gone_undo(const struct gone *g, struct slice service, struct buf *out)
{
    bool any = false;
    for (unsigned i = 0; i < g->n; i++) {
        if (g->instances[i].way != GONE_TAKEN) {
            continue;
        }
        if (!any) {
            buf_add_str(out, "rollcall services undo ");
            remedy_word(out, service);
            any = true;
        }
        buf_add_char(out, ' ');
        remedy_word(out, g->instances[i].id);
    }
}

void gone_write(const struct gone *g, struct json *j)
{
    json_arr(j);
    for (unsigned i = 0; i < g->n; i++) {
        const struct gone_instance *one = &g->instances[i];
        json_obj(j);
        json_put_str(j, "ID", one->id);
        json_put_str(j, "Node", one->node);
        json_put_ms(j, "Since", one->ms);
        json_put_str(j, "By", one->by);
        json_put_str(j, "Server", one->server);
        json_put_cstr(j, "Why", gone_ways[one->way]);
        json_obj_end(j);
    }
    json_arr_end(j);
}
