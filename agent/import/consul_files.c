/* Every Consul agent creates serf/, and node-id unless its ID is configured. Any other directory
 * is examined further only to explain the mistake. */
#include "agent/import/consul_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/text/text_file.h"

static int files_fail(struct errmsg *e, const char *dir, const char *name)
{
    const int sys = errno;
    return err_set(e, sys == EACCES ? E_DENIED : err_from_errno(sys), "cannot read %s%s%s: %s%s",
                   dir, name[0] != '\0' ? "/" : "", name, strerror(sys),
                   sys == EACCES ? ". Run Rollcall as Consul's user or as root, or use a readable "
                                   "copy of the directory"
                                 : "");
}

/* Opens @name in @dir. It does not wait for the writer of a named pipe. */
static int files_open(const char *dir, const char *name, int flags)
{
    char path[PATH_MAX];
    if ((size_t)snprintf(path, sizeof path, "%s/%s", dir, name) >= sizeof path) {
        errno = ENAMETOOLONG;
        return -1;
    }
    return open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY | flags);
}

static bool files_exists(const char *dir, const char *name)
{
    const int fd = files_open(dir, name, O_PATH);
    if (fd >= 0) {
        (void)close(fd); /* nothing was written */
    }
    return fd >= 0;
}

static bool files_has_suffix(const char *name, const char *suffix)
{
    const size_t len = strlen(name);
    return len >= strlen(suffix) && strcmp(name + len - strlen(suffix), suffix) == 0;
}

bool consul_files_is_temporary(const char *name)
{
    return files_has_suffix(name, "tmp");
}

/* ---- folders ---- */

static int files_name_order(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static bool files_is_folder(int parent_fd, const char *name)
{
    struct stat st;
    return fstatat(parent_fd, name, &st, 0) == 0 && S_ISDIR(st.st_mode);
}

/* Returns 0 or a value of errno, which is EFBIG for too many files. */
static int files_collect(DIR *stream, int fd, struct consul_listing *out)
{
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(stream);
        if (entry == NULL) {
            return errno;
        }
        if (entry->d_type == DT_DIR || files_is_folder(fd, entry->d_name)) {
            continue;
        }
        if (out->names.len == CONSUL_FOLDER_FILES_MAX) {
            return EFBIG;
        }
        char *name = strdup(entry->d_name);
        if (name == NULL || !vector_push(&out->names, &name)) {
            free(name);
            return ENOMEM;
        }
    }
}

int consul_files_list(const char *dir,
                      const char *folder,
                      struct consul_listing *out,
                      struct errmsg *e)
{
    *out = (struct consul_listing){0};
    const int fd = files_open(dir, folder, O_DIRECTORY);
    if (fd < 0) {
        return errno == ENOENT ? 0 : files_fail(e, dir, folder);
    }
    DIR *stream = fdopendir(fd);
    if (stream == NULL) {
        const int rc = files_fail(e, dir, folder);
        (void)close(fd); /* nothing was written */
        return rc;
    }
    const int sys = files_collect(stream, fd, out);
    (void)closedir(stream); /* nothing was written */
    if (sys == EFBIG) {
        return err_set(e, E_TOOBIG, "%s/%s has more than %d files. Import them in several parts",
                       dir, folder, CONSUL_FOLDER_FILES_MAX);
    }
    if (sys != 0) {
        errno = sys;
        return files_fail(e, dir, folder);
    }
    if (out->names.len > 0) {
        qsort(out->names.items, out->names.len, sizeof *out->names.items, files_name_order);
    }
    return 0;
}

void consul_listing_fini(struct consul_listing *listing)
{
    for (size_t i = 0; i < listing->names.len; i++) {
        free(listing->names.items[i]);
    }
    vector_fini(&listing->names);
}

/* ---- the directory ---- */

static bool files_has_configuration(const struct consul_listing *listing)
{
    for (size_t i = 0; i < listing->names.len; i++) {
        const char *name = listing->names.items[i];
        if (files_has_suffix(name, ".hcl") ||
            (files_has_suffix(name, ".json") && strcmp(name, "acl-tokens.json") != 0)) {
            return true;
        }
    }
    return false;
}

/* Returns true if @dir is a folder of a data directory that the reader uses. */
static bool files_is_subfolder(const char *dir)
{
    char resolved[PATH_MAX];
    return realpath(dir, resolved) != NULL &&
           (files_has_suffix(resolved, "/services") || files_has_suffix(resolved, "/checks") ||
            files_has_suffix(resolved, "/checks/state"));
}

static int files_classify(const char *dir, const struct consul_listing *top, struct errmsg *e)
{
    if (files_exists(dir, "node-id") || files_exists(dir, "serf")) {
        return 0;
    }
    if (files_has_configuration(top)) {
        return err_set(e, E_INVAL,
                       "%s is a configuration directory. Specify the directory that Consul's "
                       "setting data_dir names. Configuration files need no import: pass them to "
                       "the agent with -config-dir",
                       dir);
    }
    if (files_exists(dir, "services") || files_exists(dir, "checks")) {
        return 0; /* a partial copy */
    }
    if (files_is_subfolder(dir)) {
        return err_set(e, E_INVAL,
                       "%s is a subfolder of a data directory. Specify the data directory itself, "
                       "which contains services/ and checks/",
                       dir);
    }
    return err_set(e, E_INVAL,
                   "%s is not a Consul data directory: it has no node-id, serf/, services/ or "
                   "checks/. Specify the directory that Consul's setting data_dir names",
                   dir);
}

int consul_files_verify(const char *dir, struct errmsg *e)
{
    struct stat st;
    const bool found = stat(dir, &st) == 0;
    if (!found && errno != ENOENT) {
        return files_fail(e, dir, "");
    }
    if (!found || !S_ISDIR(st.st_mode)) {
        return err_set(e, E_INVAL,
                       "\"%s\" %s. Specify the directory that Consul's setting data_dir names, "
                       "such as /opt/consul",
                       dir, found ? "is not a directory" : "does not exist");
    }
    /* AT_EACCESS would need faccessat2, which old container runtimes fail with EPERM. */
    if (access(dir, R_OK | X_OK) != 0) {
        return files_fail(e, dir, "");
    }
    struct consul_listing top;
    int rc = consul_files_list(dir, "", &top, e);
    rc = rc == 0 ? files_classify(dir, &top, e) : rc;
    consul_listing_fini(&top);
    return rc;
}

/* ---- files ---- */

/* Like consul_files_load(), but returns the bytes of the file. */
static int files_read(const char *dir, const char *name, struct buf *out, struct errmsg *e)
{
    struct stat st;
    int rc = 0;
    const int fd = files_open(dir, name, 0);
    if (fd < 0) {
        return errno == ENOENT ? err_set(e, E_NOTFOUND, "the file does not exist")
                               : files_fail(e, dir, name);
    }
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        rc = err_set(e, E_CORRUPT, "it is not a regular file");
    } else {
        rc = file_read_fd(fd, CONSUL_FILE_SIZE_MAX, out, NULL);
        rc = rc == E_TOOBIG  ? err_set(e, E_CORRUPT, "the file is larger than 1 MiB")
             : rc != 0       ? files_fail(e, dir, name)
             : out->len == 0 ? err_set(e, E_CORRUPT, "the file is empty")
                             : 0;
    }
    (void)close(fd); /* nothing was written */
    return rc;
}

int consul_files_load(const char *dir, const char *name, struct buf *out, struct errmsg *e)
{
    int rc = files_read(dir, name, out, e);
    if (rc == 0) {
        rc = text_file_decode(out, FILE_KEEP_INVALID_UTF8, e);
        rc = rc == E_INVAL ? E_CORRUPT : rc;
    }
    return rc;
}

int64_t consul_files_modified_ns(const char *dir, const char *name)
{
    struct stat st;
    const int fd = files_open(dir, name, O_PATH);
    if (fd < 0) {
        return 0;
    }
    const int64_t modified_ns =
        fstat(fd, &st) == 0
            ? MIN(MAX(st.st_mtim.tv_sec, 0), INT64_MAX / 1000000000 - 1) * 1000000000 +
                  st.st_mtim.tv_nsec
            : 0;
    (void)close(fd); /* nothing was written */
    return modified_ns;
}

/* ---- the fingerprint ---- */

static void files_add_to_fingerprint(struct consul_fingerprint *fingerprint,
                                     const char *dir,
                                     const char *name)
{
    struct buf content = BUF_INIT;
    struct errmsg ignored;
    if (files_read(dir, name, &content, &ignored) == 0) {
        const int64_t modified_ns = consul_files_modified_ns(dir, name);
        fingerprint->hash = hash64(hash64(fingerprint->hash, slice_str(name)), buf_slice(&content));
        fingerprint->modified_ns = MAX(fingerprint->modified_ns, modified_ns);
    }
    text_file_wipe(&content);
}

struct consul_fingerprint consul_files_fingerprint(const char *dir)
{
    static const char *const folders[] = {"services", "checks", "checks/state"};
    struct consul_fingerprint fingerprint = {.hash = HASH64_INIT};
    files_add_to_fingerprint(&fingerprint, dir, "serf/local.snapshot");
    for (size_t i = 0; i < sizeof folders / sizeof folders[0]; i++) {
        struct consul_listing listing;
        (void)consul_files_list(dir, folders[i], &listing, NULL); /* an import reports the error */
        for (size_t k = 0; k < listing.names.len; k++) {
            char name[PATH_MAX];
            (void)snprintf(name, sizeof name, "%s/%s", folders[i],
                           listing.names.items[k]); /* it fits */
            files_add_to_fingerprint(&fingerprint, dir, name);
        }
        consul_listing_fini(&listing);
    }
    return fingerprint;
}
