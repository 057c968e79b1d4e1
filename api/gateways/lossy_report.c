#include "api/gateways/lossy_report.h"

#include <assert.h>

#include "api/gateways/route_name.h"

#define SEPARATOR ", "

enum { ITEMS_SIZE_MAX = 2000 };

static const char *const feature_names[LOSSY_FEATURES] = {
    [LOSSY_ADDRESS] = "address",   [LOSSY_AUTH] = "auth",         [LOSSY_DNS_LIMIT] = "dns_limit",
    [LOSSY_FALLBACK] = "fallback", [LOSSY_HOSTS] = "hosts",       [LOSSY_LABELS] = "labels",
    [LOSSY_METHODS] = "methods",   [LOSSY_NAME] = "name",         [LOSSY_PLUGINS] = "plugins",
    [LOSSY_PORT] = "port",         [LOSSY_PRIORITY] = "priority", [LOSSY_RATE_LIMIT] = "rate_limit",
    [LOSSY_REGEX] = "regex",       [LOSSY_SCHEME] = "scheme",     [LOSSY_SCOPES] = "scopes",
    [LOSSY_SPLIT] = "split",       [LOSSY_SUBSET] = "subset",     [LOSSY_TIMEOUT] = "timeout",
    [LOSSY_TLS_NAME] = "tls_name", [LOSSY_UPSTREAM] = "upstream", [LOSSY_WEIGHT] = "weight",
    [LOSSY_WITHHELD] = "withheld", [LOSSY_ZONE] = "zone",
};
static_assert(LOSSY_FEATURES <= 32, "each feature has a bit in lossy_report.features");

void lossy_report_add(struct lossy_report *report, enum lossy_feature feature)
{
    if ((report->features & 1U << feature) == 0) {
        report->features |= 1U << feature;
        buf_add_str(&report->text, report->text.len > 0 ? SEPARATOR : "");
        buf_add_str(&report->text, feature_names[feature]);
    }
}

void lossy_report_add_item(struct lossy_report *report,
                           const char *kind,
                           struct slice service,
                           struct slice id)
{
    if (report->text.len < ITEMS_SIZE_MAX) {
        buf_printf(&report->text, "%s%s=", report->text.len > 0 ? SEPARATOR : "", kind);
        route_name(&report->text, service);
        buf_add_char(&report->text, '/');
        route_name(&report->text, id);
    }
}

/* No item has a comma. */
static bool lossy_list_has(struct slice list, struct slice item)
{
    while (list.len > 0) {
        const char *comma = memchr(list.p, ',', list.len);
        const size_t len = comma == NULL ? list.len : (size_t)(comma - list.p);
        if (slice_eq(slice_of(list.p, len), item)) {
            return true;
        }
        list = slice_from(list, comma == NULL ? len : len + strlen(SEPARATOR));
    }
    return false;
}

void lossy_report_add_new_item(struct lossy_report *report,
                               const char *kind,
                               struct slice service,
                               struct slice id)
{
    const size_t before = report->text.len;
    lossy_report_add_item(report, kind, service, id);
    if (before > 0 && report->text.len > before && buf_ok(&report->text) &&
        lossy_list_has(slice_of(report->text.p, before),
                       slice_from(buf_slice(&report->text), before + strlen(SEPARATOR)))) {
        report->text.len = before;
    }
}
