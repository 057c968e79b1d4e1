/* The command line, without the secrets that others could read in the list of processes. */
#ifndef CLI_MAIN_ARGS_H_
#define CLI_MAIN_ARGS_H_

/* A copy of @argv that lives as long as the process. What follows a flag that takes a secret is
 * overwritten where it stood. */
char **args_take(int argc, char **argv);

#endif
