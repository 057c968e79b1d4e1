/* The texts of struct reg_contact (port.h). Clients of Consul look for "No cluster leader". */
#include "registry/port.h"

const char *reg_contact_text(enum reg_contact_cause cause)
{
    switch (cause) {
        case REG_CAUSE_NO_LEADER:
            break;
        case REG_CAUSE_LEADER_SILENT:
            return "The leader does not respond to this server; use another server";
        case REG_CAUSE_LOG_BEHIND:
            return "This server cannot store log entries in time (slow disk or network); use "
                   "another server";
        case REG_CAUSE_STORE_BEHIND:
            return "This server is still applying log entries; use another server";
        case REG_CAUSE_STALLED:
            return "This server is stalled, probably by its disk; use another server";
    }
    return "No cluster leader";
}
