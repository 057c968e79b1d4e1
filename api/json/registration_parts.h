/* The steps of a registration, for registration*.c and the import of Consul snapshots. */
#ifndef API_JSON_REGISTRATION_PARTS_H_
#define API_JSON_REGISTRATION_PARTS_H_

#include "api/json/registration.h"

/* Set @e and return E_INVAL. */
int define_refuse(struct define_error *e, int status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Take the content of @b, which is freed, into the caller's memory. */
struct slice define_keep(const struct decode_memory *m, struct buf *b);
struct slice define_printf(const struct decode_memory *m, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));

/* Is one of them too long? 0 or E_INVAL. */
int define_name_check(struct slice name, struct slice id, int status, struct define_error *e);
/* What is wrong with @meta, behind @prefix. 0 or E_INVAL. */
int define_meta_check(struct reg_list meta, int status, const char *prefix, struct define_error *e);
/* The ports of @d to @s: the only one, or several by name with the default one as `port`. @status
 * and @around, which stands before a fault, are those of the way in. 0 or E_INVAL. */
int define_ports_take(const struct decode_memory *m,
                      const struct define_service *d,
                      struct reg_service *s,
                      int status,
                      const char *around,
                      struct define_error *e);
/* What both kinds of registration take over as it is. */
void define_service_fill(const struct decode_memory *m,
                         const struct define_service *d,
                         struct reg_service *s);

/* Gives @s the ID, the weights and the mesh settings that Consul stores for its values. */
void define_service_complete(const struct decode_memory *m, struct reg_service *s);
/* Sets the definition and the probe of a catalog's check, and its type if it has none. */
void define_check_definition(const struct decode_memory *m,
                             const struct define_catalog_probe *d,
                             struct reg_check *c);

/* Consul's CheckType.Validate: the fault's text, or NULL when @d makes sense. */
const char *define_check_fault(const struct define_check *d);
/* Refuses a script check where this agent does not run those of remote calls. */
int define_check_scripts(const struct define_rules *rules,
                         const struct define_check *d,
                         struct define_error *e);
bool define_status_valid(struct slice status);
/* All of @c but its id, name and service. */
void define_check_fill(const struct decode_memory *m,
                       const struct define_check *d,
                       struct reg_check *c);

/* A Proxy object with the members that Consul always shows; a Connect object without what Consul
 * does not keep (empty when nothing remains). @text is empty or one JSON value. */
struct slice define_proxy(const struct decode_memory *m, struct slice text);
struct slice define_connect(const struct decode_memory *m, struct slice text);

#endif
