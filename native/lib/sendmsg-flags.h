/*
 * The flags of the sendmsg(2) calls in krg's libraries. A seccomp filter cannot read the destination of such
 * a call, but can insist on these flags. With MSG_PROBE, a UDP or ping socket sends nothing. Unix and TCP
 * sockets ignore that flag. Without MSG_FASTOPEN, a TCP socket ignores the destination.
 */
#pragma once
#include <sys/socket.h>

enum { SENDMSG_FLAGS = MSG_DONTWAIT | MSG_NOSIGNAL | MSG_PROXY /* the kernel's name is MSG_PROBE */ };
