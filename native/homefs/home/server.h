/* Where the host's end comes in, over and over again, and the threads that serve it. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Listens at a numeric address (NULL: any) for whoever knows the token. False with failure(). */
bool open_listener(const char *address, long port, const unsigned char *token);

/* Where it listens. */
uint16_t listener_port(void);

/* Accepts and serves, in threads of its own. */
void start_serving(void);

/* Tells the host's end that the room is over, and exits when that has left. */
_Noreturn void shut_down_server(void);

int listener_descriptor(void);
