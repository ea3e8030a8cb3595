/* Resets restored TCP connections whose peer did not survive a migration or a restart from a checkpoint. */
#pragma once

/*
 * Makes a socket that CRIU restored report a connection reset, as if the peer's machine had rebooted. Sockets
 * other than TCP are left unchanged.
 */
void reset_socket(int fd);
