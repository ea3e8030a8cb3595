/*
 * krg-user-files: accesses users' files and processes on behalf of the agent (krgd). The agent avoids
 * doing this itself, because an access can hang or may need the user's credentials.
 *
 * The only argument is `serve`, which answers queries from standard input (queries.c), or the name of a
 * command. A command reads its request from standard input, unless `serve` runs the command for QUERY_RUN.
 * docs/reference/native-protocol.md lists the commands.
 */
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void run_command(const char *name, const struct frame *frame) {
    void *request = NULL;
#define IS(command) (strcmp(name, command) == 0)
#define REQUEST(type) (request = frame == NULL ? READ_REQUEST(type) : UNPACK_OR_DIE(type, frame))
    if (IS("share")) share_files(REQUEST(shared_files));
    else if (IS("locks")) hand_over_locks(REQUEST(lock_handover));
    else if (IS("clear-robust-lists")) clear_robust_lists(REQUEST(expected_processes));
    else if (IS("semaphore-user")) find_semaphore_user(REQUEST(semaphore_search));
    else if (IS("hand-over-local")) hand_over_sockets(REQUEST(socket_handover), false);
    else if (IS("hand-over-remote")) hand_over_sockets(REQUEST(socket_handover), true);
    else if (IS("hand-over-services")) hand_over_sockets(REQUEST(socket_handover), true);
    else if (IS("forward")) forward_sockets(REQUEST(socket_forwarding));
    else if (IS("disconnect")) disconnect_sockets(REQUEST(expected_descriptors));
    else if (IS("connect")) reconnect_sockets(REQUEST(socket_reconnection));
    else if (IS("options")) set_socket_options(REQUEST(socket_settings));
    else if (IS("truncate")) truncate_file(REQUEST(truncate_request));
    else if (IS("backup")) back_up_files(REQUEST(file_backup));
    else if (IS("snapshot")) snapshot_files(REQUEST(sized_files));
    else if (IS("recreate")) recreate_files(REQUEST(file_recreation));
    else if (IS("flush")) flush_files(REQUEST(file_flush));
    else if (IS("verify")) verify_files(REQUEST(sized_files));
    else if (IS("prefetch")) prefetch_files(REQUEST(prefetch_target));
    else
        die(EXIT_USAGE,
            "usage: krg-user-files COMMAND, where COMMAND is serve, share, locks, clear-robust-lists, semaphore-user, hand-over-local, hand-over-remote, hand-over-services, forward, connect, options, disconnect, truncate, backup, snapshot, recreate, flush, verify or prefetch");
    free_control(request);
}

int main(int argc, char **argv) {
    const char *name = argc == 2 ? argv[1] : "";
    program_name = "krg-user-files";
    if (IS("serve")) serve_queries(run_command);
    else run_command(name, NULL);
    return fflush(stdout) == 0 ? 0 : EXIT_REFUSED;
}
