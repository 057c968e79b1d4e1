/* Consul's rules and words (api/consul.md 7); its advice on the number of servers becomes
 * warnings here, too. Names are not resolved: a name that does not resolve yet is what retry_join
 * is for. */
#include "agent/config/config_cluster.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/config/address.h"
#include "agent/config/address_template.h"
#include "agent/config/config_addresses.h"
#include "agent/config/config_load.h"
#include "base/net/ip.h"
#include "transport/discovery/entry.h"
#include "transport/keyring.h"

enum { JOIN_SIZE = 128, JOIN_MAX = 64 }; /* bytes of an address; addresses in all */
enum { DISCOVERY_ENTRIES_MAX = 8 };      /* for the LAN, and again for the WAN */

/* ---- whom to join ---- */

static bool is_port(const char *s)
{
    return slice_to_u64_or(slice_str(s), UINT16_MAX, 0) != 0;
}

/* Letters, digits, '-', '_' and dots, as resolvers take them; IPv4 addresses are among them. */
static bool is_name(const char *s, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (!isalnum((unsigned char)s[i]) && strchr("-_.", s[i]) == NULL) {
            return false;
        }
    }
    return n > 0;
}

/* "[v6]" or "[v6]:port". */
static bool is_bracketed(const char *s)
{
    const char *end = strchr(s, ']');
    return s[0] == '[' && end != NULL && ip_version(slice_of(s + 1, (size_t)(end - s) - 1)) == 6 &&
           (end[1] == '\0' || (end[1] == ':' && is_port(end + 2)));
}

/* Returns what to write in place of a provider of go-discover. The same examples are in
 * docs/reference/configuration.md. */
static const char *join_provider_advice(const char *provider)
{
    static const struct {
        const char *provider;
        const char *advice;
    } rows[] = {
        {"aws",
         "\"exec=aws ec2 describe-instances --region REGION --filters Name=tag:KEY,Values=VALUE "
         "Name=instance-state-name,Values=running --query "
         "Reservations[].Instances[].PrivateIpAddress --output text\""},
        {"gce",
         "\"exec=gcloud compute instances list --filter=tags.items=TAG "
         "--format=value(networkInterfaces[0].networkIP)\""},
        {"azure",
         "\"exec=az vm list --show-details --query [?tags.KEY=='VALUE'].privateIps --output tsv\""},
        {"digitalocean",
         "\"exec=doctl compute droplet list --tag-name TAG --format PrivateIPv4 --no-header\""},
        {"k8s",
         "the DNS name of a headless Service that selects the server pods, such as "
         "\"rollcall-servers.NAMESPACE.svc.cluster.local\""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcmp(provider, rows[i].provider) == 0) {
            return rows[i].advice;
        }
    }
    return "\"exec=PROGRAM ARGUMENTS\" with a program that prints the servers' IP addresses, or "
           "\"provider=srv service=NAME domain=DOMAIN\"";
}

static int join_check_discovery(const char *key, const char *text, struct errmsg *e)
{
    struct discovery_entry entry;
    struct errmsg why = {""};
    const int rc = discovery_entry_parse(&entry, text, &why);
    if (rc == E_UNSUPPORTED) {
        return err_set(e, rc,
                       "%s: %s. Write %s instead, or list the server addresses, or use a DNS name "
                       "that resolves to all of them",
                       key, why.text, join_provider_advice(entry.provider));
    }
    return rc == 0 ? 0 : err_set(e, rc, "%s: %s", key, why.text);
}

int config_check_join(const char *key, const char *address, struct errmsg *e)
{
    if (discovery_kind_of(address) != DISCOVERY_NONE) {
        return join_check_discovery(key, address, e);
    }
    if (strpbrk(address, "=@") != NULL) { /* it may contain a credential */
        return err_set(e, E_INVAL,
                       "%s: an entry with \"=\" or \"@\" is not a valid address (expected a host "
                       "name, an IP address, \"provider=srv ...\" or \"exec=...\")",
                       key);
    }
    const char *colon = strchr(address, ':');
    bool fits = strlen(address) < JOIN_SIZE;
    bool good = colon == NULL ? is_name(address, strlen(address))
                              : (is_name(address, (size_t)(colon - address)) && is_port(colon + 1));
    if (!fits || !(good || ip_version(slice_str(address)) == 6 || is_bracketed(address))) {
        return err_set(e, E_INVAL,
                       "%s: \"%.64s\" is not a valid address (expected a host name or IP address "
                       "with an optional \":port\", or \"[v6]:port\")",
                       key, address);
    }
    return 0;
}

/* Such a one is left out, as Consul goes on, too, when it finds nobody there. */
static void warn_of_join(struct config *c, const struct errmsg *why)
{
    char text[sizeof why->text + 64];
    (void)snprintf(text, sizeof text, "%s. Ignoring this address and using the others", why->text);
    (void)config_list_add(c, &c->warnings, text); /* past the bound it is left out */
}

static size_t join_count(const struct config_list *list, enum discovery_kind kind)
{
    size_t count = 0;
    for (size_t i = 0; i < list->n; i++) {
        count += discovery_kind_of(list->items[i]) == kind;
    }
    return count;
}

bool config_join_runs_programs(const struct config *c)
{
    const bool federates = c->server && c->port_serf_wan > 0;
    return join_count(&c->join, DISCOVERY_COMMAND) > 0 ||
           (federates && join_count(&c->join_wan, DISCOVERY_COMMAND) > 0);
}

static int add_join(struct config *c, const char *key, const char *address, struct errmsg *e)
{
    struct config_list *list = strstr(key, "_wan") != NULL ? &c->join_wan : &c->join;
    struct errmsg why = {""};
    if (address[0] == '\0') {
        return 0;
    }
    if (config_check_join(key, address, &why) != 0) {
        warn_of_join(c, &why);
        return 0;
    }
    const size_t n_addresses = join_count(list, DISCOVERY_NONE);
    const bool is_address = discovery_kind_of(address) == DISCOVERY_NONE;
    if (!is_address && list->n - n_addresses >= DISCOVERY_ENTRIES_MAX) {
        (void)err_set(&why, E_TOOBIG, "%s: more than %d entries with provider=srv or exec=", key,
                      (int)DISCOVERY_ENTRIES_MAX);
        warn_of_join(c, &why);
        return 0;
    }
    return is_address && n_addresses >= JOIN_MAX
               ? err_set(e, E_TOOBIG, "%s: more than %d addresses to join", key, (int)JOIN_MAX)
               : config_list_add(c, list, address);
}

static int add_joins(struct config *c,
                     const char *key,
                     const struct config_list *from,
                     struct errmsg *e)
{
    for (size_t i = 0; i < from->n; i++) {
        struct buf text = BUF_INIT;
        int rc = 0;
        /* Braces belong to the command, and an error of a template would quote credentials. */
        if (discovery_kind_of(from->items[i]) != DISCOVERY_NONE) {
            buf_add_str(&text, from->items[i]);
        } else {
            rc = address_template(&text, key, from->items[i], e);
        }
        buf_add_char(&text, '\0');
        rc = rc == 0 && !buf_ok(&text) ? err_set(e, E_NOMEM, "%s: %s", key, err_text(E_NOMEM)) : rc;
        char *rest = text.p;
        bool expanded = rc == 0 && strcmp(text.p, from->items[i]) != 0;
        for (char *one; rc == 0 && (one = expanded ? strsep(&rest, " ") : rest) != NULL;) {
            rc = add_join(c, key, one, e);
            rest = expanded ? rest : NULL;
        }
        buf_fini(&text);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* ---- how it begins ---- */

static int check_client(const struct config *c, struct errmsg *e)
{
    if (c->auto_encrypt_allow) {
        return err_set(e, E_INVAL, "auto_encrypt.allow_tls can only be used on a server");
    }
    if (c->encrypt_servers != NULL && c->encrypt_servers[0] != '\0') {
        return err_set(e, E_INVAL,
                       "encrypt_servers can only be used on a server: remove it from this client "
                       "agent, because the key lets its holder join as a server");
    }
    if (c->dev) {
        return err_set(e, E_INVAL, "'server = false' is not allowed in dev mode");
    }
    if (c->advertise_reconnect_ns < 0) {
        return err_set(e, E_INVAL, "advertise_reconnect_timeout cannot be negative");
    }
    return 0;
}

static int check_mode(const struct config *c, struct errmsg *e)
{
    if (c->bootstrap_expect < 0) {
        return err_set(e, E_INVAL,
                       "bootstrap_expect cannot be %lld. Must be greater than or equal to zero",
                       (long long)c->bootstrap_expect);
    }
    if (c->bootstrap && !c->server) {
        return err_set(e, E_INVAL, "'bootstrap = true' requires 'server = true'");
    }
    if (c->bootstrap_expect > 0 && !c->server) {
        return err_set(e, E_INVAL, "'bootstrap_expect > 0' requires 'server = true'");
    }
    if (!c->server) {
        return check_client(c, e);
    }
    if (c->dev && c->bootstrap_expect > 1) {
        return err_set(e, E_INVAL, "'bootstrap_expect > 0' not allowed in dev mode");
    }
    if (c->server && c->auto_encrypt_tls) {
        return err_set(e, E_INVAL,
                       "auto_encrypt.tls can only be used on a client; on a server, use "
                       "auto_encrypt.allow_tls");
    }
    if (c->bootstrap_expect > 1 && c->bootstrap && !c->dev) {
        return err_set(e, E_INVAL,
                       "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive");
    }
    if (c->bootstrap_expect > CONFIG_SERVERS_MAX) {
        return err_set(e, E_INVAL, "bootstrap_expect cannot be %lld. Must be at most %d",
                       (long long)c->bootstrap_expect, (int)CONFIG_SERVERS_MAX);
    }
    return 0;
}

/* Is the join secret one? */
static int check_secret(const struct config *c, struct errmsg *e)
{
    struct keyring *k = NULL;
    const struct keyring_options o = {.key = c->encrypt};
    int rc = keyring_new(&k, &o, e);
    keyring_free(k);
    return rc;
}

/* They may not fail the start: past the bound they are left out. */
static void add_client_warnings(struct config *c)
{
    if (c->join.n == 0) {
        (void)config_list_add(c, &c->warnings,
                              "retry_join has no address: unless it has joined before, this client "
                              "agent waits for `rollcall join ADDRESS`. To run a server instead, "
                              "use -server");
    }
}

static void add_warnings(struct config *c)
{
    if (!c->server) {
        add_client_warnings(c);
        return;
    }
    if (c->expect == 2) {
        (void)config_list_add(c, &c->warnings,
                              "bootstrap_expect = 2: A cluster with 2 servers will provide no "
                              "failure tolerance");
    } else if (c->expect > 2 && c->expect % 2 == 0) {
        (void)config_list_add(c, &c->warnings,
                              "bootstrap_expect is even number: A cluster with an even number of "
                              "servers does not achieve optimum fault tolerance");
    }
    if (c->founds && !c->dev && c->join.n > 0) {
        (void)config_list_add(
            c, &c->warnings,
            "bootstrap = true with join addresses: if its data directory is empty, this server "
            "creates a new cluster instead of joining one. Other servers can join it");
    }
    if (c->expect == 0 && c->join.n == 0) {
        (void)config_list_add(c, &c->warnings,
                              "none of bootstrap, bootstrap_expect and retry_join is set: if its "
                              "data directory is empty, this server waits until another server "
                              "contacts it. Set bootstrap_expect to the number of servers and "
                              "retry_join to their addresses, or run `rollcall join ADDRESS`");
    }
}

/* ---- other datacenters ---- */

static int finish_primary(struct config *c, struct errmsg *e)
{
    const char *given = c->primary_datacenter;
    if (given == NULL || given[0] == '\0') {
        given = c->acl_datacenter; /* its former name */
    }
    c->primary_datacenter = NULL;
    if (given == NULL || given[0] == '\0' || strcasecmp(given, c->datacenter) == 0) {
        return 0;
    }
    const size_t length = strlen(given);
    char *name = config_alloc(c, length + 1);
    for (size_t i = 0; i <= length; i++) {
        name[i] = slice_lower(given[i]);
    }
    c->primary_datacenter = name;
    if (length > 63 || strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") != length) {
        return err_set(
            e, E_INVAL,
            "primary_datacenter can only contain up to 63 lowercase alphanumeric, - or _ "
            "characters.");
    }
    return 0;
}

static int finish_wan_address(struct config *c, struct errmsg *e)
{
    char address[ADDRESS_SIZE];
    const int rc = address_find_one(address, "advertise_addr_wan", c->advertise_addr_wan, c, e);
    if (rc != 0) {
        return rc;
    }
    if (address_is_any(address)) {
        return err_set(e, E_INVAL, "Advertise WAN address cannot be 0.0.0.0, :: or [::]");
    }
    c->advertise_addr_wan = address[0] == '\0' ? NULL : config_strdup(c, address);
    return 0;
}

static int finish_wan(struct config *c, struct errmsg *e)
{
    int rc = add_joins(c, "retry_join_wan", &c->retry_join_wan, e);
    rc = rc == 0 ? add_joins(c, "start_join_wan", &c->start_join_wan, e) : rc;
    rc = rc == 0 ? finish_primary(c, e) : rc;
    return rc == 0 ? finish_wan_address(c, e) : rc;
}

const char *config_wan_address(const struct config *c, const char *advertised)
{
    return c->advertise_addr_wan != NULL ? c->advertise_addr_wan : advertised;
}

int config_finish_cluster(struct config *c, struct errmsg *e)
{
    int rc = check_mode(c, e);
    rc = rc == 0 ? add_joins(c, "retry_join", &c->retry_join, e) : rc;
    rc = rc == 0 ? add_joins(c, "start_join", &c->start_join, e) : rc;
    rc = rc == 0 ? finish_wan(c, e) : rc;
    if (rc != 0) {
        return rc;
    }
    c->founds = c->bootstrap;
    c->expect = c->bootstrap ? 1 : (uint32_t)c->bootstrap_expect;
    c->expect = c->non_voter && !c->dev ? 0 : c->expect; /* a read replica only joins */
    c->bootstrap = c->expect == 1; /* one is the same as the other, as in Consul */
    add_warnings(c);
    return check_secret(c, e);
}
