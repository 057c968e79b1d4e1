/* Hides the secrets of the command line from the process list. */
#ifndef CLI_MAIN_ARGS_H_
#define CLI_MAIN_ARGS_H_

/* Returns a copy of @argv that is never freed, and overwrites the secret values in @argv. */
char **args_take(int argc, char **argv);

#endif
