/* completion bash and completion zsh, which print the line that enables completion. */
#include "cli/command.h"
#include "cli/main/complete.h"

static int print_hook(struct cli_call *call, const char *shell, const char *before)
{
    buf_printf(&call->out, "# Completion for %s: source <(%s completion %s)\n%s", shell,
               call->program, shell, before);
    complete_hook(&call->out, call->program, call->program);
    return cli_flush(call);
}

static int bash_run(struct cli_call *call)
{
    return print_hook(call, "bash", "");
}

const struct cli_command cli_completion_bash = {
    .name = "completion bash",
    .args = "",
    .max_args = CLI_UNLIMITED,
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
    .max_args = CLI_UNLIMITED,
    .synopsis = "Print the completion script for zsh",
    .help = "Prints a script that enables tab completion in zsh.",
    .example = "source <(rollcall completion zsh)",
    .run = zsh_run,
};
