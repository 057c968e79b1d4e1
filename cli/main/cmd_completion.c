/* completion bash, completion zsh: the lines by which a shell asks this program what comes next. */
#include "cli/command.h"
#include "cli/main/complete.h"

static int print_hook(const struct cli_call *call, const char *shell, const char *before)
{
    struct buf out = BUF_INIT;
    buf_printf(&out, "# Completion for %s: source <(%s completion %s)\n%s", shell, call->program,
               shell, before);
    complete_hook(&out, call->program, call->program);
    int rc = cli_print(&out);
    buf_fini(&out);
    return rc;
}

static int bash_run(struct cli_call *call)
{
    return print_hook(call, "bash", "");
}

const struct cli_command cli_completion_bash = {
    .name = "completion bash",
    .args = "",
    .synopsis = "Print the completion script for bash",
    .help =
        "Prints a script that enables tab completion in bash.\n\n"
        "To enable completion permanently, run `rollcall -autocomplete-install`, which adds it to "
        "~/.bashrc and ~/.zshrc if they exist. `rollcall -autocomplete-uninstall` removes it.",
    .example = "source <(rollcall completion bash)",
    .run = bash_run,
};

static int zsh_run(struct cli_call *call)
{
    return print_hook(call, "zsh", "autoload -U +X bashcompinit && bashcompinit\n");
}

const struct cli_command cli_completion_zsh = {
    .name = "completion zsh",
    .args = "",
    .synopsis = "Print the completion script for zsh",
    .help = "Prints a script that enables tab completion in zsh.",
    .example = "source <(rollcall completion zsh)",
    .run = zsh_run,
};
