#include "cli/setup/setup_host.h"

#include <dirent.h>
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agent/config/packaged_defaults.h"
#include "cli/child_posix.h"
#include "cli/setup/setup_config.h"
#include "cli/setup/setup_file.h"
#include "cli/setup/setup_paths.h"

#define KEYRING_NAME "serf/local.keyring" /* in the data directory */

enum { USERADD_TIMEOUT_S = 60, READ_BY_SERVICE = 0640 };

static const struct host_role {
    const char *unit;
    const char *config_dir;
    const char *data_dir;
    const char *private_data_dir; /* with DynamicUser=; a start moves the data */
} host_roles[] = {
    {"rollcall-agent", SETUP_AGENT_CONFIG_DIR, SETUP_AGENT_DATA_DIR,
     "/var/lib/private/rollcall-agent"},
    {"rollcall", SETUP_SERVER_CONFIG_DIR, SETUP_SERVER_DATA_DIR, "/var/lib/private/rollcall"},
};

static bool host_has_systemd(void)
{
    return access("/run/systemd/system", F_OK) == 0;
}

static bool host_has_unit(struct cli_call *call, const char *unit)
{
    static const char *const prefixes[] = {"/etc", "/usr/local/lib", "/usr/lib", "/lib"};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (access(cli_sprintf(call, "%s/systemd/system/%s", prefixes[i], unit), F_OK) == 0) {
            return host_has_systemd();
        }
    }
    return false;
}

bool setup_unit_is_in_use(const char *unit, const char *target)
{
    char enabled[PATH_MAX];
    char running[PATH_MAX];
    struct stat st;
    (void)snprintf(enabled, sizeof enabled, "/etc/systemd/system/%s.wants/%s", target, unit);
    (void)snprintf(running, sizeof running, "/run/systemd/units/invocation:%s", unit);
    return lstat(enabled, &st) == 0 || lstat(running, &st) == 0;
}

static bool host_unit_is_in_use(struct cli_call *call, const char *unit)
{
    return setup_unit_is_in_use(cli_sprintf(call, "%s.service", unit), "multi-user.target");
}

static bool host_is_packaged_file(const char *path)
{
    return strcmp(path, SETUP_SERVER_CONFIG) == 0 &&
           packaged_file_is_unedited(SETUP_SERVER_CONFIG_DIR);
}

bool setup_host_keeps_server_config(void)
{
    return access(SETUP_SERVER_CONFIG, F_OK) == 0 && !host_is_packaged_file(SETUP_SERVER_CONFIG);
}

bool setup_host_has_data(bool is_server)
{
    return access(is_server ? SETUP_SERVER_DATA_DIR "/node-id" : SETUP_AGENT_DATA_DIR "/node-id",
                  F_OK) == 0;
}

/* The file from `setup init` has the first credentials, which a running cluster may have revoked.
 */
static bool host_may_replace(const struct setup_host *host)
{
    return host->secrets->kind != SETUP_CLUSTER || !setup_host_has_data(true);
}

static const char *host_replace_advice(const struct setup_host *host)
{
    return host_may_replace(host) ? "If -from is current, repeat this command with -replace."
                                  : "The file from `setup init` is outdated once a key, a token or "
                                    "the CA has changed. "
                                    "To update this host, pass -replace with a new file from "
                                    "`rollcall setup invite -server`.";
}

static bool host_installs_path(const struct setup_host *host, const char *path)
{
    for (size_t i = 0; i < host->n_files; i++) {
        if (strcmp(host->files[i].path, path) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- conflicts ---- */

struct host_conflicts {
    struct buf *paths; /* shell words, each after a space */
    bool failed;       /* an error was printed */
};

static void host_add_conflict(struct cli_call *call, struct host_conflicts *found, const char *path)
{
    buf_printf(found->paths, " %s", setup_shell_word(call, path));
}

static bool host_is_config_name(const char *name)
{
    const char *suffix = strrchr(name, '.');
    return suffix != NULL && (strcmp(suffix, ".json") == 0 || strcmp(suffix, ".hcl") == 0);
}

static bool host_is_data_name(const char *name)
{
    return name[0] != '.' && strcmp(name, "lost+found") != 0;
}

/* Adds the entries of @directory that @matches, except those that @host installs. */
static void host_find_entries(struct cli_call *call,
                              const struct setup_host *host,
                              const char *directory,
                              bool (*matches)(const char *name),
                              struct host_conflicts *found)
{
    struct dirent **entries;
    const int count = scandir(directory, &entries, NULL, alphasort);
    if (count < 0) {
        if (errno != ENOENT) {
            (void)cli_error("Cannot read %s: %s", directory, strerror(errno));
            found->failed = true;
        }
        return;
    }
    for (int i = 0; i < count; i++) {
        const char *path = cli_sprintf(call, "%s/%s", directory, entries[i]->d_name);
        if (matches(entries[i]->d_name) && !host_installs_path(host, path) &&
            !host_is_packaged_file(path)) {
            host_add_conflict(call, found, path);
        }
        free(entries[i]);
    }
    free((void *)entries);
}

static void host_find_data(struct cli_call *call,
                           const struct setup_host *host,
                           struct host_conflicts *found)
{
    const struct host_role *role = &host_roles[host->is_server];
    const bool is_public = access(role->data_dir, F_OK) == 0 || geteuid() != 0;
    host_find_entries(call, host, is_public ? role->data_dir : role->private_data_dir,
                      host_is_data_name, found);
}

static void host_find_other_files(struct cli_call *call,
                                  const struct setup_host *host,
                                  struct host_conflicts *found)
{
    for (size_t i = 0; i < host->n_files && !found->failed; i++) {
        const struct setup_host_file *file = &host->files[i];
        const char *text;
        found->failed = !setup_file_read(call, file->path, &text);
        if (text != NULL && strcmp(text, file->content) != 0 &&
            !host_is_packaged_file(file->path)) {
            host_add_conflict(call, found, file->path);
        }
    }
    host_find_entries(call, host, host_roles[host->is_server].config_dir, host_is_config_name,
                      found);
}

/* Adds the configuration of the other role. A client agent must not keep a server's keys. */
static void host_find_other_role(struct cli_call *call,
                                 const struct setup_host *host,
                                 struct host_conflicts *found)
{
    static const char *const server_files[] = {SETUP_CA_DIR, SETUP_SERVER_KEY, SETUP_SERVER_CERT};
    host_find_entries(call, host, host_roles[!host->is_server].config_dir, host_is_config_name,
                      found);
    if (host->is_server || found->paths->len == 0) {
        return;
    }
    for (size_t i = 0; i < sizeof server_files / sizeof server_files[0]; i++) {
        if (access(server_files[i], F_OK) == 0) {
            host_add_conflict(call, found, server_files[i]);
        }
    }
}

/* A reset would discard the host's data, and install a CA that may be outdated. */
static void host_print_changed_ca(const struct setup_host *host, bool is_missing)
{
    (void)cli_error(
        "This host already belongs to this cluster, but %s %s. Nothing was changed.\n%s",
        host->files[0].path, is_missing ? "is missing" : "differs from the CA in -from",
        is_missing ? "Copy that file from another server." : host_replace_advice(host));
}

/* Sets *@found if the file @path has one of the keys or tokens. Returns false after an error. */
static bool host_find_secret(struct cli_call *call,
                             const struct setup_secrets *secrets,
                             const char *path,
                             bool *found)
{
    const char *const values[] = {secrets->encrypt, secrets->encrypt_servers, secrets->agent_token,
                                  secrets->dns_token, secrets->management_token};
    const char *text;
    if (!setup_file_read(call, path, &text)) {
        return false;
    }
    for (size_t i = 0; text != NULL && i < sizeof values / sizeof values[0]; i++) {
        *found = *found || (values[i] != NULL &&
                            strstr(text, cli_sprintf(call, "\"%s\"", values[i])) != NULL);
    }
    return true;
}

/* Adds the files and the data of another cluster in the same role. */
static void host_find_other_cluster(struct cli_call *call,
                                    const struct setup_host *host,
                                    struct host_conflicts *found)
{
    const struct host_role *role = &host_roles[host->is_server];
    const char *first;
    if (found->failed || !setup_file_read(call, host->files[0].path, &first)) {
        found->failed = true;
        return;
    }
    const bool has_ca = first != NULL && strcmp(first, host->files[0].content) == 0;
    const char *secret = cli_sprintf(call, "%s/" SETUP_SECRET_NAME, role->config_dir);
    /* After a key rotation, only the keyring may have the current key. */
    const char *keyring = cli_sprintf(call, "%s/" KEYRING_NAME, role->data_dir);
    bool has_key = false;
    if (!has_ca && (!host_find_secret(call, host->secrets, secret, &has_key) ||
                    (access(secret, F_OK) == 0 &&
                     !host_find_secret(call, host->secrets, keyring, &has_key)))) {
        found->failed = true;
        return;
    }
    /* A server's missing CA key is not written, because its other files may be of a later CA. */
    const bool is_member =
        has_ca || (has_key && (host->replace || (first == NULL && !host->is_server)));
    if (!is_member && has_key) {
        host_print_changed_ca(host, first == NULL);
        found->failed = true;
        return;
    }
    if (!is_member) {
        host_find_other_files(call, host, found);
    }
    /* With the packages' file, a server has formed its own cluster, whatever else is installed. */
    if (!is_member || (host->is_server && host_is_packaged_file(SETUP_SERVER_CONFIG))) {
        host_find_data(call, host, found);
    }
}

static bool host_has_service(struct cli_call *call, const struct host_role *role)
{
    return host_has_unit(call, cli_sprintf(call, "%s.service", role->unit));
}

/* Prints one set of commands that removes all conflicts. @other_role says how the host has the
 * other role, which needs the same ports, or is NULL. */
static void host_print_conflicts(struct cli_call *call,
                                 const struct setup_host *host,
                                 const char *other_role,
                                 struct buf *paths)
{
    const struct host_role *own = &host_roles[host->is_server];
    const struct host_role *other = &host_roles[!host->is_server];
    const bool has_service = host_has_service(call, other_role != NULL ? other : own);
    if (other_role != NULL) {
        (void)cli_error("This host %s a %s, which needs the same ports. Nothing was changed.",
                        other_role, host->is_server ? "client agent" : "server");
    } else {
        (void)cli_error(
            "This host has the configuration or data of another %s. Nothing was changed.",
            host->is_server ? "cluster" : "client agent");
    }
    if (host_is_packaged_file(SETUP_SERVER_CONFIG) && host->is_server == (other_role == NULL)) {
        (void)cli_error("The Debian package starts such a %s when it is installed.",
                        host->is_server ? "cluster" : "server");
    }
    (void)cli_error("If you no longer need it, %s%s, and repeat this command:\n",
                    has_service ? "" : "stop Rollcall, ",
                    other_role != NULL ? "run the following" : "move its files away");
    if (other_role != NULL && has_service) {
        const bool has_timer = !host->is_server && host_has_unit(call, "rollcall-renew.timer");
        (void)cli_error("    systemctl disable --now %s%s", other->unit,
                        has_timer ? " rollcall-renew.timer" : "");
    }
    if (paths->len == 0) {
        return;
    }
    if (host_has_service(call, own) &&
        (other_role == NULL || host_unit_is_in_use(call, own->unit))) {
        (void)cli_error("    systemctl stop %s", own->unit);
    }
    (void)cli_error("    mv --backup=numbered%s \"$(mktemp -d /root/rollcall-old.XXXXXX)\"",
                    cli_string(paths));
}

/* The service reads its secrets through its primary group. `adduser --system` and some versions of
 * useradd choose a group that other users share. */
static bool host_check_user(void)
{
    const struct passwd *user = getpwnam(SETUP_USER);
    const struct group *group = user != NULL ? getgrgid(user->pw_gid) : NULL;
    if (group == NULL || strcmp(group->gr_name, SETUP_USER) == 0) {
        return true;
    }
    return cli_fail("The user " SETUP_USER
                    " has the primary group %s, whose other members could "
                    "read the secrets. Nothing was changed.\n"
                    "Give the user its own group, and repeat this command:\n\n"
                    "    groupadd --force --system " SETUP_USER
                    "\n"
                    "    usermod --gid " SETUP_USER " " SETUP_USER,
                    group->gr_name);
}

bool setup_host_check(struct cli_call *call, const struct setup_host *host)
{
    const struct host_role *other = &host_roles[!host->is_server];
    struct host_conflicts found = {.paths = cli_buf(call)};
    host_find_other_role(call, host, &found);
    const char *other_role = found.paths->len > 0 ? "has the configuration of" : NULL;
    if (other_role == NULL && host_has_service(call, other) &&
        host_unit_is_in_use(call, other->unit)) {
        other_role = "runs";
    }
    host_find_other_cluster(call, host, &found);
    if (found.failed) {
        return false;
    }
    if (other_role != NULL || found.paths->len > 0) {
        host_print_conflicts(call, host, other_role, found.paths);
        return false;
    }
    if (host->replace && !host_may_replace(host)) {
        return cli_fail("-replace: this server has data, so nothing was changed.\n%s",
                        host_replace_advice(host));
    }
    return host_check_user();
}

/* ---- installation ---- */

static bool host_create_user(struct cli_call *call)
{
    char *script =
        cli_sprintf(call, "%s",
                    "PATH=$PATH:/usr/sbin:/sbin; group=--user-group; "
                    "if grep -q '^" SETUP_USER ":' /etc/group; then group=--gid=" SETUP_USER
                    "; fi; "
                    "exec useradd --system $group --home-dir " SETUP_SERVER_DATA_DIR
                    " --no-create-home --shell /usr/sbin/nologin " SETUP_USER);
    char *arguments[] = {cli_sprintf(call, "/bin/sh"), cli_sprintf(call, "-c"), script};
    const struct child child = {.args = arguments, .n_args = 3, .input = -1};
    struct errmsg e;
    if (child_run(&child, USERADD_TIMEOUT_S, NULL, &e) != 0) {
        return cli_fail("Cannot create the user " SETUP_USER
                        " with useradd: %s. Create that "
                        "system user, and repeat the command.",
                        e.text);
    }
    return cli_println("Created the user " SETUP_USER) == 0;
}

/* Returns the service's user, and creates it if necessary. Returns NULL after an error. */
static const struct passwd *host_ensure_user(struct cli_call *call)
{
    if (getpwnam(SETUP_USER) == NULL && !host_create_user(call)) {
        return NULL;
    }
    const struct passwd *user = getpwnam(SETUP_USER);
    if (user == NULL) {
        (void)cli_error("Cannot find the user " SETUP_USER ". Add it to /etc/passwd.");
    }
    return user;
}

/* A directory of root is new, is a mount point, or is left from an interrupted run. */
static bool host_ensure_service_dir(struct cli_call *call,
                                    const char *path,
                                    const struct passwd *user)
{
    struct stat status;
    if (!setup_file_mkdir(call, path, 0700)) {
        return false;
    }
    if (stat(path, &status) != 0 ||
        (status.st_uid == 0 &&
         (chmod(path, 0700) != 0 || chown(path, user->pw_uid, user->pw_gid) != 0))) {
        return cli_fail("Cannot give %s to the user " SETUP_USER ": %s", path, strerror(errno));
    }
    return true;
}

/* Lets @group read the existing directory @path, if only root can. An administrator may have
 * created it under a strict umask. */
static bool host_share_directory(const char *path, gid_t group)
{
    struct stat status;
    if (stat(path, &status) != 0 || status.st_uid != 0 || (status.st_mode & S_IXOTH) != 0 ||
        (status.st_gid != 0 && status.st_gid != group) ||
        (status.st_gid == group && (status.st_mode & S_IXGRP) != 0)) {
        return true;
    }
    if (chown(path, (uid_t)-1, group) != 0 || chmod(path, 0750) != 0) {
        return cli_fail("Cannot let the user " SETUP_USER " read %s: %s", path, strerror(errno));
    }
    return cli_println("Gave the group " SETUP_USER " read access to %s", path) == 0;
}

static bool host_write_file(struct cli_call *call, const struct setup_host_file *file, gid_t group)
{
    char *directory = cli_sprintf(call, "%s", file->path);
    *strrchr(directory, '/') = '\0';
    return setup_file_mkdir(call, directory, strcmp(directory, SETUP_CA_DIR) == 0 ? 0700 : 0755) &&
           setup_file_write(file->path, slice_str(file->content), file->mode,
                            file->mode == READ_BY_SERVICE ? group : SETUP_OWN_GROUP);
}

/* Copies @text, the content of @path, below *@directory, which it creates if it is NULL. */
static bool host_save_copy(struct cli_call *call,
                           char **directory,
                           const char *path,
                           const char *text)
{
    if (*directory == NULL) {
        *directory = mkdtemp(cli_sprintf(call, "/root/rollcall-old.XXXXXX"));
    }
    if (*directory == NULL) {
        return cli_fail("Cannot create a directory in /root for a copy of %s: %s", path,
                        strerror(errno));
    }
    const struct setup_host_file copy = {
        .path = cli_sprintf(call, "%s%s", *directory, path), .content = text, .mode = 0600};
    return host_write_file(call, &copy, SETUP_OWN_GROUP) &&
           cli_println("Copied %s to %s", path, copy.path) == 0;
}

static bool host_install_file(struct cli_call *call,
                              const struct setup_host *host,
                              const struct setup_host_file *file,
                              gid_t group,
                              char **copies)
{
    const bool dry_run = host->dry_run;
    const char *text;
    if (!setup_file_read(call, file->path, &text)) {
        return false;
    }
    const char *keep = dry_run ? "Would keep" : "Kept";
    if (text != NULL && strcmp(text, file->content) == 0) {
        return cli_println("%s %s", keep, file->path) == 0;
    }
    const char *settings = text != NULL ? setup_config_differences(call, text, file->content) : "";
    const bool replaces = host->replace && file->kind != SETUP_FILE_SETTINGS;
    if (text != NULL && !replaces && file->kind != SETUP_FILE_DERIVED &&
        !host_is_packaged_file(file->path)) {
        return cli_println(
                   "%s %s, which DIFFERS from the generated file%s. %s", keep, file->path, settings,
                   file->kind == SETUP_FILE_CREDENTIALS
                       ? host_replace_advice(host)
                       : "To discard your changes, move it away and repeat this command.") == 0;
    }
    if (!dry_run &&
        ((text != NULL && replaces && !host_save_copy(call, copies, file->path, text)) ||
         !host_write_file(call, file, group))) {
        return false;
    }
    return cli_println("%s %s%s", dry_run ? "Would write" : "Wrote", file->path,
                       replaces && settings[0] != '\0'
                           ? cli_sprintf(call, ", with changes%s", settings)
                           : "") == 0;
}

bool setup_host_install(struct cli_call *call, const struct setup_host *host)
{
    gid_t group = SETUP_OWN_GROUP;
    if (!host->dry_run) {
        const struct passwd *user = host_ensure_user(call);
        if (user == NULL ||
            !host_ensure_service_dir(call, host_roles[host->is_server].data_dir, user) ||
            (host->is_server && !host_ensure_service_dir(call, SETUP_BACKUP_DIR, user))) {
            return false;
        }
        group = user->pw_gid;
        if (!host_share_directory(SETUP_BASE_DIR, group) ||
            !host_share_directory(SETUP_TLS_DIR, group) ||
            !host_share_directory(host_roles[host->is_server].config_dir, group)) {
            return false;
        }
    }
    char *copies = NULL;
    for (size_t i = 0; i < host->n_files; i++) {
        if (!host_install_file(call, host, &host->files[i], group, &copies)) {
            return false;
        }
    }
    return true;
}

static const char *host_program_path(struct cli_call *call)
{
    char path[PATH_MAX];
    const ssize_t length = readlink("/proc/self/exe", path, sizeof path);
    return length > 0 ? setup_shell_word(call, cli_sprintf(call, "%.*s", (int)length, path))
                      : "rollcall";
}

void setup_host_add_restart_commands(struct cli_call *call, const char *agent_key)
{
    const bool is_server = agent_key == NULL;
    const struct host_role *role = &host_roles[is_server];
    const char *tokens = cli_sprintf(call, "%s/" SETUP_PERSISTED_TOKENS_NAME, role->data_dir);
    if (access(tokens, F_OK) == 0) {
        buf_printf(&call->out,
                   "Tokens from `rollcall acl set-agent-token` take precedence over these files. "
                   "To discard "
                   "them, first move\n%s away.\n\n",
                   tokens);
    }
    /* A server copies the current keys from the other servers. */
    const char *keyring = SETUP_AGENT_DATA_DIR "/" KEYRING_NAME;
    const char *keys = NULL;
    if (!is_server && setup_file_read(call, keyring, &keys) && keys != NULL &&
        strstr(keys, agent_key) == NULL) {
        buf_printf(
            &call->out,
            "The agent's stored keyring lacks this key, and takes precedence. Move it away:\n\n"
            "    mv --backup=numbered %s %s.old\n\n",
            keyring, keyring);
    }
    buf_printf(&call->out, "Next, restart the %s",
               is_server ? "server, while the others run" : "agent");
    if (host_has_service(call, role)) {
        buf_printf(&call->out, ":\n\n    systemctl restart %s\n", role->unit);
    } else {
        buf_add_str(&call->out, ".\n");
    }
}

void setup_host_add_start_commands(struct cli_call *call, bool is_server)
{
    const struct host_role *role = &host_roles[is_server];
    const bool has_service = host_has_service(call, role);
    const bool has_timer = has_service && host_has_unit(call, "rollcall-renew.timer");
    const char *program = host_program_path(call);
    if (has_service) {
        buf_printf(&call->out, "Next, start the %s:\n\n    systemctl enable --now %s%s\n",
                   is_server ? "server" : "agent", role->unit,
                   is_server && has_timer ? " rollcall-renew.timer" : "");
    } else {
        const char *start =
            cli_sprintf(call, "exec %s agent -config-dir=%s", program, role->config_dir);
        buf_printf(&call->out,
                   "This host has no systemd unit for Rollcall. Next, have your service manager "
                   "run:\n\n    su -s /bin/sh -c %s " SETUP_USER "\n",
                   setup_shell_word(call, start));
    }
    if (is_server && !has_timer) {
        buf_printf(&call->out,
                   "\nTo renew the certificate, add this line to root's crontab:\n\n"
                   "    17 3 * * * %s tls cert renew\n",
                   program);
    }
}
