/* Moments as the user types them, and as he reads them: by his clock, in his time zone. */
#ifndef CLI_MOMENT_H_
#define CLI_MOMENT_H_

#include <stdbool.h>

#include "cli/table.h"

enum { MOMENT_TYPED_MAX = 40 };

/* Make *@value, which -@flag gave, what servers understand; it may move to @room. NULL stays.
 * False: it is no moment of the past, and the user was told what is. */
bool moment_typed(const char *flag, const char **value, char room[MOMENT_TYPED_MAX]);

/* The cell of a column's title, with the time zone where that is not in its moments. */
void moment_add_title(struct table *t, const char *title);
/* A server's @date: as it is, for scripts; on a terminal as the user would type it, in @room. */
const char *moment_text(const char *date, char room[MOMENT_TYPED_MAX]);
void moment_add(struct table *t, const char *date);

#endif
