/* Where a configuration comes from, and which source wins.
 *
 * Later ones win: defaults, files and directories in the order given, flags in the order given,
 * pieces of HCL; the encryption key and the management token may come from the environment when
 * none of them has it. A reload reads the same sources again, so they must live as long as the
 * agent. */
#ifndef AGENT_CONFIG_CONFIG_SOURCES_H_
#define AGENT_CONFIG_CONFIG_SOURCES_H_

#include "agent/config/loader.h"
#include "base/text/flags.h"

struct config_sources {
    bool dev;               /* the defaults of -dev */
    struct flag_list files; /* and directories */
    const char *format; /* of all files, "json" or "hcl"; NULL or "": each file's suffix tells */
    struct flag_notes flags;                      /* those that stand for configuration keys */
    const char *(*key_of_flag)(const char *flag); /* which key that is; NULL without such flags */
    struct flag_list hcl;                         /* pieces of HCL */
    struct flag_list defaults;                    /* KEY=VALUE; read before the files */
    const char *from_consul;                      /* the directory to import; NULL: none */
    /* What counts where no source says it, for files that are looked at without the flags of their
     * agent. NULL and false: as the agent has it. */
    const char *data_dir;
    bool server;
    bool skip_lookups; /* omit the recursors that are host names, so that loading cannot wait */
};

/* Read all sources into @c and finish it. E_INVAL and whatever loading a file ends with: @e is what
 * to show. @c is for config_fini() also then. */
int config_sources_load(struct config *c, const struct config_sources *from, struct errmsg *e);
/* Like config_sources_load(), but fails if a source can be read only once. */
int config_sources_reload(struct config *c, const struct config_sources *from, struct errmsg *e);

#endif
