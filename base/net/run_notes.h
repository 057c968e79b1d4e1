/* The beginnings of the notes with which `rollcall run` deregisters an instance. The servers
 * classify the deregistration by them. Programs of different releases compare the texts, so they
 * never change. */
#ifndef BASE_NET_RUN_NOTES_H_
#define BASE_NET_RUN_NOTES_H_

#define RUN_NOTE_FAILED "program failed"
#define RUN_NOTE_NOT_STARTED "program could not start"
#define RUN_NOTE_EXITED "program exited"
#define RUN_NOTE_STOPPED "program stopped on request"

#endif
