/* The picture: how all instances of all services are at one moment.
 *
 * It holds what a person asks of 100,000 instances at once and what would take long to find out
 * each time; all else is read from the store. It knows of no caller: who is answered gets a view
 * (view.h), which counts only what they may see.
 *
 * A picture is immutable, and is shared by threads. A newer or older one is made from it by looking
 * only at what has changed between the two; services that have not are the same objects. */
#ifndef API_CONSOLE_HEALTH_HEALTH_SNAPSHOT_H_
#define API_CONSOLE_HEALTH_HEALTH_SNAPSHOT_H_

#include <stdatomic.h>

#include "api/console/health/flapping.h"
#include "registry/catalog/condition.h"

struct health_instance {
    uint64_t id;      /* health_instance_hash() */
    uint64_t node;    /* health_name_hash() of its node */
    uint64_t index;   /* of the change by which it is so; 0: a rough picture does not know it */
    int64_t since_ms; /* when that was, in Unix time; 0: not known */
    uint32_t text;    /* health_instance_node(), health_instance_reason() */
    uint32_t name;    /* its id */
    uint8_t state;    /* enum reg_state */
    bool unchecked;   /* it has no check, nor has its node */
    bool recovered;   /* it passes, and did not before */
    bool inherited;   /* health_instance_reason() is from a check of a service that had this ID
                         earlier */
};

/* All instances of one name. */
struct health_service {
    atomic_uint refs;
    uint32_t n;
    struct health_instance *instances;
    struct slice key;   /* as in registry/catalog/service_names.h */
    struct slice name;  /* as the first instance spells it */
    struct slice owner; /* from Meta: "owner", and "notes", a key with what to do; may be empty */
    struct slice notes;
    char *text;
};

struct health_snapshot {
    atomic_uint refs;
    uint64_t index; /* the moment: the last change that it shows */
    bool rough;     /* since when an instance passes may be missing */
    uint32_t n;
    uint64_t instances;
    struct flap *flaps; /* flapping.h: who makes the picture adds them; freed with it */
    uint32_t n_flaps;
    struct health_service *services[]; /* by key */
};

/* All there is in the bracket of @rd, whoever it reads for. @near is of any other moment, and
 * @between tells what happened from there to here; both may be NULL, and the nearer, the quicker.
 * It is rough only if @rough, which is quicker in the past. NULL: no memory. */
struct between;
struct health_snapshot *health_snapshot_new(struct reg_reader *rd,
                                            const struct health_snapshot *near,
                                            const struct between *between,
                                            bool rough);
/* The same with nothing but the service @name in it, if there is one. */
struct health_snapshot *health_snapshot_new_of(struct reg_reader *rd, struct slice name);
struct health_snapshot *health_snapshot_ref(struct health_snapshot *p);
void health_snapshot_unref(struct health_snapshot *p); /* NULL is fine */

/* NULL: there is none. @name in any case. */
const struct health_service *health_snapshot_find(const struct health_snapshot *p,
                                                  struct slice name);

/* Hashes of a name, of a node or a service, in any case of letters; and of what has an id on a
 * node.
 */
uint64_t health_name_hash(struct slice name);
uint64_t health_instance_hash(struct slice node, struct slice id);
struct slice health_instance_node(const struct health_service *s, const struct health_instance *i);
/* A line of text; empty while it passes. */
struct slice health_instance_reason(const struct health_service *s,
                                    const struct health_instance *i);
/* Bytes that it takes, with all that it shares. */
size_t health_snapshot_size(const struct health_snapshot *p);

#endif
