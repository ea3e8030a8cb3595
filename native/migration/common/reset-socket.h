/* Resets restored TCP connections whose peer did not survive a migration or a restart from a checkpoint. */
#pragma once

/*
 * Makes a socket that CRIU restored report a connection reset, as if the peer's machine had rebooted. Sockets
 * other than TCP are left unchanged. Uses no privilege, so the socket may be any socket that a user shares.
 */
void reset_socket(int fd);

/*
 * Makes a restored socket in a sandbox report a connection reset. Sends no packet, because the sandbox's
 * proxy would relay the packet to the home node. Uses TCP_REPAIR, with which a user who shares the socket can
 * bind to any port that is in use. The caller must therefore have verified that the socket belongs to the
 * network namespace of the user's own sandbox.
 */
void reset_sandbox_socket(int fd);
