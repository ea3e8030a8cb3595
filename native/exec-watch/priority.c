/*
 * Part of krg-exec-watch: raises the scheduling priority of the main process and of the helper process that
 * reads execve arguments (memory-reader.c), because every execve on the node waits for krg-exec-watch.
 */
#include "exec-watch/exec-watch.h"
#include "lib/daemon.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

void raise_priority(void) {
    int priority = 1;
    syscall(SYS_sched_setscheduler, 0, SCHED_RR | SCHED_RESET_ON_FORK, &priority);
    raise_descriptor_limit();
}
