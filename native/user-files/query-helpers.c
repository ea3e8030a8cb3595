/*
 * Helpers for the queries and commands of krg-user-files: open a process, print a result, and run a handler
 * in a child process.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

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

static void print_frame(enum frame_type type, const void *message) {
    size_t size;
    unsigned char header[FRAME_HEADER_BYTES], *payload = pack_control(message, &size);
    write_u8(write_u32(header, (uint32_t)(1 + size)), (uint8_t)type);
    fwrite(header, 1, sizeof header, stdout);
    fwrite(payload, 1, size, stdout);
    free(payload);
}

void print_result(const void *message) {
    print_frame(FRAME_QUERY_RESULT, message);
}

void print_reply(const void *message) {
    print_frame(FRAME_HELPER_REPLY, message);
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
