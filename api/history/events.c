/* GET /v1/x/events: what happened to services, newest first, as people would tell it. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "api/history/acl_events.h"
#include "api/history/author_name.h"
#include "api/history/event_of.h"
#include "base/date.h"
#include "base/text/moment.h"

enum {
    EVENTS = 40,
    EVENTS_MAX = 500,
    CHANGES_MAX = 50000, /* that are looked at for them */
    KV_PLAIN = 440       /* bytes of a key that reg_changelog_filter_prefix() looks at */
};

/* What is asked for. Texts that are empty say nothing. */
struct events_ask {
    uint64_t limit;
    struct slice service, node, key, by;
    int64_t from_ms, to_ms; /* 0: any */
};

static const char *events_parse(struct api_req *r, struct events_ask *ask)
{
    static const struct {
        const char *name;
        size_t at;
    } texts[] = {{"service", offsetof(struct events_ask, service)},
                 {"node", offsetof(struct events_ask, node)},
                 {"key", offsetof(struct events_ask, key)},
                 {"by", offsetof(struct events_ask, by)}};
    struct slice s;
    *ask = (struct events_ask){.limit = EVENTS};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (api_param(r, texts[i].name, &s)) {
            *(struct slice *)(void *)((char *)ask + texts[i].at) = s;
        }
    }
    if (api_param(r, "limit", &s) && !handler_uint(s, &ask->limit)) {
        return "Invalid value for ?limit: must be a number of events";
    }
    ask->limit = ask->limit < EVENTS_MAX ? ask->limit : EVENTS_MAX;
    if ((api_param(r, "from", &s) && !api_moment(r, s, &ask->from_ms)) ||
        (api_param(r, "to", &s) && !api_moment(r, s, &ask->to_ms))) {
        return "Invalid value for ?from or ?to: must be " MOMENT_FORMS ", or an index";
    }
    return NULL;
}

void events_find(struct api_req *r, struct api_resource *res)
{
    struct events_ask ask;
    const char *fault = events_parse(r, &ask);
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
        return;
    }
    handler_depend(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_KVS, slice_of(NULL, 0));
    res->is_long = true; /* it may have to look far back */
}

/* ---- which are asked for ---- */

static bool same_or_any(struct slice asked, struct slice s)
{
    return asked.len == 0 || slice_ieq(asked, s);
}

static bool is_within_word(char c)
{
    c = slice_lower(c);
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == ':' || c == '-';
}

/* "alice" is in "Alice's laptop", and 10.0.0.1 not in 10.0.0.12. */
static bool names_person(struct slice asked, struct slice by)
{
    bool found = asked.len == 0;
    for (size_t i = 0; !found && i + asked.len <= by.len; i++) {
        found = slice_ieq(slice_of(by.p + i, asked.len), asked) &&
                (i == 0 || !is_within_word(by.p[i - 1])) &&
                (i + asked.len == by.len || !is_within_word(by.p[i + asked.len]));
    }
    return found;
}

static bool event_is_asked(const struct events_ask *ask, const struct event *e, struct slice by)
{
    return same_or_any(ask->service, e->service) && same_or_any(ask->node, e->node) &&
           (ask->key.len == 0 || (e->key.len > 0 && slice_starts(e->key, ask->key))) &&
           names_person(ask->by, by);
}

/* ---- the answer ---- */

/* Nobody but who asks for a service or a node can be told of keys, and the other way round. */
static unsigned events_kinds(const struct events_ask *ask)
{
    const unsigned health = 1U << REG_KIND_SERVICE | 1U << REG_KIND_CHECK;
    if (ask->key.len > 0) {
        return 1U << REG_KIND_KV;
    }
    return ask->service.len > 0 || ask->node.len > 0 ? health
           : ask->by.len > 0                         ? health | 1U << REG_KIND_KV
                                                     : health | REG_CHANGELOG_NOTED;
}

/* What was done to the ACLs after the change @index, and before those that were told. */
static void events_add_acls(struct api_req *r,
                            const struct events_ask *ask,
                            struct reg_acl_changelog *acls,
                            uint64_t index,
                            struct event_list *list)
{
    struct event e;
    while (acl_events_next(r, acls, index, &e) && e.ms >= ask->from_ms &&
           event_list_wants(list, e.ms)) {
        if ((ask->to_ms == 0 || e.ms <= ask->to_ms) && event_is_asked(ask, &e, e.by)) {
            event_list_add(list, r, &e);
        }
    }
}

static void events_gather(struct api_req *r, const struct events_ask *ask, struct event_list *list)
{
    struct reg_change c;
    struct event e;
    unsigned looked = 0;
    struct reg_acl_changelog *acls =
        ask->service.len + ask->node.len + ask->key.len == 0 ? acl_events_begin(r) : NULL;
    const uint64_t from = ask->to_ms != 0 ? reg_index_at(r->reader, ask->to_ms) : UINT64_MAX;
    struct reg_changelog *story = reg_changelog_backward(r->reader, from);
    const struct event_source source = {
        .r = r, .story = story, .service = ask->service, .room = api_buf(r)};
    reg_changelog_filter_kinds(story, events_kinds(ask));
    reg_changelog_filter_prefix(
        story, slice_of(ask->key.p, ask->key.len < KV_PLAIN ? ask->key.len : KV_PLAIN));
    bool more;
    while ((more = reg_changelog_next(story, &c)) && c.ms >= ask->from_ms &&
           event_list_wants(list, c.ms)) {
        if (++looked > CHANGES_MAX) {
            struct buf *text = api_buf(r);
            date_format(text, c.ms * 1000000);
            api_set_header(r, "X-Rollcall-Cut", buf_slice(text));
            break;
        }
        events_add_acls(r, ask, acls, c.index, list);
        if (!event_of(&source, &c, &e)) {
            continue;
        }
        reg_changelog_read_after(story);
        e.by = author_name(r, &c.by);
        e.server =
            slice_eq(e.by, c.by.address) ? author_visible_server(r, &c.by) : slice_of(NULL, 0);
        if (event_is_asked(ask, &e, e.by) ||
            (ask->by.len > 0 && event_is_asked(ask, &e, c.by.accessor))) {
            event_list_add(list, r, &e);
        }
    }
    reg_changelog_end(story);
    events_add_acls(r, ask, acls, 0, list);
    acl_events_end(acls);
    if (!more) {
        api_tell_since(r);
    }
}

void events_render(struct api_req *r, struct buf *out)
{
    struct events_ask ask;
    (void)events_parse(r, &ask); /* find has looked */
    struct event_list list;
    event_list_init(&list, api_buf(r), (unsigned)ask.limit);
    events_gather(r, &ask, &list);
    event_list_write(&list, out);
}
