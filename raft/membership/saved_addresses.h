/* The last known addresses of the other servers, in the file raft/addresses.
 *
 * The log has a server's address only as of the last membership change. A server that restarts with
 * a new address cannot be dialed, so it must know where the others have moved since then. The file
 * is a hint, and no error of it stops the server. Core thread only. */
#ifndef RAFT_MEMBERSHIP_SAVED_ADDRESSES_H_
#define RAFT_MEMBERSHIP_SAVED_ADDRESSES_H_

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/peers_uv.h"

struct repl;

struct saved_addresses {
    struct saved_address {
        uint64_t raft_id;
        char address[WIRE_ADDRESS];
    } items[PEERS_MAX];
    unsigned count;
    bool has_file;     /* it must then follow each change of the membership */
    bool is_dirty;     /* an address has changed since the last write */
    bool has_failed;   /* the last write failed, and that was logged */
    uint64_t check_ms; /* time of the next comparison with the peers */
};

/* Reads the file, and dials each server of the Raft configuration at its last known address.
 * It also tries the configured address once, because the server may have moved back. */
void saved_addresses_start(struct repl *repl);

/* Writes the file if a server has moved. Call it before the leader updates the addresses of its
 * configuration. A failed write is repeated later. */
void saved_addresses_step(struct repl *repl);

#endif
