/* Configuration files: which there are, who may write to them, and what is in them. */
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "agent/config/config_load.h"
#include "agent/config/packaged_defaults.h"
#include "base/buf.h"
#include "base/text/text_file.h"

enum { DIRECTORY_FILES_MAX = 65536 };

static bool has_suffix(const char *path, const char *suffix)
{
    size_t n = strlen(path);
    size_t m = strlen(suffix);
    return n >= m && strcasecmp(path + n - m, suffix) == 0;
}

/* Kubernetes mounts its files read-only, and Docker on Windows shares folders by 9P: there the
 * modes mean nothing. */
static bool is_without_modes(const char *path)
{
    struct statvfs fs;
    struct statfs type;
    return (statvfs(path, &fs) == 0 && (fs.f_flag & ST_RDONLY) != 0) ||
           (statfs(path, &type) == 0 && type.f_type == V9FS_MAGIC);
}

/* A user who may write to the file or directory could take over this server. */
static int config_check_mode(const char *path, const struct stat *st, struct errmsg *e)
{
    bool open = (st->st_mode & S_IWOTH) != 0 && (S_ISREG(st->st_mode) || S_ISDIR(st->st_mode));
    return !open || is_without_modes(path)
               ? 0
               : err_set(e, E_DENIED, "%s: writable by all users; run: chmod o-w %s", path, path);
}

/* So could a user who may put another file in its place. With the sticky bit, as /tmp has it, only
 * the owner may. */
static int check_place(const char *path, struct errmsg *e)
{
    char dir[PATH_MAX];
    struct stat st;
    const char *slash = strrchr(path, '/');
    (void)snprintf(dir, sizeof dir, "%.*s", slash == NULL ? 1 : (int)(slash - path) + 1,
                   slash == NULL ? "." : path); /* a longer path cannot be opened */
    return stat(dir, &st) != 0 || (st.st_mode & S_ISVTX) != 0 ? 0 : config_check_mode(dir, &st, e);
}

static int check_file(const char *path, const struct stat *st, struct errmsg *e)
{
    char real[PATH_MAX];
    int rc = config_check_mode(path, st, e);
    rc = rc == 0 ? check_place(path, e) : rc;
    return rc == 0 && realpath(path, real) != NULL ? check_place(real, e) : rc;
}

int config_load_file(struct config *c, const char *path, const char *format, struct errmsg *e)
{
    bool hcl = format[0] == '\0' ? has_suffix(path, ".hcl") : strcmp(format, "hcl") == 0;
    if (!hcl && format[0] == '\0' && !has_suffix(path, ".json")) {
        return err_set(e, E_INVAL,
                       "%s: missing or invalid file extension: must be .hcl or .json (or use "
                       "-config-format)",
                       path);
    }
    struct buf text = BUF_INIT;
    struct stat st;
    bool there = stat(path, &st) == 0; /* else reading tells */
    int rc = there ? check_file(path, &st, e) : 0;
    bool shown = there && (st.st_mode & S_IROTH) != 0 && !is_without_modes(path);
    c->readable_file = shown ? path : NULL;
    if (rc == 0) {
        /* As in Consul, invalid UTF-8 is accepted in JSON and in the comments of HCL. */
        rc = text_file_read(path, CONFIG_FILE_MAX, FILE_KEEP_INVALID_UTF8, &text, e);
        if (rc != 0) {
            err_prefix(e, "cannot read %s", path);
        }
    }
    if (rc == 0) {
        rc = hcl ? config_load_hcl(c, buf_slice(&text), path, e)
                 : config_load_text(c, text.p, text.len, path, e);
    }
    c->readable_file = NULL;
    text_file_wipe(&text); /* it may hold keys and tokens */
    return rc;
}

/* Reports errno, and the target of @path if it is a symbolic link. */
static int config_unreadable(const char *path, struct errmsg *e)
{
    const int cause = errno;
    char target[256];
    const ssize_t length = readlink(path, target, sizeof target);
    return length > 0
               ? err_set(e, err_from_errno(cause), "cannot read %s: %s (it is a link to %.*s)",
                         path, strerror(cause), (int)length, target)
               : err_set(e, err_from_errno(cause), "cannot read %s: %s", path, strerror(cause));
}

/* A link to /dev/null is the usual way to disable a file. */
static bool config_is_null_device(const struct stat *st)
{
    return S_ISCHR(st->st_mode) && st->st_rdev == makedev(1, 3);
}

/* Returns true for a file that is common in a configuration directory and has no settings. */
static bool config_is_auxiliary(const char *name)
{
    static const char *const suffixes[] = {".pem", ".crt", ".key", ".env", ".sh", "~"};
    bool found = name[0] == '.';
    for (size_t i = 0; !found && i < sizeof suffixes / sizeof suffixes[0]; i++) {
        found = has_suffix(name, suffixes[i]);
    }
    return found;
}

/* Appends the entry @name of @directory to @files if it is a configuration file. */
static int config_list_entry(struct config *c,
                             const char *directory,
                             const char *name,
                             struct config_list *files,
                             struct errmsg *e)
{
    char path[PATH_MAX];
    const int length = snprintf(path, sizeof path, "%s/%s", directory, name);
    if (length < 0 || (size_t)length >= sizeof path) {
        return err_set(e, E_INVAL, "%s: path too long", directory);
    }
    const bool has_extension = has_suffix(name, ".json") || has_suffix(name, ".hcl");
    struct stat st;
    const bool found = stat(path, &st) == 0;
    if (found && S_ISDIR(st.st_mode)) {
        if (has_extension) { /* Docker creates one if the source of a mounted file is missing */
            config_warn(c, "%s is not read: it is a directory", path);
        }
        return 0;
    }
    if (!has_extension) {
        if (!config_is_auxiliary(name)) {
            config_warn(c, "%s is not read: its name does not end in .hcl or .json", path);
        }
        return 0;
    }
    if (!found) {
        const bool is_emacs_lock = errno == ENOENT && strncmp(name, ".#", 2) == 0;
        return is_emacs_lock ? 0 : config_unreadable(path, e);
    }
    if (config_is_null_device(&st)) {
        return 0;
    }
    if (!S_ISREG(st.st_mode)) {
        return err_set(e, E_INVAL, "cannot read %s: not a regular file", path);
    }
    if (files->n == DIRECTORY_FILES_MAX) {
        return err_set(e, E_TOOBIG, "%s: more than %d files", directory, DIRECTORY_FILES_MAX);
    }
    files->items = config_grow(c, files->items, files->n, sizeof files->items[0]);
    files->items[files->n++] = config_strdup(c, path);
    return 0;
}

int config_list_directory(struct config *c,
                          const char *path,
                          struct config_list *files,
                          struct errmsg *e)
{
    struct dirent **names;
    const int n = scandir(path, &names, NULL, alphasort); /* also fails if readdir() does */
    if (n < 0) {
        return config_unreadable(path, e);
    }
    packaged_defaults_sort_first(path, names, n);
    int rc = 0;
    for (int i = 0; i < n; i++) {
        rc = rc == 0 ? config_list_entry(c, path, names[i]->d_name, files, e) : rc;
        free(names[i]);
    }
    free(names);
    return rc;
}

int config_load_path(struct config *c, const char *path, const char *format, struct errmsg *e)
{
    struct stat st;
    if (stat(path, &st) != 0) {
        return config_unreadable(path, e);
    }
    if (!S_ISDIR(st.st_mode)) {
        return config_load_file(c, path, format, e);
    }
    struct config_list files = {0};
    int rc = config_check_mode(path, &st, e);
    rc = rc == 0 ? config_list_directory(c, path, &files, e) : rc;
    for (size_t i = 0; rc == 0 && i < files.n; i++) {
        rc = config_load_file(c, files.items[i], format, e);
    }
    return rc;
}

int config_check_rereadable(const char *path, struct errmsg *e)
{
    struct stat st;
    if (stat(path, &st) != 0) {
        return config_unreadable(path, e);
    }
    return S_ISREG(st.st_mode) || S_ISDIR(st.st_mode) || config_is_null_device(&st)
               ? 0
               : err_set(e, E_INVAL, "cannot read %s again: not a regular file; restart the agent",
                         path);
}
