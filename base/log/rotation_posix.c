#include "base/log/rotation.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int64_t rotation_next_number(const char *path, int64_t now_ns)
{
    char parent[PATH_MAX];
    const char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    const size_t name_len = strlen(name);
    /* A path that does not fit could not have been opened. */
    (void)snprintf(parent, sizeof parent, "%.*s.", (int)(name - path), path);
    DIR *dir = opendir(parent);
    if (dir == NULL) {
        return now_ns;
    }
    int64_t next = now_ns;
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        if (strncmp(entry->d_name, name, name_len) == 0 && entry->d_name[name_len] == '.') {
            char *end;
            const long long number = strtoll(entry->d_name + name_len + 1, &end, 10);
            if (*end == '\0' && number >= next && number < LLONG_MAX) {
                next = number + 1;
            }
        }
    }
    (void)closedir(dir); /* only read from */
    return next;
}
