/* GET /v1/x/dns: the current or an earlier DNS response, as the caller's token can see it.
 *
 * Real queries are authorized with the server's DNS token. The endpoint therefore also resolves the
 * name with that token, and warns about a difference. */
#include <string.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/explain/handlers.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/acl/acl_replica.h"
#include "registry/history/history.h"
#include "registry/query/visibility.h"

#define DNS_TOKEN_ADVICE                                                                        \
    ": run `rollcall acl set-agent-token dns` on each server, with a token from `rollcall acl " \
    "token create -templated-policy=builtin/dns`."

static void free_authorizer(void *acl)
{
    acl_free(acl);
}

const struct acl *explain_authorizer(struct api_req *r, const struct reg_acl *token)
{
    struct acl *acl = acl_of_token(r->reader, token, handler_datacenter(r),
                                   acl_mode(r->reader, r->server->acl).allow, clock_wall_ns());
    api_at_end(r, free_authorizer, acl);
    return acl != NULL ? acl : api_empty_acl(r);
}

/* As in acl_book_find(), DNS falls back to the default token, and then to the anonymous token. */
bool explain_dns_token(struct api_req *r, struct reg_acl *token, const char **problem)
{
    char copy[ACL_SECRET_MAX + 1];
    struct slice secret = acl_own_get(r->server->acl, ACL_OWN_DNS, copy);
    *problem = NULL;
    if (secret.len == 0) {
        *problem = "This server has no DNS token" DNS_TOKEN_ADVICE;
        secret = acl_own_get(r->server->acl, ACL_OWN_DEFAULT, copy);
    }
    bool found = false;
    if (secret.len == 0) {
        found = reg_acl_find(r->reader, REG_ACL_TOKEN, SLICE_LIT(ACL_ANONYMOUS_ID), token);
    } else {
        found =
            acl_find_by_secret(r->reader, secret, token) && !acl_is_expired(token, clock_wall_ns());
    }
    explicit_bzero(copy, sizeof copy);
    if (!found && *problem == NULL) {
        *problem = reg_read_is_historical(r->reader)
                       ? "The current DNS token of this server was not valid at that time."
                       : "The DNS token of this server was deleted or has expired" DNS_TOKEN_ADVICE;
    }
    return found;
}

/* Resolves @query without keeping its records. Returns false if that fails. */
static bool resolve_for_comparison(struct api_req *r, struct api_dns_query *query)
{
    struct json discarded = json_to(api_buf(r));
    struct errmsg e;
    json_obj(&discarded);
    return r->server->dns(r->server->arg, query, &discarded, &e) == 0;
}

/* Returns a warning if clients receive another response than @shown, or "". The warning reveals
 * no record that the caller cannot read. */
static const char *compare_with_dns(struct api_req *r,
                                    const struct api_dns_query *shown,
                                    const struct acl *dns_acl,
                                    const char *problem)
{
    if (acl_same(dns_acl, r->acl) && !shown->uses_query_token) {
        return "";
    }
    /* Both use the group of @shown and the same seed, so that only their tokens differ. */
    struct api_dns_query own = *shown;
    struct api_dns_query real = *shown;
    real.acl = dns_acl;
    real.is_dns_token = true;
    if ((shown->split_group != 0 && !resolve_for_comparison(r, &own)) ||
        !resolve_for_comparison(r, &real)) {
        return "";
    }
    const bool reads_all = reg_instances_are_all_visible(r->acl);
    const bool refused = strcmp(real.status, "REFUSED") == 0 && real.refusal.text[0] == '\0' &&
                         (strcmp(own.status, "REFUSED") != 0 || own.refusal.text[0] != '\0');
    const bool same_group = real.split_group == own.split_group;
    const bool has_fewer = same_group || real.n_answers == 0
                               ? real.n_answers < own.n_answers
                               : reads_all; /* DNS cannot read the group of @shown */
    if (refused || (has_fewer && !reg_instances_are_all_visible(dns_acl))) {
        return handler_printf(
            r, "DNS clients receive a different response: status %s, answers: %u. %s", real.status,
            real.n_answers,
            problem != NULL ? problem : "The server's DNS token cannot read all of these records.");
    }
    return reads_all || (real.refusal.text[0] != '\0' && own.refusal.text[0] != '\0')
               ? ""
               : "Your token cannot read all services and nodes, so DNS clients may receive more "
                 "records.";
}

static const char *join_sentences(struct api_req *r, const char *first, const char *second)
{
    return handler_printf(r, "%s%s%s", first, first[0] != '\0' ? " " : "", second);
}

/* Returns @warning with the reasons for the response to @query, and the ways in which it varies. */
static const char *add_notes(struct api_req *r,
                             const struct api_dns_query *query,
                             const char *warning)
{
    if (query->refusal.text[0] != '\0') {
        warning = join_sentences(
            r, warning,
            handler_printf(r, "The lookup is refused because %s. Update the query's Token.",
                           query->refusal.text));
    }
    if (query->fails_over) {
        warning = join_sentences(r, warning,
                                 "This is the result of this datacenter. The query has a failover, "
                                 "so DNS clients may receive instances of another datacenter.");
    }
    if (query->has_other_groups) {
        warning = join_sentences(
            r, warning,
            query->offers_all_groups
                ? "The service has a split for lookups, which these weights express. A response "
                  "that is too small for all instances has one random group."
                : "The service has a split for lookups, and this response is one random group.");
    }
    if (query->by_zone) {
        warning = join_sentences(r, warning,
                                 handler_printf(r,
                                                "The service is zone-aware, and this is the "
                                                "response for a client in zone \"%.*s\".",
                                                SLICE_ARGS(query->zone)));
    }
    return warning;
}

static void resolve_test_query(struct api_req *r)
{
    struct api_dns_query query = {.name = api_value(r, "name"),
                                  .type = api_value(r, "type"),
                                  .acl = r->acl,
                                  .zone = api_caller_zone(r),
                                  .seed = clock_mono_ns()};
    if (query.name.len == 0) {
        api_reply_error(r, 400, "Missing ?name: specify the DNS name to query");
        return;
    }
    const struct acl *dns_acl = NULL;
    const char *problem = NULL;
    struct reg_acl token;
    struct api_resource error;
    int64_t ms = 0;
    reg_read_begin(r->reader);
    if (r->acl != NULL) { /* the server's token has no history, so the present one is used */
        dns_acl = explain_authorizer(r, explain_dns_token(r, &token, &problem) ? &token : NULL);
    }
    const bool ok = !api_flag(r, "at") || api_read_at(r, &error, &query.index, &ms);
    reg_read_end(r->reader);
    if (!ok) {
        api_reply_error(r, error.status, "%s", error.error);
        return;
    }
    query.time_ns = ms > 0 ? ms * 1000000 : clock_wall_ns();
    struct json j = json_to(api_buf(r));
    struct errmsg e;
    json_obj(&j);
    const int rc = r->server->dns(r->server->arg, &query, &j, &e);
    if (rc != 0) {
        api_reply_error(r, rc == E_INVAL ? 400 : 503, "%s", e.text);
        return;
    }
    const char *warning = dns_acl != NULL ? compare_with_dns(r, &query, dns_acl, problem) : "";
    json_emit(&j, "Warning:?}", J(add_notes(r, &query, warning)));
    api_reply_json(r, buf_slice(j.b));
}

void console_dns_get(struct api_req *r)
{
    api_await_read(r, resolve_test_query);
}
