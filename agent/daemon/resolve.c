#include "agent/daemon/resolve.h"

#include <stdio.h>

#include "agent/daemon/options.h"
#include "base/text/json_emit.h"
#include "dns/once.h"

struct resolving {
    struct json *j;
    struct api_dns_query *query;
    enum dns_section section; /* of the last record */
};

static void resolve_record(void *arg, const struct dns_once_record *record)
{
    struct resolving *x = arg;
    if (record->section != x->section) {
        json_emit(x->j, "],Additional:[");
        x->section = record->section;
    }
    x->query->n_answers += record->section == DNS_SECTION_ANSWER;
    json_emit(x->j, "{Name:?,Type:?,TTL:?,Data:?}", J(record->name), J(record->type),
              J(record->ttl), J(record->data));
}

int resolve_as_json(void *arg, struct api_dns_query *query, struct json *j, struct errmsg *e)
{
    const struct daemon *d = container_of((struct stats *)arg, struct daemon, stats);
    const struct dns_options options = daemon_dns_options(d, &d->dns_settings);
    const struct dns_once question = {.name = query->name,
                                      .type = query->type,
                                      .as = query->acl,
                                      .is_dns_token = query->is_dns_token,
                                      .index = query->index,
                                      .time_ns = query->time_ns,
                                      .zone = query->zone,
                                      .seed = query->seed,
                                      .split_group = query->split_group};
    struct dns_once_result result;
    struct resolving x = {j, query, DNS_SECTION_ANSWER};
    query->n_answers = 0;
    json_emit(j, "Answer:[");
    const int rc = dns_answer_once(d->store, &options, &question, &result, resolve_record, &x, e);
    query->status = result.rcode;
    query->split_group = result.split_group;
    query->by_zone = result.by_zone;
    query->uses_query_token = result.uses_query_token;
    query->fails_over = result.fails_over;
    query->has_other_groups = result.has_other_groups;
    query->offers_all_groups = result.offers_all_groups;
    (void)snprintf(query->refusal.text, sizeof query->refusal.text, "%s", result.refusal.text);
    json_emit(j, "],Status:?", J(query->status));
    return rc;
}
