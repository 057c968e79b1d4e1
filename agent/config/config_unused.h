/* Finds the settings that were given but have no effect: Consul settings that Rollcall ignores, and
 * settings of the other role or of a disabled feature. It records names and sources, never values.
 * For this folder only. */
#ifndef AGENT_CONFIG_CONFIG_UNUSED_H_
#define AGENT_CONFIG_CONFIG_UNUSED_H_

#include "agent/config/config_load.h"

/* Records that the source of @p sets @path, which is a string constant. @is_on is false for a value
 * that switches a feature off. */
void config_record_setting(const struct place *p, const char *path, bool is_on);

/* Fills in the reason of each setting in c->given that has no effect. Call it last in
 * config_finish(). */
void config_find_unused(struct config *c);

#endif
