/* A terminal that does not know its size, such as a serial line, has the usual one. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "cli/output.h"
#include "cli/terminal.h"

enum { TERMINAL_USUAL = 80, TERMINAL_LEAST = 40, REPLY_SIZE = 16 };

bool terminal_is_interactive(void)
{
    return isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1;
}

bool terminal_ask(const char *question)
{
    char reply[REPLY_SIZE];
    struct buf prompt = BUF_INIT;
    buf_printf(&prompt, "%s Type yes to continue: ", question);
    const int status = cli_print(&prompt);
    buf_fini(&prompt);
    clearerr(stdin); /* the command may have read its input from the terminal */
    return (status == 0 && fgets(reply, sizeof reply, stdin) != NULL &&
            strcmp(reply, "yes\n") == 0) ||
           cli_fail("Nothing was changed");
}

bool terminal_confirm(bool yes, const char *question)
{
    /* Consul's commands never ask, so a script for them cannot have -yes. */
    return yes || !terminal_is_interactive() ||
           strcmp(program_invocation_short_name, "consul") == 0 || terminal_ask(question);
}

unsigned terminal_width(void)
{
    struct winsize size = {0};
    if (isatty(STDOUT_FILENO) != 1) {
        return 0;
    }
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0) {
        return TERMINAL_USUAL;
    }
    return size.ws_col < TERMINAL_LEAST ? TERMINAL_LEAST : size.ws_col;
}
