/* operator convert: converts the data directory of a stopped server of an earlier release. */
#include <inttypes.h>

#include "agent/conversion.h"
#include "cli/commands/stopped_server.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"
#include "registry/storage/mapping.h"

struct convert_values {
    const char *data_dir;
    bool is_dry_run;
    bool yes;
};

static const struct flag convert_flags[] = {
    {"data-dir", FLAG_STRING, offsetof(struct convert_values, data_dir), "path",
     "Data directory of the stopped server."},
    {"dry-run", FLAG_BOOL, offsetof(struct convert_values, is_dry_run), NULL,
     "Print the last log entry and the number of unapplied entries, and convert nothing."},
    {"yes", FLAG_BOOL, offsetof(struct convert_values, yes), NULL, "Do not ask for confirmation."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char convert_steps[] =
    "\n"
    "The conversion makes this server the only member of its cluster, and commits every entry in\n"
    "its log. Writes that this server never received are lost.\n"
    "\n"
    "1. Stop all servers, install this release on each, and run this command there with -dry-run.\n"
    "   If any needs no conversion, convert none: start those, and apply step 3 to the others.\n"
    "2. Convert only the server whose last log entry has the highest term and, if the terms are\n"
    "   equal, the highest index. Start it with this release.\n"
    "3. On each other server, move raft/ and state/ out of the data directory. Remove bootstrap,\n"
    "   check that retry_join names the converted server, and start it with this release.\n"
    "   Without an encrypt key, set allow_unauthenticated_peers on all servers meanwhile.\n"
    "4. Upgrade the client agents, and run `rollcall operator upgrade finalize`.\n";

/* Returns 0 if the directory is current, E_OUTDATED, or an error. */
static int convert_check(const struct stopped_server *server, struct errmsg *e)
{
    struct reg_options options = {.dir = server->dir.state};
    struct reg *store = NULL;
    int rc = mapping_fit(&options.map_size, e);
    rc = rc == 0 ? conversion_open_store(&server->dir, server->id, &options, &store, e) : rc;
    reg_close(store, false);
    return rc;
}

static int convert_server(struct cli_call *call,
                          const struct stopped_server *server,
                          struct errmsg *e)
{
    const struct convert_values *values = call->values;
    struct recover_state log;
    struct unapplied_entries entries;
    const int status = convert_check(server, e);
    int rc = status == 0 || status == E_OUTDATED
                 ? conversion_inspect(&server->dir, server->id, &log, &entries, e)
                 : status;
    if (rc != 0) {
        return rc;
    }
    stopped_server_describe(&call->out, server, &log);
    if (status == 0) {
        buf_add_str(&call->out,
                    "\nThis data needs no conversion. Convert no other server of its cluster.\n");
        return 0;
    }
    buf_printf(&call->out, "Unapplied        %" PRIu64 " entries\n%s", entries.count,
               convert_steps);
    if (values->is_dry_run) {
        return 0;
    }
    rc = stopped_server_confirm(call, values->yes);
    rc = rc == 0 ? conversion_run(&server->dir, server->id, &entries, e) : rc;
    if (rc == 0) {
        buf_printf(&call->out,
                   "\nConversion complete: applied %" PRIu64 " entries, and rejected %" PRIu64
                   " commands.\nThe original files are in %s/" CONVERSION_FOLDER ".\n",
                   entries.count, entries.n_rejected, server->dir.path);
    }
    return rc;
}

static int convert_run(struct cli_call *call)
{
    const struct convert_values *values = call->values;
    return stopped_server_run(call, values->data_dir, "Cannot convert", convert_server);
}

const struct cli_command cli_operator_convert = {
    .name = "operator convert",
    .synopsis = "Convert the data of a cluster that is older than the previous release",
    .help =
        "Converts the data directory of a stopped server, and makes it the only member of its "
        "cluster. Stop all servers first, and convert only the one with the most recent log. The "
        "others rejoin without their data. The command shows the server's Raft state and the "
        "steps, and asks for confirmation. It keeps the original files, and can be repeated after "
        "an interruption. A single server needs no command, because it converts its data at the "
        "start.",
    .example = "rollcall operator convert -data-dir=/var/lib/rollcall -dry-run",
    .flags = convert_flags,
    .values_size = sizeof(struct convert_values),
    .run = convert_run,
};
