#include "agent/resolve.h"

#include "agent/daemon_options.h"
#include "base/text/json.h"
#include "dns/once.h"

struct resolving {
    struct json j;
    enum dns_section section; /* of the last record */
};

static void resolve_record(void *arg, const struct dns_once_record *record)
{
    struct resolving *x = arg;
    if (record->section != x->section) {
        json_arr_end(&x->j);
        json_key(&x->j, "Additional");
        json_arr(&x->j);
        x->section = record->section;
    }
    json_obj(&x->j);
    json_put_cstr(&x->j, "Name", record->name);
    json_put_cstr(&x->j, "Type", record->type);
    json_put_u64(&x->j, "TTL", record->ttl);
    json_put_cstr(&x->j, "Data", record->data);
    json_obj_end(&x->j);
}

int resolve_as_json(void *arg,
                    const struct acl *as,
                    uint64_t index,
                    struct slice name,
                    struct slice type,
                    struct buf *out,
                    struct errmsg *e)
{
    const struct daemon *d = container_of((struct stats *)arg, struct daemon, stats);
    const struct dns_options options =
        daemon_dns_options(d, d->fresh.blocks != NULL ? &d->fresh : d->config);
    const struct dns_once question = {.name = name, .type = type, .as = as, .index = index};
    struct resolving x = {json_to(out), DNS_SECTION_ANSWER};
    const char *rcode = "";
    json_obj(&x.j);
    json_key(&x.j, "Answer");
    json_arr(&x.j);
    const int rc = dns_answer_once(d->store, &options, &question, &rcode, resolve_record, &x, e);
    json_arr_end(&x.j);
    json_put_cstr(&x.j, "Status", rcode);
    json_obj_end(&x.j);
    return rc;
}
