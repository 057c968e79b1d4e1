/* Moments as people type them: "14:03", "yesterday 14:03", "2026-01-31 14:03 +01:00", "-10m".
 *
 * What date_parse() and duration_parse() take means the same here. Reads no clock: the caller says
 * what time it is. */
#ifndef BASE_MOMENT_H_
#define BASE_MOMENT_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

/* For messages that refuse one: what is right. */
#define MOMENT_FORMS                                                                            \
    "a time such as 14:03, \"yesterday 14:03 +01:00\" or 2026-01-31T14:03:00Z, or an age such " \
    "as -10m or -2d"

/* Of what names no zone. LOCAL is that of $TZ, whose names ("CET") may be given, too. */
enum moment_zone { MOMENT_UTC, MOMENT_LOCAL };

/* Unix ns. A day without a time is its beginning; a time without a day is the last one that is not
 * after @now_ns. An age counts back from there, with or without its sign; days ("2d") and weeks
 * ("1w") may lead it. A blank before the offset from UTC is a "+", which query strings lose.
 * False: it is none of that; then *@ns is untouched. */
bool moment_parse(struct slice s, int64_t now_ns, enum moment_zone zone, int64_t *ns);

#endif
