#include "base/log/rotation.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/vector.h"

enum { NUMBER_MIN = 1000000 }; /* lower numbers belong to other programs */

struct rotated {
    VECTOR(int64_t) numbers;
};

/* Collect the numbers of the rotated copies of @path. After an error the list is incomplete, and
 * the missing files stay until the next rotation. */
static void rotated_find(struct rotated *found, const char *path)
{
    char parent[PATH_MAX];
    const char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    const size_t name_len = strlen(name);
    /* A path that does not fit could not have been opened. */
    (void)snprintf(parent, sizeof parent, "%.*s.", (int)(name - path), path);
    DIR *dir = opendir(parent);
    if (dir == NULL) {
        return;
    }
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        if (strncmp(entry->d_name, name, name_len) != 0 || entry->d_name[name_len] != '.') {
            continue;
        }
        char *end;
        const int64_t number = strtoll(entry->d_name + name_len + 1, &end, 10);
        if (*end == '\0' && number >= NUMBER_MIN && number < INT64_MAX &&
            !vector_push(&found->numbers, &number)) {
            break;
        }
    }
    (void)closedir(dir); /* it was only read */
}

static int compare_descending(const void *a, const void *b)
{
    const int64_t x = *(const int64_t *)a;
    const int64_t y = *(const int64_t *)b;
    return (x < y) - (x > y);
}

int rotation_rotate(const char *path, int64_t now_ns, size_t keep)
{
    char name[PATH_MAX + 32];
    struct rotated old = {0};
    rotated_find(&old, path);
    int64_t number = now_ns;
    if (old.numbers.len > 0) {
        qsort(old.numbers.items, old.numbers.len, sizeof *old.numbers.items, compare_descending);
        number = MAX(now_ns, old.numbers.items[0] + 1);
    }
    (void)snprintf(name, sizeof name, "%s.%" PRId64, path, number); /* it fits */
    const int rc = rename(path, name);
    const int sys = errno;
    if (rc == 0 && keep == 0) {
        (void)unlink(name); /* the next rotation tries again, as for those below */
    }
    for (size_t i = MAX(keep, 1) - 1; rc == 0 && i < old.numbers.len; i++) {
        (void)snprintf(name, sizeof name, "%s.%" PRId64, path, old.numbers.items[i]);
        (void)unlink(name);
    }
    vector_fini(&old.numbers);
    errno = sys;
    return rc;
}
