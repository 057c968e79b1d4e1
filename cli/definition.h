/* Service definitions from flags and files, for `services register` and `run`.
 *
 * A definition is the JSON body of /v1/agent/service/register. An error names the flag or file. */
#ifndef CLI_DEFINITION_H_
#define CLI_DEFINITION_H_

#include "cli/command.h"

enum { DEFINITION_DURATION_MAX_S = 30 * 24 * 3600 };

/* The first member of a command's flag values. */
struct definition_flags {
    const char *id, *name, *address, *weight, *warmup;
    uint64_t port;
    struct flag_list meta, tag, tagged_address, route;
    const char *check_http, *check_grpc, *check_tcp;
    const char *check_interval, *check_timeout, *deregister_after;
};

#define DEFINITION_FLAG(flag, kind, field, value, help) \
    {flag, kind, offsetof(struct definition_flags, field), value, help}

/* The shared rows of a flag table. The arguments are the command's defaults, for the help. Each
 * command describes -id and -address itself. */
#define DEFINITION_FLAGS(default_interval, default_deregister_after)                               \
    DEFINITION_FLAG("name", FLAG_STRING, name, "value", "Name of the service."),                   \
        DEFINITION_FLAG("port", FLAG_U64, port, "number", "Port of the instance."),                \
        DEFINITION_FLAG("meta", FLAG_LIST, meta, "key=value",                                      \
                        "Metadata of the instance; may be repeated."),                             \
        DEFINITION_FLAG("tag", FLAG_LIST, tag, "value", "Tag of the instance; may be repeated."),  \
        DEFINITION_FLAG("tagged-address", FLAG_LIST, tagged_address, "name=address:port",          \
                        "Tagged address of the instance; may be repeated."),                       \
        DEFINITION_FLAG("route", FLAG_LIST, route, "'[METHODS] PATH [options]'",                   \
                        "A route for gateways, such as 'GET,POST /v1/orders/{id} auth=required'; " \
                        "may be repeated."),                                                       \
        DEFINITION_FLAG(                                                                           \
            "weight", FLAG_STRING, weight, "number",                                               \
            "Weight of the instance while its checks pass, from 1 (default) to 65535."),           \
        DEFINITION_FLAG(                                                                           \
            "warmup", FLAG_STRING, warmup, "duration",                                             \
            "Raise the weight gradually for this long after the checks start to pass."),           \
        DEFINITION_FLAG(                                                                           \
            "check-http", FLAG_STRING, check_http, "path",                                         \
            "Add an HTTP check of this path on the instance, such as /health, or of a full URL."), \
        DEFINITION_FLAG("check-grpc", FLAG_BOOL_TEXT, check_grpc, NULL,                            \
                        "Add a gRPC health check of the instance. -check-grpc=/SERVICE checks "    \
                        "one gRPC service, and -check-grpc=HOST:PORT[/SERVICE] another target."),  \
        DEFINITION_FLAG("check-tcp", FLAG_BOOL_TEXT, check_tcp, NULL,                              \
                        "Add a TCP check of the instance's port. -check-tcp=HOST:PORT checks "     \
                        "another target."),                                                        \
        DEFINITION_FLAG("check-interval", FLAG_STRING, check_interval, "duration",                 \
                        "Time between the probes of these checks, at least 1s. The default "       \
                        "is " default_interval "."),                                               \
        DEFINITION_FLAG("check-timeout", FLAG_STRING, check_timeout, "duration",                   \
                        "Time limit of one probe. The default is 10s."),                           \
        DEFINITION_FLAG("deregister-after", FLAG_STRING, deregister_after, "duration",             \
                        "Deregister the instance when a check has been critical for this long. "   \
                        "The default is " default_deregister_after ".")

/* Appends the definitions of a file to @list. For a directory, it reads the files that an agent
 * would read, in the same order. It prints the parser's warnings. */
int definition_read_path(struct cli_call *call, json_t *list, const char *path, struct errmsg *e);

/* Applies all flags except those of checks to @service. They replace its values, and extend its
 * lists. */
int definition_apply_flags(json_t *service, const struct definition_flags *given, struct errmsg *e);

/* Adds the checks that the flags select. They probe the Address of @service, or else 127.0.0.1. Any
 * thread may call it. */
int definition_add_checks(json_t *service, const struct definition_flags *given, struct errmsg *e);
/* Returns true if the flags select an HTTP, gRPC or TCP check. */
bool definition_selects_check(const struct definition_flags *given);
/* Returns true if the flags select or configure a check. */
bool definition_has_check_flags(const struct definition_flags *given);

/* Returns the port of @service, which may be the default of its named ports, or 0. */
long long definition_port(const json_t *service);

/* Returns the member @key of @service, which is set to @empty if it is absent. It takes the
 * reference to @empty, and the result is borrowed. */
json_t *definition_member(json_t *service, const char *key, json_t *empty);

/* Rejects the value @text of @flag unless it is NULL or a duration within the limits. */
int definition_check_duration(const char *flag,
                              const char *text,
                              int min_s,
                              int max_s,
                              struct errmsg *e);

#endif
