/* The file <data>/host-address, which records that the host itself has had the node's address.
 * Without it, a restarted agent could not distinguish a lost address from one behind NAT. One
 * thread at a time may use a record. */
#ifndef AGENT_ADDRESS_ADDRESS_RECORD_H_
#define AGENT_ADDRESS_ADDRESS_RECORD_H_

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "agent/config/address.h"

struct address_record {
    char path[PATH_MAX];
    char address[ADDRESS_SIZE]; /* in the file, or "" */
    bool had_carrier;           /* likewise: the address's interface has had a carrier */
    uint64_t retry_ms;          /* time of the next write after a failure; 0: none has failed */
};

/* Reads the file in @directory. A missing or invalid file results in an empty address. */
void address_record_load(struct address_record *record, const char *directory);

/* Writes the file if it differs. A failure is logged once, and a later call repeats the write. */
void address_record_save(struct address_record *record, const char *address, bool had_carrier);

#endif
