/* The block depends only on the options, and not on the routes. A service therefore cannot make it
 * invalid, and a user's copy of it stays safe when the routes change. */
#include "api/gateways/formats/nginx_server.h"

#include "api/gateways/formats/common.h"

#define SYSTEM_CA_FILE "/etc/ssl/certs/ca-certificates.crt"

/* The first group overrides settings of the user's http block that would weaken the protection.
 * The second lifts nginx's limits of 1 MB for a body and 4 KB for response headers, streams
 * uploads, and shortens the wait of 60 s for a connection. */
static const char server_settings[] =
    "    satisfy all;\n"
    "    merge_slashes on;\n"
    "    underscores_in_headers off;\n"
    "    ignore_invalid_headers on;\n"
    "    proxy_intercept_errors off;\n"
    "\n"
    "    client_max_body_size 0;\n"
    "    proxy_request_buffering off;\n"
    "    proxy_buffer_size 32k;\n"
    "    proxy_buffers 8 32k;\n"
    "    proxy_http_version 1.1;\n"
    "    proxy_connect_timeout 2s;\n"
    "    proxy_next_upstream_timeout 15s;\n"
    "    grpc_connect_timeout 2s;\n"
    "    grpc_next_upstream_timeout 15s;\n"
    "\n"
    "    proxy_ssl_verify on;\n"
    "    proxy_ssl_server_name on;\n"
    "    proxy_ssl_name $rollcall_tls_name;\n"
    "    proxy_set_header Upgrade $rollcall_upgrade;\n"
    "    proxy_set_header Connection $rollcall_connection;\n";

/* They are set for both HTTP and gRPC. An empty value removes the client's header. */
static const char *const server_headers[] = {
    "Host $rollcall_host",
    "X-Forwarded-For $rollcall_client",
    "X-Forwarded-Proto $rollcall_proto",
    "X-Forwarded-Host $rollcall_site",
    FORMAT_USER_HEADER " $rollcall_user",
    FORMAT_SCOPES_HEADER " \"\"",
    "X-Real-IP \"\"",
    "Forwarded \"\"",
};

/* proxy_ssl_verify accepts no variable, so status 418 selects a second location. */
static const char server_locations[] =
    "    location / {\n"
    "        if ($rollcall_route = \"\") { return 404; }\n"
    "        if ($rollcall_verify = no) { return 418; }\n"
    "        if ($rollcall_grpc) { rewrite ^ $rollcall_grpc break; "
    "grpc_pass grpc://$rollcall_upstream; }\n"
    "        if ($rollcall_uri) { rewrite ^ $rollcall_uri break; }\n"
    "        proxy_pass $rollcall_scheme://$rollcall_upstream$rollcall_target;\n"
    "    }\n"
    "    error_page 418 = @any_certificate;\n"
    "    location @any_certificate {\n"
    "        proxy_ssl_verify off;\n"
    "        if ($rollcall_uri) { rewrite ^ $rollcall_uri break; }\n"
    "        proxy_pass https://$rollcall_upstream$rollcall_target;\n"
    "    }\n";

/* Without auth_request_set, $rollcall_user would be the unverified name that the client has sent.
 * An inherited cache would give one user's result to every client.
 * The caller adds proxy_pass, and closes the location. */
static const char server_auth_request[] =
    "    auth_request /.rollcall-auth;\n"
    "    auth_request_set $rollcall_user $upstream_http_remote_user;\n"
    "    location = /.rollcall-auth {\n"
    "        internal;\n"
    "        proxy_cache off;\n"
    "        if ($rollcall_auth != required) { return 204; }\n"
    "        proxy_pass_request_body off;\n"
    "        proxy_set_header Content-Length \"\";\n"
    "        proxy_set_header X-Rollcall-Scopes $rollcall_scopes;\n"
    "        proxy_set_header X-Forwarded-Method $request_method;\n"
    "        proxy_set_header X-Forwarded-Host $rollcall_host;\n"
    "        proxy_set_header X-Forwarded-Uri $request_uri;\n"
    "        proxy_set_header X-Forwarded-For $rollcall_client;\n"
    "        proxy_set_header X-Forwarded-Proto $rollcall_proto;\n"
    "        proxy_set_header Remote-User \"\";\n"
    "        proxy_set_header X-Real-IP \"\";\n"
    "        proxy_set_header Forwarded \"\";\n";

/* ?auth_by= is the absolute path of a password file, or the ADDRESS/PATH of a service. */
static bool server_has_auth_service(const struct render_options *options)
{
    return options->auth_by.len > 0 && options->auth_by.p[0] != '/';
}

/* ?listen= has the arguments of each listen directive, with commas between them. */
static void server_add_listeners(struct slice list, struct buf *out)
{
    while (list.len > 0) {
        const char *comma = memchr(list.p, ',', list.len);
        const size_t len = comma != NULL ? (size_t)(comma - list.p) : list.len;
        buf_printf(out, "    listen %s%.*s;\n", list.p[0] == ':' ? "*" : "", (int)len, list.p);
        list = slice_from(list, len + (comma != NULL ? 1 : 0));
    }
}

static void server_add_authentication(const struct render_options *options, struct buf *out)
{
    const struct slice auth_by = options->auth_by;
    if (server_has_auth_service(options)) {
        const bool has_path = memchr(auth_by.p, '/', auth_by.len) != NULL;
        buf_printf(out, "%s        proxy_pass \"http://%.*s%s\";\n    }\n", server_auth_request,
                   SLICE_ARGS(auth_by), has_path ? "" : "/");
        return;
    }
    if (auth_by.len > 0) {
        buf_printf(out, "    auth_basic $rollcall_realm;\n    auth_basic_user_file \"%.*s\";\n",
                   SLICE_ARGS(auth_by));
    }
    if (!options->serves_unprotected) { /* the users of a password file have no scopes */
        buf_printf(out, "    if (%s) { return 403; }\n",
                   auth_by.len > 0 ? "$rollcall_scopes != \"\"" : "$rollcall_auth = required");
    }
}

static void server_report_restrictions(struct gateway_plan *plan)
{
    const bool is_generated = plan->options.listen.len > 0;
    const bool checks_scopes = is_generated && server_has_auth_service(&plan->options);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        const struct reg_route *route = plan->routes[i].route;
        const bool is_checked = is_generated && format_authenticates(plan, i);
        format_lossy_if(plan, route->auth != ROUTE_AUTH_NONE && !is_checked, LOSSY_AUTH);
        format_lossy_if(plan, reg_list_count(route->scopes) > 0 && !checks_scopes, LOSSY_SCOPES);
    }
}

void nginx_server_render(struct gateway_plan *plan, struct buf *out)
{
    const struct render_options *options = &plan->options;
    server_report_restrictions(plan);
    if (options->listen.len == 0) {
        return;
    }
    buf_add_str(out, "server {\n");
    server_add_listeners(options->listen, out);
    server_add_authentication(options, out);
    const struct slice ca_file =
        options->ca_file.len > 0 ? options->ca_file : SLICE_LIT(SYSTEM_CA_FILE);
    buf_printf(out, "    proxy_ssl_trusted_certificate %.*s;\n\n%s", SLICE_ARGS(ca_file),
               server_settings);
    for (size_t i = 0; i < sizeof server_headers / sizeof server_headers[0]; i++) {
        buf_printf(out, "    proxy_set_header %s;\n    grpc_set_header %s;\n", server_headers[i],
                   server_headers[i]);
    }
    buf_printf(out, "\n%s}\n", server_locations);
}
