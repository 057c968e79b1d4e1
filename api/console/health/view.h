/* What one caller sees of a service in a picture, and what follows from it. */
#ifndef API_CONSOLE_HEALTH_VIEW_H_
#define API_CONSOLE_HEALTH_VIEW_H_

#include "api/console/health/health_snapshot.h"
#include "registry/acl/acl.h"

enum { VIEW_MARKS_MAX = 240 };

struct view {
    const struct health_service *s;
    const struct health_instance *by; /* of those in the worst state the one that came to it first;
                                          while all pass, last: it tells since when, and why */
    const struct health_instance *first;  /* the first visible instance */
    bool filtered;                        /* ACLs apply to this view */
    uint32_t count[REG_STATES];
    uint32_t total, healthy; /* with a warning an instance still answers */
    uint32_t unchecked;
    const struct health_instance *recovered; /* the last one that did; NULL: none */
    enum reg_state state; /* the worst there is; maintenance only if nothing else is */
};

/* Return true if @acl can see the instance @x of @s. */
bool view_includes(const struct acl *acl,
                   const struct health_service *s,
                   const struct health_instance *x);
/* Return the reason for the state of v->by. The text lives as long as the picture. */
struct slice view_why(const struct view *v);

/* Count what may be seen by @acl, which may be NULL: everybody. False: nothing of it. */
bool view_of(struct view *v, const struct health_service *s, const struct acl *acl);
/* The same for each service, worst first. An array of @n, from malloc(); NULL: no memory, or none.
 * It is quick only for a few thousand instances, or without @acl: view_all_is_long(). */
struct view *view_all(const struct health_snapshot *p, const struct acl *acl, uint32_t *n);
bool view_all_is_long(const struct health_snapshot *p, const struct acl *acl);

/* The worse, the lower. */
int view_rank(enum reg_state s);
/* A digit for each instance, worst first; of more than @max each so-many-th. */
size_t view_marks(const struct view *v, char to[VIEW_MARKS_MAX], uint32_t max);

#endif
