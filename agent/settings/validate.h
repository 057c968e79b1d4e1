/* Checks one value against the range or the choices of its row. Rules that involve several settings
 * are in agent/config/finish.c. */
#ifndef AGENT_SETTINGS_VALIDATE_H_
#define AGENT_SETTINGS_VALIDATE_H_

#include "agent/settings/setting.h"
#include "base/err.h"

/* Validates the value of @setting in @c. It replaces a value that has a special meaning, and
 * corrects a tolerated value with a warning in @c. Returns 0 or E_INVAL. */
int setting_validate(const struct setting *setting, struct config *c, struct errmsg *e);

#endif
