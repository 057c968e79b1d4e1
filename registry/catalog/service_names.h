/* All names of services, each with the index of its last change: for who keeps something of each
 * service, and wants to know which of them to look at again.
 *
 * Between reg_read_begin() and reg_read_end(), now or in the past; ACLs do not count here. */
#ifndef REGISTRY_SERVICE_NAMES_H_
#define REGISTRY_SERVICE_NAMES_H_

#include "registry/query/query.h"

struct reg_service_name {
    struct slice key; /* the name as keys have it: in lower case, and shortened if it is long. It
                         rises from one to the next */
    uint64_t changed; /* when an instance, its node or a check last changed, as is known now, also
                         when the reader has gone back; UINT64_MAX: that is not known */
};

void reg_service_names(struct reg_reader *rd, struct reg_iter *it);
bool reg_service_names_next(struct reg_iter *it, struct reg_service_name *out);
/* The instances of the name with this key; go on with reg_instances_next(). */
void reg_instances_keyed(struct reg_reader *rd, struct reg_iter *it, struct slice key);
/* Sets @name to the spelling of the first instance whose service the reader's ACLs allow. Returns
 * false if there is none. */
bool reg_service_spelling(struct reg_reader *rd, struct slice key, struct slice *name);

/* The key of @name, in @room. */
struct reg_service_key {
    char p[REG_KEY_MAX];
};
struct slice reg_service_key(struct reg_service_key *room, struct slice name);

/* The index of the last change that this bracket shows. */
uint64_t reg_read_index(const struct reg_reader *rd);

#endif
