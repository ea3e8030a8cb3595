/* Protects the agent's ends of the sockets that connect a task to the agent. */
#pragma once

/*
 * Makes attempts to send descriptors through `socket` fail with EPERM, if the parent process holds the other
 * end. The agent would block while it discards a socket with SO_LINGER, and Node.js cannot set the option
 * itself. Has no effect before Linux 6.16.
 */
void disable_fd_passing_to_parent(int socket);

/*
 * Before Linux 6.16, replaces `socket` with a connection to a new socket guard (lib/socket-guard.h). The
 * guard overwrites its copy of `argv` with its name. Exits if the guard cannot be started.
 */
void interpose_socket_guard(int socket, char **argv);
