/* Written beside the old file, synced and renamed: a crash leaves the old keys or the new ones.
 * A write in place needs no new block, because the largest ring is smaller than 1 KiB. */
#include "transport/keyring_file.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"

enum { OVERWRITE_MAX = 1024 }; /* bytes; the smallest block of a file system */

int keyring_file_read(const char *path, struct keyring_keys *keys, struct errmsg *e)
{
    json_error_t why;
    if (access(path, R_OK) != 0) {
        return errno == ENOENT
                   ? E_NOTFOUND
                   : err_set(e, err_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
    }
    json_t *list = json_load_file(path, 0, &why);
    int rc = json_is_array(list) && json_array_size(list) > 0 ? 0 : E_INVAL;
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        rc = keyring_keys_add(keys, slice_str(json_string_value(json_array_get(list, i))), e);
    }
    json_decref(list);
    return rc == 0 ? 0
                   : err_set(e, rc,
                             "%s is not a valid keyring file; delete it to use the key in the "
                             "encrypt setting",
                             path);
}

static int fail(struct errmsg *e, const char *path)
{
    return err_set(e, err_from_errno(errno), "cannot write %s: %s", path, strerror(errno));
}

/* Overwrites the file with one write. Spaces are added to @text, so the file never shrinks. */
static bool keyring_file_overwrite(const char *path, struct buf *text)
{
    struct stat status;
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    bool is_written = fstat(fd, &status) == 0 && status.st_size <= OVERWRITE_MAX;
    while (is_written && buf_ok(text) && text->len < (size_t)status.st_size) {
        buf_add_char(text, ' ');
    }
    is_written = is_written && buf_ok(text) &&
                 pwrite(fd, text->p, text->len, 0) == (ssize_t)text->len && fsync(fd) == 0;
    (void)close(fd); /* it has been synced */
    return is_written;
}

static int keyring_file_store(const char *path,
                              const struct keyring_keys *keys,
                              bool may_overwrite,
                              struct errmsg *e)
{
    char directory[PATH_MAX];
    struct buf text = BUF_INIT;
    int n = snprintf(directory, sizeof directory, "%s", path);
    char *slash = n > 0 && n < PATH_MAX - 8 ? strrchr(directory, '/') : NULL;
    if (slash == NULL) {
        return err_set(e, E_INVAL, "%s: invalid file path", path);
    }
    *slash = '\0';
    if (durable_mkdir(directory, 0700) != 0) {
        return fail(e, directory);
    }
    for (unsigned i = 0; i < keys->n; i++) {
        char key[KEYRING_TEXT];
        keyring_key_text(&keys->key[i], key);
        buf_add_str(&text,
                    i == 0 ? "[\"" : ",\""); /* printf() leaves what it measures on the stack */
        buf_add_str(&text, key);
        buf_add_char(&text, '"');
        explicit_bzero(key, sizeof key);
    }
    buf_add_str(&text, "]\n");
    struct durable_file file = {.path = path, .suffix = ".new"};
    int rc = buf_ok(&text) ? durable_replace(&file, buf_slice(&text), e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (rc == E_NOSPACE && may_overwrite && keyring_file_overwrite(path, &text)) {
        rc = 0;
    }
    if (text.p != NULL) {
        explicit_bzero(text.p, text.cap);
    }
    buf_fini(&text);
    return rc;
}

int keyring_file_write(const char *path, const struct keyring_keys *keys, struct errmsg *e)
{
    return keyring_file_store(path, keys, false, e);
}

int keyring_file_update(const char *path, const struct keyring_keys *keys, struct errmsg *e)
{
    return keyring_file_store(path, keys, true, e);
}
