/* Written beside the old file, synced and renamed: a crash leaves the old keys or the new ones. */
#include "transport/keyring_file.h"

#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"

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

int keyring_file_write(const char *path, const struct keyring_keys *keys, struct errmsg *e)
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
    const int rc = buf_ok(&text) ? durable_replace(&file, buf_slice(&text), e)
                                 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (text.p != NULL) {
        explicit_bzero(text.p, text.cap);
    }
    buf_fini(&text);
    return rc;
}
