/* The description of one setting, and the lookup of a setting by any of its names.
 *
 * table.c has one row for each setting. Loading, validation, reloading and the tests of the
 * reference all read those rows. Nothing here makes a system call. */
#ifndef AGENT_SETTINGS_SETTING_H_
#define AGENT_SETTINGS_SETTING_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/text/config_value.h"

struct config;

enum setting_type {
    SETTING_SECTION, /* an object, whose members are the keys "section.member" */
    SETTING_STRING,
    SETTING_SECRET,  /* a string that appears in no message and no core file */
    SETTING_ADDRESS, /* a string that must contain valid addresses */
    SETTING_BOOL,
    SETTING_SWITCH, /* a Boolean that can be unset */
    SETTING_INT,
    SETTING_NUMBER,   /* a number that may have a fraction */
    SETTING_DURATION, /* a string such as "10s", stored in nanoseconds */
    SETTING_SECONDS,  /* a duration or a whole number, stored in seconds */
    SETTING_STRINGS,  /* the lists of all sources are concatenated */
    SETTING_MAP,      /* the maps of all sources are merged */
    SETTING_TTLS,     /* a map with durations as values */
    SETTING_SERVICES, /* one definition, or a list */
    SETTING_CHECKS,
    SETTING_WATCHES,
    SETTING_SINK, /* one named object, whose members belong to the enclosing section */
    SETTING_ANY   /* the value is not validated */
};

/* When a changed value takes effect. */
enum setting_change {
    ON_RESTART,
    ON_RELOAD,
    SAME_ON_ALL_SERVERS /* on a restart; servers also compare their values */
};

/* Whether a deprecated name overrides the current name of an earlier source. In one source, the
 * current name takes precedence. A weaker value is a less secure one, such as "allow". */
enum setting_alias_rule { ALIAS_OVERRIDES, ALIAS_UNLESS_WEAKER, ALIAS_NEVER };

/* The meaning of zero or of a negative value. CHECK_RANGE: it has no special meaning. MEANS_ITSELF:
 * it is valid although it is outside the range. The others replace it. */
enum setting_special { CHECK_RANGE, MEANS_ITSELF, MEANS_DEFAULT, MEANS_MIN, MEANS_MAX };

/* The values outside the range that Consul accepts. They are corrected with a warning, so that
 * Consul's files still load. Other values outside the range are errors. */
enum setting_tolerance { TOLERATE_NONE, TOLERATE_POSITIVE, TOLERATE_NON_NEGATIVE, TOLERATE_ANY };

/* The wording of the error for a value outside the range. */
enum setting_wording { AS_RANGE, AS_PORT, AS_MULTIPLIER, AS_FAILURE_TIMEOUT, AS_RATE };

/* The value of a setting that is not a list or a map. */
union setting_scalar {
    const char *text;
    bool truth;
    enum config_switch choice;
    int64_t number;
    double real;
};

enum { SETTING_ALIASES_MAX = 2, SETTING_CHOICES_MAX = 3 };

struct setting {
    const char *name;
    enum setting_type type;
    enum setting_change change;
    size_t offset, size;          /* of the member of struct config */
    union setting_scalar initial; /* the default, which is always valid */

    /* If one source has two deprecated names, the first one here takes precedence. */
    const char *deprecated[SETTING_ALIASES_MAX];
    enum setting_alias_rule alias_rule;

    /* For numbers and durations. There is no range if @max is 0. */
    enum setting_wording wording;
    int64_t min, max;
    int64_t zero_below; /* a positive value below this is treated as zero */
    enum setting_special zero, negative;
    enum setting_tolerance tolerance;

    /* For strings. Without @choices, every value is valid. */
    bool allows_empty, ignores_case;
    const char *choices[SETTING_CHOICES_MAX];
};

extern const struct setting setting_table[];
extern const size_t setting_table_count;
extern const char *const setting_sections[];
extern const size_t setting_sections_count;

enum setting_effect {
    SETTING_USED,
    SETTING_IGNORED,      /* it configures a mechanism of Consul that Rollcall does not need */
    SETTING_UNIMPLEMENTED /* it has an effect in Consul that a user may miss */
};

/* A name that a configuration may contain. */
struct setting_key {
    const char *name; /* in its canonical spelling */
    enum setting_type type;
    enum setting_effect effect;
    const struct setting *setting; /* NULL for a section, and for a key without effect */
    unsigned alias; /* 0 for the current name, or 1 plus the index in setting->deprecated */
};

/* Consul's keys that have no effect here. */
extern const struct setting_key consul_only_keys[];
extern const size_t consul_only_keys_count;

/* Looks up @name in any case. The result's name is NULL if there is no such key. */
struct setting_key setting_find(const char *name);

/* Returns the key that is most similar to the unknown @name, or NULL if none is similar. */
const char *setting_suggest(const char *name);

/* Return the address of the setting's member in @c. */
void *setting_member(const struct setting *setting, struct config *c);
const void *setting_value(const struct setting *setting, const struct config *c);

/* Returns true if a later source replaces the value, and false if the values are combined. */
bool setting_is_scalar(const struct setting *setting);

/* Appends @value as text. Lists and maps are encoded only for comparisons. Secrets and definitions
 * append nothing. */
void setting_format(struct buf *out, const struct setting *setting, const void *value);

/* Compares two values of @setting. An unset string equals an empty one, and definitions are not
 * compared. */
bool setting_equal(const struct setting *setting, const void *a, const void *b);

#endif
