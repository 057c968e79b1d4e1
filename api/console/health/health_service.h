/* For the picture's own files: making what it holds of one service. */
#ifndef API_CONSOLE_HEALTH_HEALTH_SERVICE_H_
#define API_CONSOLE_HEALTH_HEALTH_SERVICE_H_

#include "api/console/health/health_snapshot.h"

/* On its way: begin with SERVICE_MAKER_INIT. */
struct service_maker {
    struct buf instances; /* struct health_instance */
    struct buf text;
    uint32_t last; /* text of the instance before, if there is one */
    bool has_last;
};
#define SERVICE_MAKER_INIT           \
    {                                \
        BUF_INIT, BUF_INIT, 0, false \
    }

/* Before all others: take over the texts of @from, another picture's, so that its instances can be
 * kept as they are. */
void service_maker_take(struct service_maker *m, const struct health_service *from);
/* Add the instance @s as the store has it; or @i of what was taken over. */
void service_maker_look(struct service_maker *m,
                        struct reg_reader *rd,
                        const struct reg_service *s);
void service_maker_keep(struct service_maker *m, const struct health_instance *i);
/* Takes over what @m holds. @first is the first instance of the service @key, or any. NULL: no
 * memory. */
struct health_service *service_maker_end(struct service_maker *m,
                                         struct slice key,
                                         const struct reg_service *first);

/* All of it from the store. NULL with *@ok: it has no instance; else without memory. */
struct health_service *health_service_new(struct reg_reader *rd, struct slice key, bool *ok);
void health_service_unref(struct health_service *s);
/* Were its texts taken over so often that it should be made anew? */
bool health_service_is_spent(const struct health_service *s);
size_t health_service_size(const struct health_service *s);
struct slice health_instance_id(const struct health_service *s, const struct health_instance *i);

#endif
