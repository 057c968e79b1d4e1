#include "agent/settings/changes.h"

#include <string.h>

#include "agent/settings/setting.h"

/* With this limit for each value, all lines fit into WIRE_SHARED. No valid domain is longer. */
enum { SHARED_VALUE_MAX = 256 };

void config_list_restart_changes(struct buf *out,
                                 const struct config *running,
                                 const struct config *fresh)
{
    const char *separator = "";
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        if (s->change != ON_RELOAD &&
            !setting_equal(s, setting_value(s, running), setting_value(s, fresh))) {
            buf_printf(out, "%s%s", separator, s->name);
            separator = ", ";
        }
    }
}

void config_copy_reloadable(void *out, const struct config *c, const void *part, size_t size)
{
    const size_t start = (size_t)((const char *)part - (const char *)c);
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        if (s->change == ON_RELOAD && s->offset >= start && s->offset < start + size) {
            memcpy((char *)out + (s->offset - start), setting_value(s, c), s->size);
        }
    }
}

struct config config_after_reload(const struct config *running, const struct config *fresh)
{
    struct config next = *running;
    config_copy_reloadable(&next, fresh, fresh, sizeof next);
    next.given = fresh->given;
    next.warnings = fresh->warnings;
    next.blocks = NULL;

    /* The members that are derived from reloadable settings. For TLS, see config_rederive_tls(). */
    next.auto_finalize_s = fresh->auto_finalize_s;
    next.https = fresh->https;
    next.rpc = fresh->rpc;
    next.http_access = fresh->http_access;
    next.http_access.route_headers = running->http_access.route_headers; /* translate_wan_addrs */
    return next;
}

void config_format_shared(struct buf *out, const struct config *c)
{
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        struct buf value = BUF_INIT;
        if (s->change == SAME_ON_ALL_SERVERS) {
            setting_format(&value, s, setting_value(s, c));
        }
        if (buf_ok(&value) && value.len > 0 && value.len < SHARED_VALUE_MAX &&
            memchr(value.p, '\n', value.len) == NULL) {
            buf_printf(out, "%s=%.*s\n", s->name, (int)value.len, value.p);
        }
        buf_fini(&value);
    }
}
