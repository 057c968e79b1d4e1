/* Reports unusable stored data. */
#include "registry/storage/stored.h"

#include "base/log/log.h"

void stored_must(int rc, const char *what)
{
    if (rc != 0) {
        log_fatal("registry", "Cannot process stored data, exiting: item=\"%s\" error=%s", what,
                  err_text(rc));
    }
}
