/* Resets restored TCP connections whose peer did not survive a migration or a restart from a checkpoint. */
#pragma once

/*
 * Makes a socket that CRIU restored report a connection reset, as if the peer's machine had rebooted. `text`
 * identifies the socket as "PID:DESCRIPTOR". Sockets other than TCP are left unchanged.
 */
void reset_process_socket(const char *text);

/* Like reset_process_socket(), for a descriptor of this process. */
void reset_socket(int fd);
