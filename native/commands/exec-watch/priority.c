/*
 * Part of krg-exec-watch: raises the scheduling priority of the main process and of the helper process that
 * reads execve arguments (memory-reader.c), because every execve on the node waits for krg-exec-watch.
 */
#include "base/process/daemon.h"
#include "commands/exec-watch/exec-watch.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

static const int REAL_TIME_PRIORITY = 1;

void raise_priority(void) {
    int priority = REAL_TIME_PRIORITY;
    syscall(SYS_sched_setscheduler, 0, SCHED_RR | SCHED_RESET_ON_FORK, &priority);
    raise_descriptor_limit();
}

void raise_thread_priority(pthread_t thread) {
    pthread_setschedparam(thread, SCHED_RR, &(struct sched_param){.sched_priority = REAL_TIME_PRIORITY});
}
