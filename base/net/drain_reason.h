/* The reason of the maintenance with which `rollcall run` or librollcall drains an instance.
 *
 * The command ends such a maintenance itself, and keeps any other. The agent API therefore lets an
 * operator's request replace it, and a request with this reason never replaces or ends another
 * maintenance. Programs of different releases compare the text, so it never changes. */
#ifndef BASE_NET_DRAIN_REASON_H_
#define BASE_NET_DRAIN_REASON_H_

#define DRAIN_REASON "draining: rollcall run is stopping the program"

#endif
