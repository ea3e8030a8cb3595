/* Connections whose other end was left behind. */
#pragma once

/* Whoever has this socket, "PID:DESCRIPTOR", which CRIU has made, finds his connection reset, as by a machine
 * that was started anew. Nothing changes of one that is not of TCP. */
void reset_process_socket(const char *text);
