#include "api/migration/consul_report.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/log/log.h"
#include "base/text/json_emit.h"

static const struct {
    const char *kind;
    const char *description;
} DROPS[CONSUL_DROPS] = {
    [CONSUL_DROP_SERVERS] = {"servers", "Instances of the service consul (Consul's servers)"},
    [CONSUL_DROP_COORDINATES] = {"coordinates", "Network coordinates"},
    [CONSUL_DROP_AUTOPILOT] = {"autopilot", "Autopilot configuration"},
    [CONSUL_DROP_CONFIG_ENTRIES] = {"config-entries", "Configuration entries and intentions"},
    [CONSUL_DROP_MESH] = {"mesh", "Service mesh CA and virtual IPs"},
    [CONSUL_DROP_FEDERATION] = {"federation", "Federation state"},
    [CONSUL_DROP_PEERING] = {"peering", "Peerings and the catalog entries of peers"},
    [CONSUL_DROP_RESOURCES] = {"resources", "Resources of the v2 API"},
    [CONSUL_DROP_LEGACY_ACL] = {"legacy-acl", "Legacy ACL tokens, which have rules of their own"},
    [CONSUL_DROP_ACL_LINKS] = {"acl-links", "Unknown templated policies and invalid identities"},
    [CONSUL_DROP_INTERNAL] = {"internal", "Internal records of Consul's servers"},
    [CONSUL_DROP_UNKNOWN] = {"unknown", "Records of unknown types"},
};

void consul_report_fini(struct consul_report *report)
{
    buf_fini(&report->warnings);
    for (unsigned i = 0; i < CONSUL_DROPS; i++) {
        buf_fini(&report->names[i]);
    }
}

__attribute__((format(printf, 2, 0))) static void report_add(struct buf *texts,
                                                             const char *format,
                                                             va_list args)
{
    char text[CONSUL_WARNING_SIZE];
    (void)vsnprintf(text, sizeof text, format, args); /* a long text is cut */
    buf_put_bytes(texts, slice_str(text));
}

void consul_report_warn(struct consul_report *report, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (report->n_warnings++ < CONSUL_WARNINGS_MAX) {
        report_add(&report->warnings, format, args);
    }
    va_end(args);
}

void consul_report_warn_in_full(struct consul_report *report, struct slice text)
{
    report->n_warnings++;
    buf_put_bytes(&report->warnings, text);
}

void consul_report_drop(struct consul_report *report,
                        enum consul_drop kind,
                        const char *format,
                        ...)
{
    va_list args;
    va_start(args, format);
    report->dropped[kind]++;
    if (report->n_names[kind]++ < CONSUL_NAMES_MAX) {
        report_add(&report->names[kind], format, args);
    }
    va_end(args);
}

bool consul_report_needs_attention(const struct consul_report *report)
{
    static const enum consul_drop written_by_users[] = {
        CONSUL_DROP_CONFIG_ENTRIES, CONSUL_DROP_PEERING,   CONSUL_DROP_RESOURCES,
        CONSUL_DROP_LEGACY_ACL,     CONSUL_DROP_ACL_LINKS, CONSUL_DROP_UNKNOWN};
    uint64_t count = report->n_warnings;
    for (size_t i = 0; i < sizeof written_by_users / sizeof written_by_users[0]; i++) {
        count += report->dropped[written_by_users[i]];
    }
    return count > 0;
}

static void report_render_texts(struct json *out,
                                const char *key,
                                const struct buf *texts,
                                uint64_t count)
{
    json_arr_member(out, key);
    for (struct rd all = rd_of(buf_slice(texts)); rd_left(&all) > 0; count--) {
        json_str(out, rd_bytes(&all));
    }
    if (count > 0) {
        char text[64];
        (void)snprintf(text, sizeof text, "%" PRIu64 " more are not shown", count); /* it fits */
        json_cstr(out, text);
    }
    json_arr_end(out);
}

void consul_report_render(const struct consul_report *report, struct json *out)
{
    json_emit(out, "{Dropped:[");
    for (unsigned i = 0; i < CONSUL_DROPS; i++) {
        if (report->dropped[i] > 0) {
            json_emit(out, "{Kind:?,Description:?,Count:?", J(DROPS[i].kind),
                      J(DROPS[i].description), J(report->dropped[i]));
            report_render_texts(out, "Names", &report->names[i], report->n_names[i]);
            json_obj_end(out);
        }
    }
    json_arr_end(out);
    report_render_texts(out, "Warnings", &report->warnings, report->n_warnings);
    json_obj_end(out);
}

void consul_report_log(const struct consul_report *report)
{
    for (unsigned i = 0; i < CONSUL_DROPS; i++) {
        if (report->dropped[i] > 0) {
            log_info("snapshot", "Dropped records of the Consul snapshot: kind=%s count=%" PRIu64,
                     DROPS[i].kind, report->dropped[i]);
        }
        for (struct rd all = rd_of(buf_slice(&report->names[i])); rd_left(&all) > 0;) {
            const struct slice name = rd_bytes(&all);
            log_info("snapshot", "Dropped an object of the Consul snapshot: kind=%s name=%.*s",
                     DROPS[i].kind, SLICE_ARGS(name));
        }
    }
    for (struct rd all = rd_of(buf_slice(&report->warnings)); rd_left(&all) > 0;) {
        const struct slice warning = rd_bytes(&all);
        log_warn("snapshot", "The Consul snapshot needs attention: %.*s", SLICE_ARGS(warning));
    }
}
