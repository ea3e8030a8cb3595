/*
 * The query loop of `krg-user-files serve`, a long-lived helper that makes potentially blocking file system
 * calls for the agent. Reads queries from standard input and dispatches them by frame type.
 */
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

enum { MAX_QUERY_BYTES = 1 << 26, MAX_OUTPUT_BYTES = 65536, MAX_REPLY_BYTES = 4096 };

/* Reads the start of a child's output, and closes the file. Returns the number of bytes. */
static size_t collect_output(int file, char *buffer, size_t size) {
    ssize_t length = pread(file, buffer, size, 0);
    close(file);
    return length > 0 ? (size_t)length : 0;
}

/* Executes a command in a child, whose messages and replies are collected in files. */
static void query_run(const CommandCall *query, command_runner *run_command) {
    static char output[MAX_OUTPUT_BYTES], replies[MAX_REPLY_BYTES];
    int status, file = memfd_create("output", MFD_CLOEXEC), reply_file = memfd_create("replies", MFD_CLOEXEC);
    if (file < 0 || reply_file < 0) die(EXIT_REFUSED, "cannot create a file for the output: %m");
    if (fork_and_wait(&status)) {
        dup2(file, STDIN_FILENO); /* hides the agent's queries */
        dup2(reply_file, STDOUT_FILENO);
        dup2(file, STDERR_FILENO);
        run_command(query->name, &(struct frame){.payload = query->request.data, .size = query->request.len});
        exit(0);
    }
    output[collect_output(file, output, sizeof output - 1)] = '\0';
    size_t reply_bytes = collect_output(reply_file, replies, sizeof replies);
    print_result(CONTROL(command_result, .has_succeeded = status == 0, .output = output,
                         .replies = control_bytes(replies, reply_bytes)));
}

static void handle_query(const struct frame *frame, command_runner *runner) {
    void *query = NULL;
    switch (frame->type) {
    case FRAME_QUERY_SAME_FILES: query_same_files(query = UNPACK_OR_DIE(descriptor_groups, frame)); break;
    case FRAME_QUERY_DESCRIPTORS: query_descriptors(query = UNPACK_OR_DIE(descriptors_query, frame)); break;
    case FRAME_QUERY_PATHS: query_paths(query = UNPACK_OR_DIE(paths_query, frame)); break;
    case FRAME_QUERY_BOOT_ID: query_boot_id(); break;
    case FRAME_QUERY_PROC_FILES: query_proc_files(query = UNPACK_OR_DIE(proc_files_query, frame)); break;
    case FRAME_QUERY_TERMINAL: query_terminal(query = UNPACK_OR_DIE(expected_descriptor, frame)); break;
    case FRAME_QUERY_TIMESPECS: query_timespecs(query = UNPACK_OR_DIE(memory_addresses, frame)); break;
    case FRAME_QUERY_LOCK_NUMBERS:
        query_lock_numbers(query = UNPACK_OR_DIE(expected_descriptors, frame));
        break;
    case FRAME_QUERY_SOCKET_FILES:
        query_socket_files(query = UNPACK_OR_DIE(socket_files_query, frame));
        break;
    case FRAME_QUERY_RESIDENT: query_resident_ranges(query = UNPACK_OR_DIE(expected_processes, frame)); break;
    case FRAME_QUERY_UNIX_SOCKETS: query_unix_sockets(query = UNPACK_OR_DIE(expected_process, frame)); break;
    case FRAME_QUERY_OPTIONS: query_socket_options(query = UNPACK_OR_DIE(expected_descriptors, frame)); break;
    case FRAME_QUERY_WATCHES: query_watches(query = UNPACK_OR_DIE(watches_query, frame)); break;
    case FRAME_QUERY_RUN: query_run(query = UNPACK_OR_DIE(command_call, frame), runner); break;
    default: die(EXIT_USAGE, "unknown query %d", frame->type);
    }
    forget_verified_process();
    free_control(query);
}

void serve_queries(command_runner *runner) {
    static const unsigned char END[FRAME_HEADER_BYTES] = {1, 0, 0, 0, FRAME_QUERY_END};
    struct frame frame;
    setpriority(PRIO_PROCESS, 0, -20); /* the agent is waiting, and treats a late reply as a hang */
    compile_allowlists();
    while (receive_frame(STDIN_FILENO, MAX_QUERY_BYTES, &frame)) {
        handle_query(&frame, runner);
        fwrite(END, 1, sizeof END, stdout);
        if (fflush(stdout) != 0) return;
    }
}
