#ifndef CLI_MAIN_DISPATCH_H_
#define CLI_MAIN_DISPATCH_H_

/* Finds the command that @argv names, parses its flags and runs it. Returns the exit status. */
int cli_run(int argc, char **argv);

#endif
