/* Consul stores most fields under the names that the HTTP API uses, and durations as nanoseconds,
 * which the API accepts too. Fields with their default value are left out of a body. */
#include "agent/import/consul_record.h"

#include <string.h>

#include "registry/catalog/maintenance.h"

static const char *const service_fields[] = {
    "ID",         "Tags",    "Address",           "TaggedAddresses", "Meta",    "Port", "Ports",
    "SocketPath", "Weights", "EnableTagOverride", "Locality",        "Connect", NULL};

/* The fields of Check. ChkType has them too, but they can be empty there. */
static const char *const description_fields[] = {"Name", "Notes", NULL};

/* The fields of ChkType. */
static const char *const probe_fields[] = {"ScriptArgs",
                                           "Shell",
                                           "HTTP",
                                           "Header",
                                           "Method",
                                           "Body",
                                           "DisableRedirects",
                                           "H2PING",
                                           "TCP",
                                           "TCPUseTLS",
                                           "UDP",
                                           "GRPC",
                                           "GRPCUseTLS",
                                           "OSService",
                                           "AliasNode",
                                           "AliasService",
                                           "TLSServerName",
                                           "TLSSkipVerify",
                                           "Interval",
                                           "Timeout",
                                           "TTL",
                                           "SuccessBeforePassing",
                                           "FailuresBeforeWarning",
                                           "FailuresBeforeCritical",
                                           "DeregisterCriticalServiceAfter",
                                           "OutputMaxSize",
                                           NULL};

const char *consul_record_text(const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    const char *text = json_string_value(value);
    return text != NULL && strlen(text) == json_string_length(value) ? text : "";
}

static bool record_is_default(const json_t *value)
{
    return value == NULL || json_is_null(value) || json_is_false(value) ||
           (json_is_integer(value) && json_integer_value(value) == 0) ||
           (json_is_string(value) && json_string_length(value) == 0) ||
           (json_is_array(value) && json_array_size(value) == 0) ||
           (json_is_object(value) && json_object_size(value) == 0);
}

static bool record_has(const json_t *object, const char *key)
{
    return !record_is_default(json_object_get(object, key));
}

/* The next functions return false if memory is exhausted. */

static bool record_copy(json_t *to, const json_t *from, const char *const *keys)
{
    for (; *keys != NULL; keys++) {
        if (record_has(from, *keys) &&
            json_object_set(to, *keys, json_object_get(from, *keys)) != 0) {
            return false;
        }
    }
    return true;
}

static bool record_set_text(json_t *to, const char *key, const char *text)
{
    return text[0] == '\0' || json_object_set_new(to, key, json_string(text)) == 0;
}

static bool record_copy_probe(json_t *to, const json_t *probe)
{
    /* This is the only switch whose default is true. */
    if (record_has(probe, "H2PING") &&
        json_object_set_new(to, "H2PingUseTLS", json_boolean(record_has(probe, "H2PingUseTLS"))) !=
            0) {
        return false;
    }
    return record_copy(to, probe, probe_fields);
}

static const char *record_enterprise_omission(const json_t *record)
{
    static const char *const scopes[] = {"Namespace", "Partition"};
    for (size_t i = 0; i < sizeof scopes / sizeof scopes[0]; i++) {
        const char *scope = consul_record_text(record, scopes[i]);
        if (scope[0] != '\0' && strcmp(scope, "default") != 0) {
            return "namespaces and admin partitions are not supported";
        }
    }
    return NULL;
}

const char *consul_record_service_omission(const json_t *file)
{
    const json_t *service = json_object_get(file, "Service");
    return record_has(service, "Kind") ? "service mesh proxies and gateways are not supported"
                                       : record_enterprise_omission(service);
}

const char *consul_record_check_omission(const json_t *file)
{
    return record_enterprise_omission(json_object_get(file, "Check"));
}

bool consul_record_is_docker_check(const json_t *file)
{
    return record_has(json_object_get(file, "ChkType"), "DockerContainerID");
}

json_t *consul_record_service(const json_t *file)
{
    const json_t *service = json_object_get(file, "Service");
    json_t *body =
        json_pack("{s:s, s:[]}", "Name", consul_record_text(service, "Service"), "Checks");
    if (body == NULL || !record_copy(body, service, service_fields)) {
        json_decref(body);
        return NULL;
    }
    if (record_has(body, "Ports")) {
        (void)json_object_del(body, "Port"); /* it repeats the default port, or is absent */
    }
    return body;
}

json_t *consul_record_check(const json_t *file, bool embedded)
{
    const json_t *check = json_object_get(file, "Check");
    const char *id = consul_record_text(check, "CheckID");
    json_t *body = json_pack("{s:s, s:s}", embedded ? "CheckID" : "ID", id, "Name", id);
    const bool complete =
        body != NULL && record_copy(body, check, description_fields) &&
        (embedded || record_set_text(body, "ServiceID", consul_record_text(check, "ServiceID"))) &&
        (consul_record_is_maintenance(id)
             ? record_set_text(body, "TTL", "24h")
             : record_copy_probe(body, json_object_get(file, "ChkType")));
    if (!complete) {
        json_decref(body);
        return NULL;
    }
    return body;
}

/* The short TTL also ends a passing status that the catalog still has for the check. */
json_t *consul_record_placeholder(const char *id, const char *service_id, bool embedded)
{
    json_t *body = json_pack("{s:s, s:s, s:s, s:s}", embedded ? "CheckID" : "ID", id, "Name", id,
                             "Notes", CONSUL_PLACEHOLDER_NOTES, "TTL", "1s");
    if (body != NULL && !embedded && !record_set_text(body, "ServiceID", service_id)) {
        json_decref(body);
        return NULL;
    }
    return body;
}

const char *consul_record_check_id(const json_t *definition)
{
    return consul_record_text(definition, record_has(definition, "CheckID") ? "CheckID" : "ID");
}

bool consul_record_is_maintenance(const char *check_id)
{
    return reg_is_maintenance(&(struct reg_check){.check_id = slice_str(check_id)});
}
