#include "cli/setup/setup_bootstrap.h"

#include <stdlib.h>

#include "agent/config/config_sources.h"
#include "cli/setup/setup_host.h"
#include "cli/setup/setup_paths.h"
#include "cli/tls/pem.h"

enum { NEW_FILE_S = 3600 };

/* `setup init` creates the CA, so the file is as old as its CA. A time in the future means that a
 * clock is wrong, and that the age is unknown. */
static bool bootstrap_file_is_new(const struct setup_secrets *secrets)
{
    int days;
    int seconds;
    X509 *ca = pem_parse_certificate(slice_str(secrets->ca_certificate));
    const bool is_new = ca != NULL &&
                        ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(ca), NULL) == 1 &&
                        days == 0 && abs(seconds) <= NEW_FILE_S;
    X509_free(ca);
    return is_new;
}

bool setup_bootstrap_check(const struct setup_secrets *secrets,
                           const struct setup_identity *identity,
                           bool is_confirmed)
{
    if (!identity->bootstraps) {
        return !is_confirmed ||
               cli_fail(
                   "-bootstrap: this server only joins a cluster, because `rollcall setup init` "
                   "has not listed it in this file. Omit the flag.");
    }
    if (is_confirmed || json_array_size(secrets->servers) > 1 || setup_host_keeps_server_config() ||
        bootstrap_file_is_new(secrets)) {
        return true;
    }
    return cli_fail(
        "This file lists a single server, and by this host's clock it was not created in the last "
        "hour. If its cluster has other servers by now, this server could create a second cluster. "
        "Nothing was changed.\n"
        "To join the existing cluster, use a file from `rollcall setup invite -server` on another "
        "server. If there is no other server, repeat this command with -bootstrap.");
}

bool setup_bootstrap_add_steps(struct cli_call *call,
                               const struct setup_identity *identity,
                               bool has_replaced)
{
    const char *directory = SETUP_SERVER_CONFIG_DIR;
    const struct config_sources from = {.files = {&directory, 1}, .skip_lookups = true};
    struct config config;
    struct errmsg e;
    const int rc = config_sources_load(&config, &from, &e);
    const uint32_t expect = rc == 0 ? config.expect : 0;
    config_fini(&config);
    if (rc != 0) {
        return cli_fail("The configuration in %s is invalid: %s", directory, e.text);
    }
    if (expect > 0 && !identity->bootstraps) {
        buf_add_str(
            &call->out,
            "The kept configuration lets this server create a new cluster if it has no "
            "data. So that it only joins,\nremove bootstrap_expect from " SETUP_SERVER_CONFIG
            " before you start it.\n\n");
    } else if (expect == 1) {
        buf_add_str(
            &call->out,
            "Without data, this server creates a new cluster unless another server "
            "contacts it first. To rebuild\nit in a cluster that has grown, use a file from "
            "`rollcall setup invite -server` instead.\n\n");
    }
    const bool has_data = setup_host_has_data(true);
    if (has_replaced && has_data) {
        setup_host_add_restart_commands(call, NULL);
    } else {
        setup_host_add_start_commands(call, true);
    }
    if (expect > 0 && identity->bootstraps && has_data) {
        buf_add_str(&call->out,
                    "\nThis server has run before. If the cluster is new, run `rollcall setup "
                    "finish` once.\n");
    } else if (expect > 0 && identity->bootstraps) {
        buf_add_str(
            &call->out,
            "\nWhen all servers run, finish the setup once, on any of them. Until then, "
            "DNS returns REFUSED.\n\n    rollcall setup finish -token-out=operator.token\n");
    } else {
        buf_printf(
            &call->out,
            "\n%sWait until it has joined:\n\n"
            "    until rollcall ready -settled; do sleep 1; done\n",
            expect == 0 ? "This server joins the running cluster, and never forms one. " : "");
    }
    return true;
}
