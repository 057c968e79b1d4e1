/* Writing values into a configuration; for this folder only. */
#ifndef AGENT_CONFIG_CONFIG_LOAD_H_
#define AGENT_CONFIG_CONFIG_LOAD_H_

#include <jansson.h>

#include "agent/config/loader.h"
#include "agent/settings/setting.h"

/* Where the value being placed comes from, for messages. */
struct place {
    struct config *c;
    const char *origin; /* file or flag */
    struct slice text;  /* the file's, to find lines in; empty for flags */
    struct errmsg *e;
};

/* E_INVAL with "file: line 3: " before the message, the line being that of the member @path. */
int place_refuse(const struct place *p, const char *path, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* E_INVAL: there is no key @path; names @best, if it is not NULL, as the one that was meant. */
int place_unknown_key(const struct place *p, const char *path, const char *best);
/* E_INVAL: @path should hold what @wanted says, but holds @v. */
int place_wrong_type(const struct place *p, const char *path, const char *wanted, const json_t *v);

/* 0 when @rc is; else that code, which config_list_add() and its like return: "more than ...
 * items". */
int place_count(const struct place *p, const char *path, int rc);

/* "a string", "a list" and so on, for messages. */
const char *config_type_name(const json_t *v);
/* A list of one value, as programs write that turn HCL into JSON, is that value. */
json_t *config_single(json_t *v);
/* A whole number, also when written as 80.0 or 8e1. */
bool config_whole(const json_t *v, int64_t *out);
/* A list of objects, which is what a repeated block of HCL gives. */
bool config_is_repeated(const json_t *v);
/* Is it set to something other than "off"? */
bool config_is_set(const json_t *v);
/* Check the type of @v, the value of @k, and keep it at @at when that is not NULL. */
int config_read_value(const struct place *p, const struct setting_key *k, json_t *v, void *at);

#endif
