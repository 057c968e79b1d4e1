/* The command `version`. Each library reports its own version at run time, so that the output of a
 * dynamic program describes the installed libraries. */
#include <assert.h>
#include <gnu/libc-version.h>
#include <http_parser.h>
#include <jansson.h>
#include <lmdb.h>
#include <lz4.h>
#include <nghttp2/nghttp2.h>
#include <openssl/crypto.h>
#include <raft.h>
#include <stdio.h>
#include <string.h>
#include <uv.h>
#include <yaml.h>
#include <zlib.h>
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "base/process/static_link.h"
#include "base/version.h"
#include "cli/show.h"
#include "registry/feature.h"

/* Some builds of OpenSSL and LZ4 depend on these libraries. The addresses are NULL without them. */
extern const char *ZSTD_versionString(void) __attribute__((weak));
extern unsigned XXH_versionNumber(void) __attribute__((weak));

enum { LIBRARIES_MAX = 16, LIBRARY_VERSION_SIZE = 48 };

struct library_list {
    struct {
        const char *name;
        char version[LIBRARY_VERSION_SIZE];
    } items[LIBRARIES_MAX];
    size_t count;
};

struct version_values {
    const char *format;
    bool verbose;
};

static const struct flag version_flags[] = {
    {"format", FLAG_STRING, offsetof(struct version_values, format), "pretty|json",
     "Output format: pretty (default) or json."},
    {"verbose", FLAG_BOOL, offsetof(struct version_values, verbose), NULL,
     "Also print the highest supported feature version, whether the program is statically linked, "
     "and the version of each library."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Adds the first word of @version. */
static void library_add(struct library_list *list, const char *name, const char *version)
{
    assert(list->count < LIBRARIES_MAX);
    list->items[list->count].name = name;
    (void)snprintf(list->items[list->count++].version, LIBRARY_VERSION_SIZE, "%.*s",
                   (int)strcspn(version, " "), version); /* versions are short */
}

/* Adds a version whose three parts are the digits of @number in the base @radix. */
static void library_add_number(struct library_list *list,
                               const char *name,
                               unsigned number,
                               unsigned radix)
{
    char version[LIBRARY_VERSION_SIZE];
    (void)snprintf(version, sizeof version, "%u.%u.%u", number / radix / radix,
                   number / radix % radix, number % radix); /* it fits */
    library_add(list, name, version);
}

static void library_list_fill(struct library_list *list)
{
    int lmdb[3];
    (void)mdb_version(&lmdb[0], &lmdb[1], &lmdb[2]); /* the text also has a date */
    char pcre2[LIBRARY_VERSION_SIZE] = "unknown";
    if (pcre2_config(PCRE2_CONFIG_VERSION, NULL) <= (int)sizeof pcre2) {
        (void)pcre2_config(PCRE2_CONFIG_VERSION, pcre2); /* fails only for an unknown option */
    }
    library_add(list, "glibc", gnu_get_libc_version());
    library_add_number(list, "http-parser", (unsigned)http_parser_version(), 256);
    library_add(list, "jansson", jansson_version_str());
    library_add(list, "libmpack", "unknown");
#ifdef RAFT_VERSION_NUMBER /* the shared library does not export raft_version_number() */
    library_add_number(list, "libraft", RAFT_VERSION_NUMBER, 100);
#else
    library_add(list, "libraft", "unknown");
#endif
    library_add(list, "libuv", uv_version_string());
    library_add(list, "libyaml", yaml_get_version_string());
    library_add_number(list, "lmdb", (unsigned)((lmdb[0] * 1000 + lmdb[1]) * 1000 + lmdb[2]), 1000);
    library_add(list, "lz4", LZ4_versionString());
    library_add(list, "nghttp2", nghttp2_version(0)->version_str);
    library_add(list, "openssl", OpenSSL_version(OPENSSL_VERSION_STRING));
    library_add(list, "pcre2", pcre2);
    if (XXH_versionNumber != NULL) {
        library_add_number(list, "xxhash", XXH_versionNumber(), 100);
    }
    library_add(list, "zlib", zlibVersion());
    if (ZSTD_versionString != NULL) {
        library_add(list, "zstd", ZSTD_versionString());
    }
}

/* @libraries is NULL without -verbose, here and in version_format_text(). */
static void version_format_json(struct buf *out, const struct library_list *libraries)
{
    buf_add_str(out, "{\n    \"Version\": \"" CONSUL_VERSION
                     "\",\n    \"Revision\": \"" ROLLCALL_REVISION
                     "\",\n    \"Prerelease\": \"\",\n    \"BuildDate\": \"" ROLLCALL_BUILD_DATE
                     "\",\n    \"RPC\": {\n        \"Default\": 2,\n        \"Min\": 2,\n"
                     "        \"Max\": 3\n    },\n    \"Rollcall\": \"" ROLLCALL_VERSION "\"");
    if (libraries != NULL) {
        buf_printf(out, ",\n    \"FeatureVersion\": %d,\n    \"Static\": %s,\n    \"Libraries\": {",
                   FEATURE_VERSION, static_link_detected() ? "true" : "false");
        for (size_t i = 0; i < libraries->count; i++) {
            buf_printf(out, "%s\n        \"%s\": \"%s\"", i > 0 ? "," : "",
                       libraries->items[i].name, libraries->items[i].version);
        }
        buf_add_str(out, "\n    }");
    }
    buf_add_str(out, "\n}\n");
}

static void version_format_text(struct buf *out,
                                const char *program,
                                const struct library_list *libraries)
{
    /* Scripts that call a binary named consul read its version from the first line. */
    const bool consul = strcmp(program, "consul") == 0;
    buf_add_str(out, consul ? "Consul v" CONSUL_VERSION "\n" : "");
    buf_add_str(out, "Rollcall v" ROLLCALL_VERSION "\nRevision " ROLLCALL_REVISION
                     "\nBuild Date " ROLLCALL_BUILD_DATE "\n");
    buf_add_str(out, consul ? "" : "Speaks the HTTP API and DNS of Consul v" CONSUL_VERSION "\n");
    if (libraries != NULL) {
        buf_printf(out, "Feature Version %d\nLinking %s\nLibraries:\n", FEATURE_VERSION,
                   static_link_detected() ? "static" : "dynamic");
        for (size_t i = 0; i < libraries->count; i++) {
            buf_printf(out, "  %-12s %s\n", libraries->items[i].name, libraries->items[i].version);
        }
    }
}

static int version_run(struct cli_call *call)
{
    const struct version_values *v = call->values;
    if (!cli_format_is_valid(v->format)) {
        return cli_error("Unknown format: %s (use pretty or json)", v->format);
    }
    struct library_list list = {0};
    library_list_fill(&list);
    if (cli_format_is_json(v->format)) {
        version_format_json(&call->out, v->verbose ? &list : NULL);
    } else {
        version_format_text(&call->out, call->program, v->verbose ? &list : NULL);
    }
    return cli_flush(call);
}

const struct cli_command cli_version = {
    .name = "version",
    .synopsis = "Print the version",
    .help =
        "Prints the version of Rollcall and the version of Consul with which it is compatible. "
        "With -verbose, a library that does not report its version is listed as unknown.",
    .example = "rollcall version -verbose",
    .flags = version_flags,
    .values_size = sizeof(struct version_values),
    .run = version_run,
};
