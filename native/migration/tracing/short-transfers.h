/*
 * Continues a system call that a freeze or a ptrace stop has ended with a short count.
 *
 * The kernel restarts an interrupted call only if the call has transferred nothing. A blocked write(2) that
 * has made progress returns its partial count instead, although the program has received no signal, and a
 * program that ignores the count loses data.
 */
#pragma once
#include <sys/types.h>
#include <sys/user.h>

/*
 * If the stopped, traced thread is about to return a short count, changes `registers` so that the thread
 * transfers the rest and returns the total, as call-stub.h describes.
 *
 * Covers write, writev, sendto, sendmsg, sendfile to a stream socket, recvfrom and recvmsg with MSG_WAITALL,
 * getrandom, and a read of /dev/zero or of a random device.
 */
void continue_short_transfer(pid_t tid, struct user_regs_struct *registers);
