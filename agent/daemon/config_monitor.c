/* A check runs the steps of `rollcall validate` on a configuration that it then discards. A
 * server also compares that configuration with the running one (restart_checks.h).
 *
 * The errors of those steps can quote a value, and a problem is sent to other hosts. The cause is
 * therefore built only from the parts of an error that name a file, a line or a key. */
#include "agent/daemon/config_monitor.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "agent/config/config_addresses.h"
#include "agent/daemon/restart_checks.h"
#include "agent/identities.h"
#include "agent/settings/setting.h"
#include "base/hash.h"
#include "base/log/problems.h"

enum { FINDINGS_NEEDED = 2 }; /* one check can see a file that is being written */

enum verdict { VERDICT_VALID, VERDICT_INVALID, VERDICT_UNKNOWN };

/* ---- changes of the files ---- */

/* Adds @path to @hash. The inode identifies the target of a link. */
static uint64_t monitor_hash_file(uint64_t hash, const char *path)
{
    struct stat st;
    if (stat(path, &st) != 0) {
        st = (struct stat){0};
    }
    const int64_t facts[] = {(int64_t)st.st_dev, (int64_t)st.st_ino, st.st_size,
                             st.st_mtim.tv_sec,  st.st_mtim.tv_nsec, st.st_ctim.tv_sec,
                             st.st_ctim.tv_nsec};
    return hash64(hash64(hash, slice_str(path)), slice_of((const char *)facts, sizeof facts));
}

/* Adds the configuration files in @path to @hash. Other files, such as an editor's, are omitted. */
static uint64_t monitor_hash_directory(uint64_t hash, const char *path)
{
    struct config memory = {0};
    struct config_list files = {0};
    struct errmsg e = {""};
    (void)config_list_directory(&memory, path, &files, &e); /* its error is hashed */
    for (size_t i = 0; i < files.n; i++) {
        hash = monitor_hash_file(hash, files.items[i]);
    }
    config_fini(&memory);
    return hash64(hash, slice_str(e.text));
}

/* Also changes when the host gets a second private address, which fails a start without bind_addr.
 */
static uint64_t monitor_fingerprint(const struct config_monitor *monitor)
{
    const struct config_sources *from = &monitor->sources;
    char address[ADDRESS_SIZE];
    uint64_t hash = hash64_step(HASH64_INIT, address_private(address, NULL) == E_EXISTS);
    for (size_t i = 0; i < from->files.n; i++) {
        const char *path = from->files.items[i];
        struct stat st;
        if (stat(path, &st) == 0 && S_ISDIR(st.st_mode)) {
            hash = monitor_hash_directory(hash64_step(hash, (unsigned char)st.st_mode), path);
        } else {
            hash = monitor_hash_file(hash, path);
        }
    }
    return hash;
}

static uint64_t monitor_keyring_fingerprint(const struct config_monitor *monitor)
{
    char path[PATH_MAX];
    if (monitor->server == NULL) {
        return 0;
    }
    restart_keyring_path(monitor->server, path);
    return monitor_hash_file(HASH64_INIT, path);
}

/* Returns true if a source is a pipe or a terminal, whose content only a start can read. */
static bool monitor_has_stream(const struct config_sources *from)
{
    for (size_t i = 0; i < from->files.n; i++) {
        if (config_check_rereadable(from->files.items[i], NULL) == E_INVAL) {
            return true;
        }
    }
    return false;
}

/* ---- the cause ---- */

static bool monitor_starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the length of "FILE: " or "FILE: line N: " at the start of @error, or 0. */
static size_t monitor_location_length(const struct config_sources *from, const char *error)
{
    for (size_t i = 0; i < from->files.n; i++) {
        const char *path = from->files.items[i];
        const char *end =
            monitor_starts_with(error, path) ? strstr(error + strlen(path), ": ") : NULL;
        if (end != NULL && strchr(":/", error[strlen(path)]) != NULL) {
            if (monitor_starts_with(end, ": line ")) {
                end += strlen(": line ");
                end += strspn(end, "0123456789, column");
            }
            return (size_t)(end - error) + strspn(end, ": ");
        }
    }
    return 0;
}

/* Copies the setting with which @message starts to @key. @key is "" if there is none. */
static void monitor_find_key(const char *message, char *key, size_t size)
{
    if (monitor_starts_with(message, "Invalid log level")) { /* Consul's text lacks the key */
        message = "log_level";
    }
    (void)snprintf(key, size, "%.*s", (int)strcspn(message, ".[: "), message); /* may truncate */
    const bool is_setting = setting_find(key).name != NULL;
    (void)snprintf(key, size, "%.*s", is_setting ? (int)strcspn(message, ": ") : 0, message);
}

/* Writes the file, line and key of @error to @cause. @c is the configuration that has failed. */
static void monitor_describe(const struct config_sources *from,
                             const struct config *c,
                             const char *error,
                             struct errmsg *cause)
{
    const size_t location_length = monitor_location_length(from, error);
    const char *message = error + location_length;
    if (monitor_starts_with(message, "invalid config key ") ||
        monitor_starts_with(message, "writable by all users") ||
        monitor_starts_with(error, "cannot read ") || monitor_starts_with(error, "Multiple ")) {
        (void)err_set(cause, 0, "%s", error); /* these errors quote no value */
        return;
    }
    char key[128];
    monitor_find_key(message, key, sizeof key);
    (void)err_set(cause, 0, "%.*s%s%s", (int)location_length, error,
                  key[0] != '\0' ? "invalid setting " : "invalid syntax or settings", key);
    for (size_t i = c->given.n; location_length == 0 && i-- > 0;) {
        if (strcmp(c->given.items[i].path, key) == 0) {
            err_prefix(cause, "%s", c->given.items[i].origin);
            break;
        }
    }
}

/* ---- checks ---- */

/* Checks the addresses and certificates of @c. A start is retried if an address is missing, so a
 * substitute is used to check the other addresses. The caller closes @files after a success. */
static int monitor_check_host(struct config *c, struct identities *files, struct errmsg *e)
{
    struct config_addresses addresses;
    int rc = config_find_addresses(&addresses, c, e);
    if (rc == E_NOADDR) {
        c->bind_addr = "127.0.0.1";
        rc = config_find_addresses(&addresses, c, e);
    }
    return rc == 0 ? identities_open(files, c, e) : rc;
}

/* Returns true if a check has failed with @rc, @error and errno because this process lacks memory
 * or file descriptors. No error code identifies the latter, and cleanup can overwrite errno. */
static bool monitor_lacks_resources(int rc, const char *error)
{
    static const int reasons[] = {EMFILE, ENFILE, ENOMEM};
    const int last_errno = errno;
    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++) {
        if (last_errno == reasons[i] || strstr(error, strerror(reasons[i])) != NULL) {
            return true;
        }
    }
    return rc == E_NOMEM;
}

/* Finds out whether a start would fail. The reason can lie outside the files, as with a missing
 * certificate or the permissions of a parent directory. VERDICT_UNKNOWN does not change @finding.
 */
static enum verdict monitor_load(const struct config_monitor *monitor,
                                 struct config_finding *finding)
{
    if (!monitor->is_enabled || monitor_has_stream(&monitor->sources)) {
        finding->may_be_external = false;
        return VERDICT_VALID;
    }
    struct config c;
    struct identities files = {0};
    struct config_finding found = {0};
    struct errmsg e = {""};
    errno = 0;
    const int load_rc = config_sources_reload(&c, &monitor->sources, &e);
    int rc = load_rc == 0 ? monitor_check_host(&c, &files, &e) : load_rc;
    if (rc == 0 && monitor->server != NULL) {
        found.is_of_restart = true;
        rc = restart_check(monitor->server, &c, &files, &found.may_be_external, &found.cause);
    }
    enum verdict verdict = VERDICT_UNKNOWN;
    if (rc == 0 || !monitor_lacks_resources(rc, e.text)) {
        verdict = rc == 0 ? VERDICT_VALID : VERDICT_INVALID;
        if (rc != 0 && !found.is_of_restart) {
            monitor_describe(&monitor->sources, &c, e.text, &found.cause);
            found.error = e;
            found.may_be_external = load_rc != E_INVAL && load_rc != E_TOOBIG;
        }
        *finding = found;
    }
    identities_close(&files);
    config_fini(&c);
    return verdict;
}

void config_monitor_init(struct config_monitor *monitor, const struct config_sources *from)
{
    *monitor = (struct config_monitor){.sources = *from, .is_enabled = !monitor_has_stream(from)};
    (void)pthread_mutex_init(&monitor->lock, NULL); /* fails only for attributes */
    monitor->sources.skip_lookups = true;
    monitor->fingerprint = monitor_fingerprint(monitor);
}

void config_monitor_set_server(struct config_monitor *monitor, const struct daemon *server)
{
    pthread_mutex_lock(&monitor->lock);
    monitor->server = server;
    monitor->keyring_fingerprint = monitor_keyring_fingerprint(monitor);
    pthread_mutex_unlock(&monitor->lock);
}

/* An error counts as @weight findings. The caller holds the lock. */
static void monitor_check(struct config_monitor *monitor, unsigned weight)
{
    const uint64_t fingerprint = monitor_fingerprint(monitor);
    const uint64_t keyring_fingerprint = monitor_keyring_fingerprint(monitor);
    const bool has_changed = fingerprint != monitor->fingerprint;
    if (!has_changed && monitor->is_reload_failure) {
        return;
    }
    enum verdict verdict = monitor->findings > 0 ? VERDICT_INVALID : VERDICT_VALID;
    if (has_changed || keyring_fingerprint != monitor->keyring_fingerprint ||
        monitor->last.may_be_external) {
        verdict = monitor_load(monitor, &monitor->last);
    }
    if (verdict == VERDICT_UNKNOWN) {
        return; /* the state stays, so the next check tries again */
    }
    monitor->fingerprint = fingerprint;
    monitor->keyring_fingerprint = keyring_fingerprint;
    monitor->is_reload_failure = false;
    if (verdict == VERDICT_VALID) {
        monitor->findings = 0;
        problem_clear(CONDITION_CONFIG_INVALID, SLICE_LIT(""));
        return;
    }
    monitor->findings = MIN(monitor->findings + weight, (unsigned)FINDINGS_NEEDED);
    if (monitor->findings == FINDINGS_NEEDED) {
        problem_report(FROM_COMPONENT, CONDITION_CONFIG_INVALID, SLICE_LIT(""), "%s: %s",
                       monitor->last.is_of_restart
                           ? "This server would not resume its place in the cluster after a restart"
                           : "A start would reject the configuration",
                       monitor->last.cause.text);
    }
}

void config_monitor_check(struct config_monitor *monitor)
{
    pthread_mutex_lock(&monitor->lock);
    monitor_check(monitor, 1);
    pthread_mutex_unlock(&monitor->lock);
}

void config_monitor_verify(struct config_monitor *monitor)
{
    pthread_mutex_lock(&monitor->lock);
    if (monitor->server != NULL) {
        monitor_check(monitor, FINDINGS_NEEDED);
    }
    pthread_mutex_unlock(&monitor->lock);
}

static void monitor_on_rejected_reload(struct config_monitor *monitor, const char *error)
{
    monitor->fingerprint = monitor_fingerprint(monitor);
    /* A start can accept files that a reload rejects, so they need their own check. */
    const enum verdict verdict = monitor_load(monitor, &monitor->last);
    const bool is_invalid =
        verdict == VERDICT_UNKNOWN ? monitor->findings > 0 : verdict == VERDICT_INVALID;
    /* A start can also fail for a setting that the reload has ignored. */
    const bool has_cause = is_invalid && !monitor->last.is_of_restart &&
                           strstr(error, monitor->last.error.text) != NULL;
    /* The reload's own error can quote the configuration, so it stays on this host. */
    problem_report(FROM_COMPONENT, CONDITION_RELOAD_FAILED, SLICE_LIT(""),
                   "The last reload has rejected the configuration%s%s", has_cause ? ": " : ". ",
                   has_cause ? monitor->last.cause.text : "The log of this agent has the error");
    monitor->last.may_be_external = true; /* a later reload may accept the same files */
    if (is_invalid && (monitor->findings == FINDINGS_NEEDED || !has_cause)) {
        monitor->is_reload_failure = false; /* config_invalid is or will be reported */
        return;
    }
    monitor->findings = is_invalid ? 1 : 0; /* reload_failed is the reported problem */
    problem_clear(CONDITION_CONFIG_INVALID, SLICE_LIT(""));
}

void config_monitor_on_reload(struct config_monitor *monitor, const char *error)
{
    pthread_mutex_lock(&monitor->lock);
    monitor->is_reload_failure = error != NULL;
    if (error != NULL) {
        monitor_on_rejected_reload(monitor, error);
    } else if (monitor->findings > 0) {
        monitor_check(monitor, 1); /* a reload ignores some settings that a start rejects */
    }
    pthread_mutex_unlock(&monitor->lock);
}

bool config_monitor_start_would_fail(struct config_monitor *monitor, struct errmsg *cause)
{
    pthread_mutex_lock(&monitor->lock);
    struct config_finding finding = monitor->last;
    const enum verdict verdict = monitor_load(monitor, &finding);
    const bool would_fail =
        verdict == VERDICT_UNKNOWN ? monitor->findings > 0 : verdict == VERDICT_INVALID;
    pthread_mutex_unlock(&monitor->lock);
    *cause = finding.cause;
    return would_fail;
}
