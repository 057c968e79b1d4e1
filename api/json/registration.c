/* Services of agents: checks run in Consul's order, so that a body with several faults gets the
 * same text: name, address, weights, meta, checks, scripts, tagged addresses. */

#include "api/json/registration_parts.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/command.h"

enum { META_KEY_MAX = 128, META_VALUE_MAX = 512 };

/* ---- addresses ---- */

bool define_address_is_any(struct slice address)
{
    return slice_is(host_of(address), "0.0.0.0") || slice_is(host_of(address), "::");
}

int define_address_family(struct slice address)
{
    return address.len < 64 ? ip_version(slice_before_nul(address)) : 0;
}

static const char *const typed_addresses[] = {"lan_ipv4", "wan_ipv4", "lan_ipv6", "wan_ipv6"};

/* Returns true if @address belongs to @family. A mapped IPv4 address belongs to both. */
static bool is_of_family(struct slice address, int family)
{
    struct ip ip;
    return ip_parse(address, &ip) &&
           (family == 4 ? ip_unmap(ip).len == IPV4_LEN : ip.len == IPV6_LEN);
}

/* lan_ipv4 and its like must be of their family. Consul does not examine wan_ipv6. */
static int check_tagged(const struct reg_list tagged, struct define_error *e)
{
    for (size_t i = 0; i < 3; i++) {
        struct slice packed;
        struct slice address;
        int32_t port;
        int family = i < 2 ? 4 : 6;
        if (reg_map_get(tagged, typed_addresses[i], &packed) &&
            decode_addr_split(packed, &address, &port) && !is_of_family(address, family)) {
            return define_refuse(e, 500,
                                 "Service tagged address \"%s\" must be a valid ipv%d address",
                                 typed_addresses[i], family);
        }
    }
    return 0;
}

/* Add (@name, @packed) to the sorted map being built, before the first of @from that sorts behind
 * it; the members before are copied. */
static bool merge_until(struct reg_list_builder *lb,
                        struct rd *from,
                        struct slice pending[2],
                        bool has,
                        struct slice name)
{
    while (has && slice_cmp(pending[0], name) < 0) {
        reg_list_add(lb, pending[0]);
        reg_list_add(lb, pending[1]);
        has = reg_list_next(from, &pending[0]) && reg_list_next(from, &pending[1]);
    }
    return has;
}

/* As the agent does: an IP literal is also the instance's typed LAN and WAN address, where none was
 * given. */
static struct reg_list inject_tagged(const struct decode_memory *m,
                                     struct reg_list tagged,
                                     struct slice address,
                                     int32_t port)
{
    int family = is_of_family(address, 4) ? 4 : define_address_family(address);
    if (family == 0) {
        return tagged;
    }
    struct buf packed = BUF_INIT;
    struct buf b = BUF_INIT;
    decode_addr_join(&packed, address, port);
    struct reg_list_builder lb;
    reg_list_begin(&lb, &b);
    struct rd from = reg_list_iter(tagged);
    struct slice pending[2];
    bool has = reg_list_next(&from, &pending[0]) && reg_list_next(&from, &pending[1]);
    for (size_t i = 0; i < 2; i++) {
        struct slice name = slice_str(typed_addresses[(family == 4 ? 0 : 2) + i]);
        has = merge_until(&lb, &from, pending, has, name);
        if (has && slice_eq(pending[0], name)) {
            continue; /* given by the body: kept */
        }
        reg_list_add(&lb, name);
        reg_list_add(&lb, buf_slice(&packed));
    }
    while (has) {
        reg_list_add(&lb, pending[0]);
        reg_list_add(&lb, pending[1]);
        has = reg_list_next(&from, &pending[0]) && reg_list_next(&from, &pending[1]);
    }
    (void)reg_list_end(&lb);
    buf_fini(&packed);
    return (struct reg_list){define_keep(m, &b)};
}

/* ---- meta and weights ---- */

static bool meta_key_char(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '_';
}

static const char *meta_pair_fault(struct slice key, struct slice value)
{
    if (key.len == 0) {
        return "Key cannot be blank";
    }
    for (size_t i = 0; i < key.len; i++) {
        if (!meta_key_char(key.p[i])) {
            return "Key contains invalid characters";
        }
    }
    if (key.len > META_KEY_MAX) {
        return "Key is too long (limit: 128 characters)";
    }
    /* Consul's mesh gateways register that key. */
    if (slice_starts(key, SLICE_LIT("consul-")) && !slice_is(key, "consul-wan-federation")) {
        return "Key prefix 'consul-' is reserved for internal use";
    }
    return value.len > META_VALUE_MAX ? "Value is too long (limit: 512 characters)" : NULL;
}

/* What is wrong with @meta, behind @prefix; the value's text is cut to fit. */
int define_meta_check(struct reg_list meta, int status, const char *prefix, struct define_error *e)
{
    if (reg_list_count(meta) > 2 * REG_META_PAIRS_MAX) {
        return define_refuse(e, status,
                             "%sNode metadata cannot contain more than %d key/value pairs", prefix,
                             REG_META_PAIRS_MAX);
    }
    struct rd it = reg_list_iter(meta);
    struct slice key;
    struct slice value;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        const char *fault = meta_pair_fault(key, value);
        if (fault != NULL) {
            int k = key.len > 160 ? 160 : (int)key.len;
            int v = value.len > 120 ? 120 : (int)value.len;
            return define_refuse(e, status, "%sCouldn't load metadata pair ('%.*s', '%.*s'): %s",
                                 prefix, k, k == 0 ? "" : key.p, v, v == 0 ? "" : value.p, fault);
        }
    }
    return 0;
}

/* Why Consul refuses @w; NULL when it does not. */
static const char *weights_fault(const struct define_weights *w)
{
    return w->passing < 1                             ? "Passing must be greater than 0"
           : w->warning < 0                           ? "Warning must be greater or equal than 0"
           : w->passing > 65535 || w->warning > 65535 ? "DNS Weight must be between 0 and 65535"
                                                      : NULL;
}

/* Typed clients send zeros for weights that nobody set. */
static bool weights_given(const struct define_weights *w)
{
    return w != NULL && (w->passing != 0 || w->warning != 0);
}

static int check_weights(const struct define_weights *w, struct define_error *e)
{
    const char *fault = weights_given(w) ? weights_fault(w) : NULL;
    return fault == NULL ? 0 : define_refuse(e, 400, "Invalid Weights: %s", fault);
}

/* Weights that cannot be used count as none, as in Consul: a weight of 0 would keep every client
 * of a gateway away. */
void define_service_complete(const struct decode_memory *m, struct reg_service *s)
{
    if (weights_fault(&(struct define_weights){s->weight_passing, s->weight_warning}) != NULL) {
        s->weight_passing = s->weight_warning = 1;
    }
    s->id = s->id.len > 0 ? s->id : s->name;
    s->proxy = define_proxy(m, s->proxy);
    s->connect = define_connect(m, s->connect);
}

/* ---- services of agents ---- */

int define_name_check(struct slice name, struct slice id, int status, struct define_error *e)
{
    return name.len <= REG_NAME_MAX && id.len <= REG_NAME_MAX
               ? 0
               : define_refuse(e, status, "A name or id is longer than %d bytes", REG_NAME_MAX);
}

/* An object without any value is as good as no check: typed clients send one with each service. In
 * a file somebody has forgotten to say what is to be checked. */
static bool check_given(const struct define_rules *rules, const struct define_check *d)
{
    static const struct define_check zero;
    struct define_check c;
    if (d == NULL || rules->files) {
        return d != NULL;
    }
    memcpy(&c, d, sizeof c);
    c.header = reg_list_count(c.header) == 0 ? zero.header : c.header;
    c.args = reg_list_count(c.args) == 0 ? zero.args : c.args;
    c.h2ping_use_tls = c.h2ping_use_tls < 0 ? 0 : c.h2ping_use_tls;
    return memcmp(&c, &zero, sizeof zero) != 0;
}

/* The definitions of "Check" and "Checks" in that order; @all has room for them. */
static unsigned gather_checks(const struct define_rules *rules,
                              const struct define_service *d,
                              const struct define_check **all)
{
    unsigned n = 0;
    if (check_given(rules, d->check)) {
        all[n++] = d->check;
    }
    const struct define_check *items = d->checks.items;
    for (unsigned i = 0; i < d->checks.n; i++) {
        all[n++] = &items[i];
    }
    return n;
}

static int check_checks(const struct define_rules *rules,
                        const struct define_check *const *all,
                        unsigned n,
                        struct define_error *e)
{
    for (unsigned i = 0; i < n; i++) {
        const char *fault = define_check_fault(all[i]);
        if (fault != NULL) {
            return define_refuse(e, 400, "Invalid check: %s", fault);
        }
    }
    for (unsigned i = 0; i < n; i++) {
        if (all[i]->status.len > 0 && !define_status_valid(all[i]->status)) {
            return define_refuse(e, 400, "Status for checks must 'passing', 'warning', 'critical'");
        }
    }
    for (unsigned i = 0; i < n; i++) {
        if (define_check_scripts(rules, all[i], e) != 0) {
            return E_INVAL;
        }
    }
    return 0;
}

static struct slice check_id_of(const struct decode_memory *m,
                                const struct define_check *d,
                                struct slice service_id,
                                unsigned nth,
                                unsigned n)
{
    if (d->id.len > 0) {
        return d->id;
    }
    return n == 1 ? define_printf(m, "service:%.*s", (int)service_id.len, service_id.p)
                  : define_printf(m, "service:%.*s:%u", (int)service_id.len, service_id.p, nth);
}

/* Of two checks with one id the later wins, as when they are added one by one. */
static unsigned put_check(struct reg_check *checks, unsigned n, const struct reg_check *c)
{
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(checks[i].check_id, c->check_id)) {
            checks[i] = *c;
            return n;
        }
    }
    checks[n] = *c;
    return n + 1;
}

static int service_checks(const struct decode_memory *m,
                          const struct define_rules *rules,
                          const struct define_service *d,
                          const struct reg_service *s,
                          struct reg_check **checks,
                          unsigned *n_checks,
                          struct define_error *e)
{
    size_t room = d->checks.n + (size_t)1;
    if (room > DECODE_OBJECTS_MAX) {
        return define_refuse(e, 400, "A service cannot have more than %d checks",
                             DECODE_OBJECTS_MAX - 1);
    }
    if (room * s->tags.raw.len > REG_COMMAND_SIZE_MAX) { /* each check carries them */
        return define_refuse(e, 413,
                             "The registration is too large, because each check stores a copy of "
                             "the tags: use fewer tags or checks");
    }
    const struct define_check **all = m->alloc(m->arg, room * sizeof(void *));
    unsigned n = gather_checks(rules, d, all);
    if (check_checks(rules, all, n, e) != 0) {
        return E_INVAL;
    }
    *checks = m->alloc(m->arg, room * sizeof **checks);
    *n_checks = 0;
    for (unsigned i = 0; i < n; i++) {
        struct reg_check c = {0};
        define_check_fill(m, all[i], &c);
        /* Consul shows an unset duration as "0s" only in a separately registered check. */
        c.interval.len = all[i]->interval_ns != 0 ? c.interval.len : 0;
        c.timeout.len = all[i]->timeout_ns != 0 ? c.timeout.len : 0;
        c.check_id = check_id_of(m, all[i], s->id, i + 1, n);
        c.name = all[i]->name.len > 0
                     ? all[i]->name
                     : define_printf(m, "Service '%.*s' check", (int)s->name.len, s->name.p);
        c.service_id = s->id;
        c.service_name = s->name;
        c.service_tags = s->tags;
        *n_checks = put_check(*checks, *n_checks, &c);
    }
    return 0;
}

void define_service_fill(const struct decode_memory *m,
                         const struct define_service *d,
                         struct reg_service *s)
{
    *s = (struct reg_service){
        .id = d->id,
        .name = d->name,
        .kind = d->kind,
        .tags = d->tags,
        .address = d->address,
        .tagged = d->tagged,
        .meta = d->meta,
        .port = d->port,
        .socket_path = d->socket_path,
        .weight_passing = d->weights != NULL ? d->weights->passing : 0,
        .weight_warning = d->weights != NULL ? d->weights->warning : 0,
        .enable_tag_override = d->enable_tag_override,
        .proxy = d->proxy,
        .connect = d->connect,
        .locality = d->locality,
        .routes = d->routes,
    };
    define_service_complete(m, s);
}

int define_agent_service(const struct decode_memory *m,
                         const struct define_rules *rules,
                         const struct define_service *d,
                         struct reg_service *s,
                         struct reg_check **checks,
                         unsigned *n_checks,
                         struct define_error *e)
{
    if (d->name.len == 0) {
        return define_refuse(e, 400, "Missing service name");
    }
    if (define_address_is_any(d->address) && !rules->files) {
        return define_refuse(e, 400, "Invalid service address");
    }
    if (define_name_check(d->name, d->id, 400, e) != 0 || check_weights(d->weights, e) != 0 ||
        define_meta_check(d->meta, 400, "Invalid Service Meta: ", e) != 0) {
        return E_INVAL;
    }
    define_service_fill(m, d, s);
    s->origin = REG_ORIGIN_AGENT;
    const char *around = rules->files ? "" : "Validation failed: 1 error occurred:\n\t* ";
    if (define_ports_take(m, d, s, 400, around, e) != 0) {
        return E_INVAL;
    }
    if (service_checks(m, rules, d, s, checks, n_checks, e) != 0 ||
        check_tagged(d->tagged, e) != 0) {
        return E_INVAL;
    }
    s->tagged = inject_tagged(m, d->tagged, s->address, s->port);
    return 0;
}
