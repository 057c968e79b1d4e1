#include "cli/snapshot/consul_output.h"

#include "base/escape.h"
#include "cli/command.h"
#include "cli/object.h"

void cli_consul_report_add(struct buf *out, const json_t *report)
{
    const json_t *dropped = json_object_get(report, "Dropped");
    const json_t *warnings = json_object_get(report, "Warnings");
    if (json_array_size(dropped) > 0) {
        buf_add_str(out, "Consul data that Rollcall drops:\n");
    }
    for (size_t i = 0; i < json_array_size(dropped); i++) {
        const json_t *kind = json_array_get(dropped, i);
        const long long count = object_int(kind, "Count");
        escape_line(out, "  %s: %lld record%s", object_str(kind, "Description"), count,
                    count == 1 ? "" : "s");
        const json_t *names = json_object_get(kind, "Names");
        for (size_t k = 0; k < json_array_size(names); k++) {
            escape_line(out, "    - %s", array_str(names, k));
        }
    }
    if (json_array_size(warnings) > 0) {
        buf_add_str(out, "Warnings:\n");
    }
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        escape_line(out, "  - %s", array_str(warnings, i));
    }
}

json_t *cli_consul_report_json(const struct consul_report *report)
{
    struct buf text = BUF_INIT;
    struct json out = json_to(&text);
    consul_report_render(report, &out);
    json_t *rendered = buf_ok(&text) ? json_loadb(text.p, text.len, 0, NULL) : NULL;
    buf_fini(&text);
    return rendered;
}

void cli_consul_report_advise(struct consul_import *import)
{
    if (!consul_import_is_active(import)) {
        return;
    }
    struct buf text = BUF_INIT;
    json_t *report = cli_consul_report_json(consul_import_report(import));
    cli_consul_report_add(&text, report);
    if (buf_ok(&text) && text.len > 0) {
        (void)cli_error("%.*s", (int)text.len - 1, text.p); /* it adds the last line feed */
    }
    json_decref(report);
    buf_fini(&text);
}
