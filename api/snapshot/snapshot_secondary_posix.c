/* A rebuilt secondary replicates within a round trip of reaching its primary, so polling is cheap.
 */
#include "api/snapshot/snapshot_secondary.h"

#include <time.h>

#include "registry/acl/acl_replica.h"
#include "registry/federation.h"

enum { POLL_NS = 50 * 1000 * 1000, POLLS_MAX = 60 };

static bool secondary_is_behind_now(const struct api_server *server)
{
    struct reg_federation *federation = server->federation;
    struct reg_datacenter primary;
    struct reg_reader *reader = NULL;
    if (federation == NULL ||
        !federation->find(federation, slice_str(server->primary_datacenter), &primary) ||
        primary.generation == 0) {
        return false;
    }
    if (reg_reader_open(server->store, NULL, NULL, &reader) != 0) {
        return true;
    }
    reg_read_begin(reader);
    const bool is_behind = acl_origin(reader) == ACL_ORIGIN_NONE;
    reg_read_end(reader);
    reg_reader_close(reader);
    return is_behind;
}

bool snapshot_secondary_is_behind(const struct api_server *server)
{
    for (unsigned i = 0; i < POLLS_MAX; i++) {
        if (!secondary_is_behind_now(server)) {
            return false;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL); /* it may end early */
    }
    return true;
}
