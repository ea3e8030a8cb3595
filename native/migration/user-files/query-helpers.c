/*
 * Helpers for the queries and commands of krg-user-files: open a process, print a result, and run a handler
 * in a child process.
 */
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

bool open_expected_process(struct process_handle *process, const ExpectedProcess *expected) {
    return open_process(process, to_process_ref(expected));
}

void print_result(const void *message) {
    print_control(FRAME_QUERY_RESULT, message);
}

void require_entries(size_t count) {
    if (count == 0) die(EXIT_USAGE, "the list in the request is empty");
}

bool fork_and_wait(int *status) {
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL); /* if the agent kills a hung parent, the child dies too */
        return true;
    }
    *status = -1;
    while (child > 0 && waitpid(child, status, 0) < 0 && errno == EINTR) continue;
    return false;
}

bool fork_for_results(const char *action) {
    int status;
    if (fork_and_wait(&status)) return true;
    if (status != 0) die(EXIT_REFUSED, "%s failed or was interrupted", action);
    return false;
}
