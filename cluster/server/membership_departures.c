/* A record that is not listed replaces a listed one on the other servers, too. */
#include "cluster/server/membership_departures.h"

#include <stdlib.h>

struct departure_record {
    struct list link;
    uint64_t name_hash;
    uint64_t number;
    uint64_t expires_ms;
    struct member_departure departure; /* points into @encoded */
    char encoded[];
};

static void departures_drop(struct departures *departures, struct list *link)
{
    list_remove(link);
    departures->count--;
    free(container_of(link, struct departure_record, link));
}

void departures_init(struct departures *departures)
{
    *departures = (struct departures){.count = 0};
    (void)pthread_mutex_init(&departures->lock, NULL); /* fails only for bad attributes */
    list_init(&departures->records);
}

void departures_fini(struct departures *departures)
{
    struct list *next;
    for (struct list *link = departures->records.next; link != &departures->records; link = next) {
        next = link->next;
        free(container_of(link, struct departure_record, link));
    }
    (void)pthread_mutex_destroy(&departures->lock); /* no other thread is left */
}

/* Returns NULL without memory. */
static struct departure_record *departure_copy(const struct member_departure *departure)
{
    struct buf encoded = BUF_INIT;
    member_departure_encode(&encoded, departure);
    struct departure_record *record =
        buf_ok(&encoded) ? calloc(1, sizeof *record + encoded.len) : NULL;
    if (record != NULL) {
        memcpy(record->encoded, encoded.p, encoded.len);
        struct rd in = rd_of(slice_of(record->encoded, encoded.len));
        (void)member_departure_decode(&in, &record->departure); /* it was just encoded */
        record->name_hash = reg_watch_key(REG_W_NODE, departure->member.name);
    }
    buf_fini(&encoded);
    return record;
}

void departures_add(struct departures *departures,
                    const struct member_departure *departure,
                    uint64_t now_ms)
{
    struct departure_record *record =
        departure->age_ms < DEPARTURES_KEEP_MS ? departure_copy(departure) : NULL;
    if (record == NULL) {
        return;
    }
    record->expires_ms = now_ms + DEPARTURES_KEEP_MS - departure->age_ms;
    pthread_mutex_lock(&departures->lock);
    struct list *replaced = departures->count == DEPARTURES_MAX ? departures->records.next : NULL;
    for (struct list *link = departures->records.next; link != &departures->records;
         link = link->next) {
        if (container_of(link, struct departure_record, link)->name_hash == record->name_hash) {
            replaced = link;
            break;
        }
    }
    if (replaced != NULL) {
        departures_drop(departures, replaced);
    }
    record->number = departures->next_number++;
    list_push(&departures->records, &record->link);
    departures->count++;
    pthread_mutex_unlock(&departures->lock);
}

uint64_t departures_encode(struct departures *departures,
                           uint64_t first,
                           uint64_t now_ms,
                           struct buf *out)
{
    /* The writing thread needs no lock to read. */
    struct list *link = &departures->records;
    while (link->prev != &departures->records &&
           container_of(link->prev, struct departure_record, link)->number >= first) {
        link = link->prev;
    }
    for (; link != &departures->records; link = link->next) {
        const struct departure_record *record = container_of(link, struct departure_record, link);
        struct member_departure departure = record->departure;
        departure.age_ms = now_ms + DEPARTURES_KEEP_MS - record->expires_ms;
        member_departure_encode(out, &departure);
    }
    return departures->next_number;
}

void departures_each(struct departures *departures,
                     uint64_t now_ms,
                     void (*each)(void *arg, const struct reg_member *member),
                     void *arg)
{
    pthread_mutex_lock(&departures->lock);
    for (struct list *link = departures->records.next; link != &departures->records;
         link = link->next) {
        const struct departure_record *record = container_of(link, struct departure_record, link);
        if (record->departure.listed && now_ms < record->expires_ms) {
            each(arg, &record->departure.member);
        }
    }
    pthread_mutex_unlock(&departures->lock);
}
