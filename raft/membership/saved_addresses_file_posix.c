#include "raft/membership/saved_addresses_file.h"

#include <stdio.h>
#include <unistd.h>

#include "base/durable.h"

bool saved_addresses_path(const char *dir, char out[PATH_MAX])
{
    const int size = snprintf(out, PATH_MAX, "%s/addresses", dir);
    return size > 0 && size < PATH_MAX;
}

void saved_addresses_remove(const char *dir)
{
    char path[PATH_MAX];
    if (saved_addresses_path(dir, path) && unlink(path) == 0) {
        (void)durable_sync_dir(dir); /* the file is only a hint */
    }
}
