/* One table lists the string fields and the kinds that have them. The encoder writes only those
 * fields, so an agent's file cannot contain a secret of the servers. */
#include "cli/setup/setup_secrets.h"

#include <string.h>
#include <unistd.h>

#include "base/net/ip.h"
#include "base/rand.h"
#include "base/text/text_file.h"
#include "base/tls/certificate_name.h"
#include "cli/input.h"
#include "cli/object.h"
#include "cli/tls/pem.h"

enum { FORMAT_VERSION = 1, SECRETS_SIZE_MAX = 1024 * 1024 };

enum {
    OF_CLUSTER = 1 << SETUP_CLUSTER,
    OF_SERVERS = OF_CLUSTER | 1 << SETUP_SERVER,
    OF_AGENT = 1 << SETUP_AGENT,
    OF_ALL = OF_SERVERS | OF_AGENT,
};

static const char *const kind_names[] = {"cluster", "server", "agent"};

#define FIELD(name) #name, offsetof(struct setup_secrets, name)
static const struct secrets_field {
    const char *name;
    size_t offset;
    unsigned required; /* by these kinds */
    unsigned optional;
} secrets_fields[] = {
    {FIELD(datacenter), OF_ALL, 0},
    {FIELD(domain), OF_ALL, 0},
    {FIELD(node), OF_AGENT, 1 << SETUP_SERVER},
    {FIELD(encrypt), OF_ALL, 0},
    {FIELD(encrypt_servers), OF_SERVERS, 0},
    {FIELD(agent_token), OF_AGENT, 0},
    {FIELD(dns_token), OF_SERVERS, 0},
    {FIELD(management_token), OF_CLUSTER, 0},
    {FIELD(ca_certificate), OF_ALL, 0},
    {FIELD(ca_key), OF_SERVERS, 0},
};
enum { FIELD_COUNT = sizeof secrets_fields / sizeof secrets_fields[0] };

static bool secrets_kind_has(enum setup_kind kind, const struct secrets_field *field)
{
    return ((field->required | field->optional) & 1U << kind) != 0;
}

bool setup_is_dns_name(const char *text)
{
    return certificate_domain_is_valid(slice_str(text));
}

bool setup_is_datacenter(const char *text)
{
    return setup_is_dns_name(text) && strpbrk(text, ".ABCDEFGHIJKLMNOPQRSTUVWXYZ") == NULL;
}

struct slice setup_secrets_encode(struct cli_call *call, const struct setup_secrets *secrets)
{
    json_t *root =
        cli_own(call, json_pack("{s:i,s:s,s:O}", "rollcall_setup_format", FORMAT_VERSION, "kind",
                                kind_names[secrets->kind], "servers", secrets->servers));
    if (secrets->kind != SETUP_AGENT) {
        (void)json_object_update_new(/* the decoder reports a missing field */
                                     root, json_pack("{s:O,s:b}", "dns_names", secrets->dns_names,
                                                     "client_certificates",
                                                     secrets->client_certificates));
    }
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        const struct secrets_field *field = &secrets_fields[i];
        if (secrets_kind_has(secrets->kind, field)) {
            const char *value;
            memcpy((void *)&value, (const char *)secrets + field->offset, sizeof value);
            object_set_str(root, field->name, value);
        }
    }
    const char *text = cli_encode(call, root, JSON_INDENT(4));
    return slice_str(cli_sprintf(call, "%s\n", text != NULL ? text : ""));
}

static bool secrets_is_join_address(const char *text)
{
    struct slice port;
    uint64_t number;
    return ip_version(host_port_split(slice_str(text), &port)) != 0 &&
           (port.len == 0 ||
            (port.p[0] == ':' && slice_to_u64(slice_from(port, 1), UINT16_MAX, &number)));
}

static bool secrets_is_list(const json_t *list, size_t size_max, bool (*is_valid)(const char *text))
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (!is_valid(array_str(list, i))) {
            return false;
        }
    }
    return json_is_array(list) && json_array_size(list) <= size_max;
}

/* Returns the name of an invalid field, or NULL. The configuration loader checks the keys. */
static const char *secrets_find_invalid(const struct setup_secrets *secrets)
{
    char fingerprint[PEM_FINGERPRINT_SIZE];
    if (json_array_size(secrets->servers) == 0 ||
        !secrets_is_list(secrets->servers, SETUP_SERVERS_MAX, secrets_is_join_address)) {
        return "servers";
    }
    if (!setup_is_datacenter(secrets->datacenter)) {
        return "datacenter";
    }
    if (!setup_is_dns_name(secrets->domain)) {
        return "domain";
    }
    if (!pem_fingerprint(slice_str(secrets->ca_certificate), fingerprint)) {
        return "ca_certificate";
    }
    if (secrets->kind == SETUP_AGENT) {
        return uuid_valid(slice_str(secrets->agent_token)) ? NULL : "agent_token";
    }
    if (secrets->kind == SETUP_CLUSTER && !uuid_valid(slice_str(secrets->dns_token))) {
        return "dns_token";
    }
    if (secrets->kind == SETUP_CLUSTER && !uuid_valid(slice_str(secrets->management_token))) {
        return "management_token";
    }
    if (!secrets_is_list(secrets->dns_names, SETUP_DNS_NAMES_MAX, setup_is_dns_name)) {
        return "dns_names";
    }
    return pem_key_matches(slice_str(secrets->ca_certificate), slice_str(secrets->ca_key))
               ? NULL
               : "ca_key";
}

/* Fills @out, whose kind is set. Returns the name of a missing or invalid field, or NULL. */
static const char *secrets_fill(const json_t *root, struct setup_secrets *out)
{
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        const struct secrets_field *field = &secrets_fields[i];
        const char *value = object_str(root, field->name);
        if (value[0] == '\0' && (field->required & 1U << out->kind) != 0) {
            return field->name;
        }
        if (value[0] != '\0' && secrets_kind_has(out->kind, field)) {
            memcpy((char *)out + field->offset, (const void *)&value, sizeof value);
        }
    }
    out->servers = json_object_get(root, "servers");
    if (out->kind != SETUP_AGENT) {
        const json_t *client_certificates = json_object_get(root, "client_certificates");
        if (!json_is_boolean(client_certificates)) {
            return "client_certificates";
        }
        out->client_certificates = json_is_true(client_certificates);
        out->dns_names = json_object_get(root, "dns_names");
    }
    return secrets_find_invalid(out);
}

static int secrets_parse(struct cli_call *call, struct slice text, json_t **root, struct errmsg *e)
{
    if (text.len > SECRETS_SIZE_MAX) {
        return err_set(e, E_INVAL, "it is larger than 1 MiB");
    }
    struct buf *decoded = cli_buf(call);
    buf_add_slice(decoded, text);
    if (text_file_decode(decoded, 0, e) != 0) {
        return E_INVAL;
    }
    const struct slice content = slice_trim(buf_slice(decoded), " \t\r\n");
    if (content.len == 0) {
        return err_set(e, E_INVAL, "it is empty");
    }
    if (slice_starts(content, SLICE_LIT("$ANSIBLE_VAULT"))) {
        return err_set(e, E_INVAL, "it is still encrypted by Ansible Vault");
    }
    json_error_t error; /* its text can quote a secret */
    *root = cli_own(call, json_loadb(decoded->p, decoded->len, JSON_REJECT_DUPLICATES, &error));
    if (*root != NULL) {
        return 0;
    }
    /* A cut inside an escape or a keyword causes a syntax error at the last byte. */
    const bool is_unclosed = content.p[0] == '{' && content.p[content.len - 1] != '}' &&
                             (size_t)error.position >= decoded->len;
    return is_unclosed || json_error_code(&error) == json_error_premature_end_of_input
               ? err_set(e, E_INVAL, "it is truncated")
               : err_set(e, E_INVAL, "line %d is not valid JSON", error.line);
}

int setup_secrets_decode(struct cli_call *call,
                         struct slice text,
                         struct setup_secrets *out,
                         struct errmsg *e)
{
    json_t *root = NULL;
    if (secrets_parse(call, text, &root, e) != 0) {
        return E_INVAL;
    }
    const long long version = object_int(root, "rollcall_setup_format");
    if (version > FORMAT_VERSION) {
        return err_set(e, E_INVAL, "it has format %lld, which needs a later release of Rollcall",
                       version);
    }
    if (version != FORMAT_VERSION) {
        return err_set(e, E_INVAL, "its field rollcall_setup_format is missing or invalid");
    }
    const char *invalid = "kind";
    for (enum setup_kind kind = SETUP_CLUSTER; kind <= SETUP_AGENT; kind++) {
        if (strcmp(object_str(root, "kind"), kind_names[kind]) == 0) {
            *out = (struct setup_secrets){.kind = kind};
            invalid = secrets_fill(root, out);
        }
    }
    return invalid == NULL ? 0 : err_set(e, E_INVAL, "its field %s is missing or invalid", invalid);
}

bool setup_secrets_read(struct cli_call *call, const char *path, struct setup_secrets *out)
{
    const bool is_stdin = strcmp(path, "-") == 0;
    if (is_stdin && isatty(STDIN_FILENO) != 0) {
        return cli_fail(
            "-from=-: standard input is a terminal. Redirect the file to it, as in "
            "`ssh HOST rollcall %s -from=- <FILE`.",
            call->command->name);
    }
    struct buf *text = cli_buf(call);
    struct errmsg e;
    if (input_file(path, text, &e) != 0) {
        return cli_fail("-from: %s", e.text);
    }
    if (setup_secrets_decode(call, buf_slice(text), out, &e) != 0) {
        return cli_fail(
            "-from: cannot use %s, because %s. Pass an unchanged file from `rollcall "
            "setup init` or `rollcall setup invite`.",
            is_stdin ? "standard input" : path, e.text);
    }
    return true;
}

const char *setup_fingerprint_line(struct cli_call *call, const char *pem)
{
    char fingerprint[PEM_FINGERPRINT_SIZE];
    return cli_sprintf(call, "CA fingerprint (SHA-256): %s",
                       pem_fingerprint(slice_str(pem), fingerprint) ? fingerprint : "unknown");
}
