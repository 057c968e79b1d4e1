/* The halves are combined by exclusive or: of a random UUID, 120 bits are random. */
#include "agent/reconciler/raft_id.h"

#include <assert.h>

#include "base/encoding.h"
#include "base/rand.h"

uint64_t raft_id_of(struct slice uuid)
{
    uint64_t half[2] = {0, 0};
    unsigned n = 0;
    if (!uuid_valid(uuid)) {
        return 0;
    }
    for (size_t i = 0; i < uuid.len; i++) {
        char c = uuid.p[i];
        if (c != '-') {
            unsigned digit = (unsigned)hex_value(c);
            half[n / 16] = half[n / 16] << 4 | digit;
            n++;
        }
    }
    assert(n == 32);
    uint64_t id = half[0] ^ half[1];
    return id == 0 ? 1 : id;
}
