/*
 * The Unix datagram socket on which an endpoint (see preamble.h) receives its TCP connections from
 * krg-dispatch. The sockets of a node are files in one directory that only root can modify. The directory is
 * the only registry of endpoints, so krg-dispatch has no state to lose.
 */
#pragma once

/* Opens the directory of endpoint sockets, and creates it if necessary. Returns -1 after fail(). */
int open_endpoint_directory(const char *path);

/*
 * Creates the non-blocking socket `name` in the directory `path`, in place of any earlier socket of that
 * name. Requires root. Returns the descriptor, or -1 after fail().
 */
int open_endpoint_socket(const char *path, const char *name);

/* Receives one TCP connection without blocking. Returns the descriptor, or -1 if there is none. */
int receive_connection(int endpoint_socket);
