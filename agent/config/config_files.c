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
#include <sys/vfs.h>

#include "agent/config/config.h"
#include "base/buf.h"
#include "base/text.h"

static bool has_suffix(const char *path, const char *suffix)
{
    size_t n = strlen(path);
    size_t m = strlen(suffix);
    return n >= m && strcasecmp(path + n - m, suffix) == 0;
}

/* The whole file in @out. */
static int config_read_file(const char *path, struct buf *out, struct errmsg *e)
{
    FILE *f = fopen(path, "rbe");
    if (f == NULL) {
        return err_set(e, err_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
    }
    int rc = 0;
    out->max = CONFIG_FILE_MAX;
    for (;;) {
        char *at = buf_reserve(out, 65536);
        if (at == NULL) {
            rc = err_set(e, E_TOOBIG, "%s: larger than %d bytes", path, (int)CONFIG_FILE_MAX);
            break;
        }
        size_t n = fread(at, 1, 65536, f);
        out->len += n;
        if (n == 0) {
            break;
        }
    }
    if (rc == 0 && ferror(f)) {
        rc = err_set(e, E_IO, "cannot read %s: %s", path, strerror(errno));
    }
    (void)fclose(f); /* only read from */
    return rc;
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
    rc = rc == 0 ? config_read_file(path, &text, e) : rc;
    text_to_utf8(&text); /* editors of Windows save UTF-16, or a mark before UTF-8 */
    rc = rc == 0 && !buf_ok(&text) ? err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM)) : rc;
    if (rc == 0) {
        rc = hcl ? config_load_hcl(c, buf_slice(&text), path, e)
                 : config_load_text(c, text.p, text.len, path, e);
        explicit_bzero(text.p, text.len); /* it may hold keys and tokens */
    }
    c->readable_file = NULL;
    buf_fini(&text);
    return rc;
}

static int config_is_file(const struct dirent *d)
{
    return has_suffix(d->d_name, ".json") || has_suffix(d->d_name, ".hcl");
}

int config_load_path(struct config *c, const char *path, const char *format, struct errmsg *e)
{
    struct stat st;
    if (stat(path, &st) != 0) {
        return err_set(e, err_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
    }
    if (!S_ISDIR(st.st_mode)) {
        return config_load_file(c, path, format, e);
    }
    int rc = config_check_mode(path, &st, e);
    if (rc != 0) {
        return rc;
    }
    struct dirent **names;
    int n = scandir(path, &names, config_is_file, alphasort);
    if (n < 0) {
        return err_set(e, err_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
    }
    for (int i = 0; i < n; i++) {
        char file[PATH_MAX];
        int len = snprintf(file, sizeof file, "%s/%s", path, names[i]->d_name);
        if (rc == 0 && (len < 0 || (size_t)len >= sizeof file)) {
            rc = err_set(e, E_INVAL, "%s: path too long", path);
        }
        if (rc == 0 && stat(file, &st) == 0 && S_ISREG(st.st_mode)) {
            rc = config_load_file(c, file, format, e);
        }
        free(names[i]);
    }
    free(names);
    return rc;
}
