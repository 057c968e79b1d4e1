/* REG_CMD_PERIOD changes the maintenance that is not a single check (saved_checks.h). It needs
 * FEATURE_SAVED_CHECKS. */
#ifndef REGISTRY_CATALOG_PERIOD_H_
#define REGISTRY_CATALOG_PERIOD_H_

#include "registry/command.h"

struct reg;

enum {
    REG_HOST_INSTANCES_MAX = 1024, /* at the start of a host's maintenance */
    REG_HOST_COPIES_MAX = 16384    /* that its end removes; instances can register meanwhile */
};

enum reg_period_verb {
    REG_PERIOD_START_HOST = 1, /* for the present and future instances at the address @scope */
    REG_PERIOD_END_HOST,
    REG_PERIOD_END_SAVED /* ends the saved checks that saved_checks_end() selects */
};

struct reg_period {
    uint8_t verb; /* enum reg_period_verb */
    bool is_host;
    struct slice scope; /* the address of a host, or the name of a node */
    struct slice service_id;
    struct slice service_name;
    struct slice check_id;
    struct slice definition;
    struct slice reason;
};

void reg_command_period(struct buf *out, const struct reg_period *message);
/* Returns 0 or E_CORRUPT. */
int reg_period_decode(struct slice in, struct reg_period *message);
/* Applies the command. For registry/ only. */
void apply_period(struct reg *r, const struct reg_period *period, struct reg_result *out);
/* Ends the maintenance of a host if the deleted @check was its last copy. For registry/ only. */
void period_on_check_ended(struct reg *r, const struct reg_check *check);

#endif
