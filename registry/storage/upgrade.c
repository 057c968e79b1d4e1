/* A store without entries needs no command: the first server's registration sets the version. */
#include "registry/storage/upgrade.h"

#include "registry/gc/collector.h"

bool reg_upgrade_due(const struct reg *r, uint8_t common, struct buf *cmd)
{
    const uint8_t current = reg_rules(r);
    const bool due = current != 0 && current < common;
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}
