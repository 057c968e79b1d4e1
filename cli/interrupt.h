/* What an interrupted command still does: it removes the file that it has not finished, and says
 * what that means. */
#ifndef CLI_INTERRUPT_H_
#define CLI_INTERRUPT_H_

/* Lets SIGINT and SIGTERM stop the process if it is PID 1, as in a container. */
void cli_interrupt_init(void);

/* From now on SIGINT, SIGTERM and SIGHUP remove @unfinished (NULL: there is none), print @text and
 * end the process. Both are borrowed; @text NULL ends this. */
void cli_interrupt(const char *unfinished, const char *text);

#endif
