/* Stores cluster events in T_META:
 *
 *     "cluster-event" u64 ~position -> i64 Unix time in ms, bytes author, election report
 *     "election"                    -> u64 term, u8 decided, bytes name of the leader
 *
 * The position is four times the index plus the kind. It is inverted and big endian, so the newest
 * event is the first row. The "election" row describes the latest reported term.
 *
 * The events are not row versions, because a large restore replaces those. */
#include "registry/history/cluster_event.h"

#include <string.h>

#include "registry/codec.h"
#include "registry/command.h"
#include "registry/core/reader_state.h"
#include "registry/core/state.h"
#include "registry/history/history_writer.h"

#define EVENT_PREFIX "cluster-event"

enum { PREFIX_SIZE = sizeof EVENT_PREFIX - 1, EVENT_KEY_SIZE = PREFIX_SIZE + 8, KINDS = 4 };

/* Ten years. The limit keeps time arithmetic with a peer's durations from overflowing. */
#define DURATION_MAX_MS (UINT64_C(10) * 365 * 24 * 3600 * 1000)

static const struct slice event_prefix = {EVENT_PREFIX, PREFIX_SIZE};
static const struct slice election_key = {"election", 8};

FIELDS(reg_election,
       U64(term),
       ENUM8(finding),
       U64(duration_ms),
       U64(age_ms),
       BYTES(leader),
       BYTES(previous),
       VALID_LIST(missing),
       CHECK(m->finding <= REG_QUORUM_LOST_UNOBSERVED),
       CHECK(m->duration_ms <= DURATION_MAX_MS && m->age_ms <= DURATION_MAX_MS));

void reg_command_election(struct buf *b, const struct reg_election *election)
{
    const size_t at = reg_command_begin(b, REG_CMD_ELECTION);
    reg_election_pack(b, election);
    reg_command_end(b, at);
}

int reg_election_decode(struct slice body, struct reg_election *out)
{
    return body.len <= REG_ELECTION_REPORT_MAX ? reg_election_unpack_row(body, out) : E_CORRUPT;
}

static struct slice event_key(char key[EVENT_KEY_SIZE], uint64_t position)
{
    memcpy(key, event_prefix.p, PREFIX_SIZE);
    for (int i = 0; i < 8; i++) {
        key[PREFIX_SIZE + i] = (char)(~position >> (56 - 8 * i));
    }
    return slice_of(key, EVENT_KEY_SIZE);
}

/* Finds the newest event before *@position, and sets *@position to that event's. */
static bool event_find(struct tx *tx, uint64_t *position, struct slice *value)
{
    char storage[EVENT_KEY_SIZE];
    struct slice key;
    void *cursor = tx_cursor_in(tx, T_META, event_prefix);
    const bool found = tx_seek(cursor, event_key(storage, *position - 1), &key, value) &&
                       key.len == EVENT_KEY_SIZE && slice_starts(key, event_prefix);
    for (int i = 0; found && i < 8; i++) {
        *position = *position << 8 | (uint8_t)~key.p[PREFIX_SIZE + i];
    }
    tx_cursor_free(cursor);
    return found;
}

bool reg_cluster_event_next(struct reg_reader *rd,
                            uint64_t *position,
                            struct reg_cluster_event *out)
{
    struct reg_history history;
    struct slice value;
    reg_history(rd, &history);
    if (*position / KINDS > rd->state.index) {
        *position = (rd->state.index + 1) * KINDS;
    }
    if (history.from_index == 0 || !event_find(rd->tx, position, &value) ||
        *position / KINDS < history.from_index) {
        return false;
    }
    struct rd in = rd_of(value);
    *out = (struct reg_cluster_event){.kind = (enum reg_cluster_event_kind)(*position % KINDS),
                                      .index = *position / KINDS,
                                      .ms = (int64_t)rd_u64(&in)};
    const struct slice by = rd_bytes(&in);
    stored_must(by.len == 0 ? 0 : reg_author_decode(by, &out->by), "cluster event");
    stored_must(reg_election_decode(rd_raw(&in, rd_left(&in)), &out->election), "cluster event");
    return true;
}

void cluster_events_expire(struct reg *r)
{
    char key[EVENT_KEY_SIZE];
    struct slice value;
    const uint64_t floor = history_floor(r->tx).from_index;
    uint64_t position = UINT64_MAX;
    for (unsigned n = 0; event_find(r->tx, &position, &value); n++) {
        if (floor == 0 || n >= REG_CLUSTER_EVENTS_MAX || position / KINDS < floor) {
            (void)tx_del(r->tx, T_META, event_key(key, position)); /* it was just found */
        }
    }
}

static void event_add(struct reg *r,
                      enum reg_cluster_event_kind kind,
                      const struct reg_election *election,
                      struct slice by)
{
    char key[EVENT_KEY_SIZE];
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, (uint64_t)(r->wall_ns / 1000000));
    buf_put_bytes(&r->scratch, by);
    reg_election_pack(&r->scratch, election);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "cluster event");
    tx_put(r->tx, T_META, event_key(key, r->state.index * KINDS + kind), buf_slice(&r->scratch));
    cluster_events_expire(r);
}

void cluster_events_add_restore(struct reg *r, struct slice by)
{
    event_add(r, REG_EVENT_RESTORE, &(struct reg_election){.term = 0}, by);
}

/* The first report of a term records the leader. The first report with a finding decides whether
 * the quorum was lost. Later reports are ignored, because they can come from a server that was
 * partitioned from a working cluster. A leader that stalled and was not replaced reopens the
 * question, because that outage ends without an election. */
void apply_election(struct reg *r, const struct reg_election *election, struct reg_result *out)
{
    (void)out; /* a report is never rejected */
    const struct slice none = {NULL, 0};
    struct slice row;
    if (election->term != r->raft_term) {
        return;
    }
    struct rd in = rd_of(tx_get(r->tx, T_META, election_key, &row) ? row : none);
    const bool is_new_term = rd_u64(&in) != election->term;
    const bool is_decided = rd_u8(&in) != 0;
    if (!is_new_term && is_decided && election->finding != REG_QUORUM_LEADER_STALLED) {
        return;
    }
    if (is_new_term) {
        struct reg_election change = *election;
        change.previous = change.previous.len > 0 ? change.previous : rd_bytes(&in);
        event_add(r, REG_EVENT_LEADER, &change, none);
    }
    if (election->finding >= REG_QUORUM_LOST) {
        event_add(r, REG_EVENT_QUORUM, election, none);
    }
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, election->term);
    buf_put_u8(&r->scratch, election->finding >= REG_QUORUM_KEPT);
    buf_put_bytes(&r->scratch, election->leader);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "election");
    tx_put(r->tx, T_META, election_key, buf_slice(&r->scratch));
}
