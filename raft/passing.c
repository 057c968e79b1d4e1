/* Entries that came between the last call of passing_listen() and the first of the new leader have
 * told some of the time already, and nobody knows how much. Then time begins with the term:
 * what lasts a while takes longer, never less. */
#include "raft/passing.h"

#include "registry/batch.h"
#include "registry/command.h"

void passing_listen(struct passing *passing, uint64_t index, uint64_t now_ns)
{
    if (index != passing->index) {
        passing->index = index;
        passing->told_ns = now_ns;
    }
}

void passing_lead(struct passing *passing, uint64_t term, uint64_t first, uint64_t now_ns)
{
    if (passing->term != term) {
        passing->term = term;
        passing->told_ns = first == passing->index + 1 ? passing->told_ns : now_ns;
    }
}

uint16_t passing_tell(struct passing *passing, uint64_t term, uint64_t first, uint64_t now_ns)
{
    passing_lead(passing, term, first, now_ns);
    uint64_t passed = (now_ns - passing->told_ns) / (uint64_t)REG_STEP_NS;
    if (passed > UINT16_MAX) {
        passing->told_ns = now_ns;
        return UINT16_MAX;
    }
    passing->told_ns += passed * (uint64_t)REG_STEP_NS;
    return (uint16_t)passed;
}
