/* A majority of the servers returns from old or empty disks (--reverts): two of three, or three of
 * five. The other servers are reachable by then. Three invariants hold:
 *
 *   newest data   the final state contains all that one of the other servers had applied
 *   no exit       none of the other servers exits as diverged
 *   no operator   a leader is elected without a recovery, unless disks were emptied, or the
 *                 newest data is in an unfinished state transfer
 */
#include <stdlib.h>

#include "tests/sim/sim.h"

static struct disk *backups[SERVERS_MAX];

static void back_up(const struct server *s)
{
    const unsigned i = server_place(s);
    backups[i] = backups[i] != NULL ? backups[i] : must(malloc(sizeof *backups[i]));
    disk_copy(backups[i], &s->disk);
}

static void on_backup(struct event *e, bool alive)
{
    (void)alive;
    if (w.healing) {
        free(e);
        return;
    }
    plan(e, NULL, between(SECOND, 30 * SECOND), on_backup);
    const bool takes_all = chance(50);
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (takes_all || backups[i] == NULL || chance(50)) {
            back_up(w.servers[i]);
        }
    }
}

void reverts_start(void)
{
    w.faults &= ~(1U << FAULT_MEMBERS);
    plan(must(calloc(1, sizeof(struct event))), NULL, between(SECOND, 5 * SECOND), on_backup);
}

/* Returns true if the disk of @s is emptied. */
static bool revert(struct server *s, unsigned empty_percent)
{
    const bool is_emptied = chance(empty_percent);
    if (s->up) {
        server_die(s, false);
    }
    trace(s, is_emptied ? "returns without data" : "returns from a backup");
    if (is_emptied) {
        disk_init(&s->disk);
        s->founder = false;
    } else {
        disk_copy(&s->disk, backups[server_place(s)]);
    }
    s->disk.latency = MS;
    s->start_at = w.now + 100 * MS + (chance(50) ? 0 : below(8 * SECOND));
    return is_emptied;
}

/* Puts @s at a disadvantage: it has lost its commit index, or campaigns late. Its reports also
 * arrive after the first election timeout of the others. */
static void hinder(struct server *s)
{
    if (s->up && chance(30)) {
        server_die(s, chance(50));
        s->start_at = w.now;
    } else if (s->up && s->report.commit >= s->disk.live.applied && chance(50)) {
        raft_set_election_timeout(&s->raft, 10 * ELECTION_MS);
    }
    for (unsigned i = 0; i < w.n_servers; i++) {
        net_connect_late(server_place(s), i, below(SECOND));
    }
}

static bool has_longer_log(const struct server *a, const struct server *b)
{
    const struct log_position x = election_last_entry(&a->report);
    const struct log_position y = election_last_entry(&b->report);
    return x.term != y.term ? x.term > y.term : x.index > y.index;
}

static struct server *find_longest_log(void)
{
    struct server *newest = w.servers[0];
    for (unsigned i = 1; i < w.n_servers; i++) {
        newest = has_longer_log(w.servers[i], newest) ? w.servers[i] : newest;
    }
    return newest;
}

/* Runs until a state transfer has put a store ahead of its log. Returns that server, or NULL. */
static const struct server *await_transfer(void)
{
    for (const uint64_t until = w.now + 10 * SECOND; world_step(until);) {
        for (unsigned i = 0; i < w.n_servers; i++) {
            const struct server *s = w.servers[i];
            if (s->up && !lineage_is_in_log(&s->base, &s->entries)) {
                return s;
            }
        }
    }
    return NULL;
}

bool reverts_finish(void)
{
    const struct server *spared = one_in(3) ? await_transfer() : NULL;
    bool is_reverted[SERVERS_MAX] = {false};
    for (unsigned missing = w.n_servers / 2 + 1; missing > 0;) {
        const uint64_t i = below(w.n_servers);
        if (!is_reverted[i] && w.servers[i] != spared) {
            is_reverted[i] = true;
            missing--;
        }
    }
    faults_heal();
    w.forked = true;
    const unsigned empty_percent = one_in(3) ? 60 : 0;
    bool needs_previous_release = spared != NULL || one_in(4); /* on one reverted server */
    bool has_empty_disks = false;
    struct kv newest = {0};
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (is_reverted[i]) {
            has_empty_disks |= revert(s, empty_percent);
            s->is_previous_release = needs_previous_release;
            needs_previous_release = false;
        } else {
            newest = s->disk.live.applied > newest.applied ? s->disk.live : newest;
            hinder(s);
        }
    }
    world_run(40 * SECOND);
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (!is_reverted[i] && w.servers[i]->diverged) {
            violated("s%u exits as diverged, although it has kept its disk", i + 1);
        }
    }
    struct server *longest = find_longest_log();
    w.faults |= 1U << FAULT_MEMBERS; /* a recovered server must add the others */
    if (leader_now() == NULL && !lineage_is_in_log(&longest->base, &longest->entries)) {
        rare_state_reached(RARE_NEWEST_IN_TRANSFER); /* it cannot lead, and the others wait */
        return false;
    }
    if (leader_now() == NULL && has_empty_disks) {
        rare_state_reached(RARE_EMPTY_MAJORITY);
        disasters_recover_alone(longest); /* as the manual says */
        world_run(20 * SECOND);
    }
    const struct server *leader = leader_now();
    if (leader == NULL) {
        violated("liveness: the server with the newest data is not elected");
    }
    disasters_check_successor(&newest, &leader->disk.live);
    return true;
}
