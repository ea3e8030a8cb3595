/*
 * krg-user-files: accesses users' files and processes on behalf of the agent (krgd). The agent avoids
 * doing this itself, because an access can hang or may need the user's credentials. See user-files.h for the
 * argument formats. USER is UID:GID:GROUP,... and TREE is the root PID of a process tree.
 *
 *   serve                                      answer queries from standard input (queries.c)
 *   append PID:FD                              set O_APPEND, print "appending"; clear the flag on any input
 *   locks TO FROM [--writable PATH...] LOCK... hand over the file locks of migrating processes
 *   clear-robust-lists PID...                  clear the robust futex lists of frozen processes
 *   semaphore-user ,PID,..., SET...            print a PID that last changed a System V semaphore
 *   ipc-objects PID                            print a kind of object in a process's IPC namespace
 *   hand-over-local TO TREE SOCKET...          hand a migrating tree's sockets to krg-netproxy at home
 *   hand-over-remote TO TREE SOCKET...         hand over the sockets of a tree that leaves a remote node
 *   forward FROM TO TREE                       move a tree's sockets from one krg-netproxy to the next
 *   hand-over-services TO TREE SOCKET...       reconnect restored sockets to services in /run
 *   connect HOLDER SOCKET LOCAL REMOTE...       reconnect restored network sockets
 *   options SOCKET OPTIONS...                  set the socket options that CRIU does not restore
 *   disconnect SOCKET...                       disconnect syslog sockets
 *   truncate USER INODE:SIZE:FILE...           truncate files
 *   backup USER DIRECTORY FIRST FILE...        back up files for a checkpoint, numbered from FIRST
 *   snapshot USER DIRECTORY SIZE:FILE...       snapshot the files of a frozen tree
 *   recreate USER DIRECTORY FIRST MODE:SIZE:FILE...
 *                                              recreate missing files from their backups
 *   flush USER FILE...                         write the data of files to disk
 *   verify USER DIRECTORY FIRST SIZE:FILE...   check that files still start with their backups
 *   prefetch HOLDER UID GID                    prefetch file ranges into the page cache
 */
#include "lib/append-mode.h"
#include "lib/errors.h"
#include "lib/text-files.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void force_append_mode(const char *argument) {
    char byte;
    long pid, number;
    if (sscanf(argument, "%ld:%ld", &pid, &number) != 2) die(EXIT_USAGE, "expected a PID and a descriptor");
    int fd = copy_verified_descriptor(pid, number, argument);
    if (fd < 0) die(EXIT_REFUSED, "%s", failure());
    confine_command(OPEN_DESCRIPTORS);
    if (!set_append(fd, true)) die(EXIT_REFUSED, "cannot change the file's flags: %s", strerror(errno));
    if (puts("appending") < 0 || fflush(stdout) != 0) die(EXIT_REFUSED, "cannot write to stdout");
    /*
     * End of input means that the agent died. O_APPEND then stays set, because a deputy (the relay that
     * replaces a migrated process) may depend on the flag.
     */
    if (read(STDIN_FILENO, &byte, 1) == 1) set_append(fd, false);
}

static void run_prefetch(char *const *args) {
    long uid, gid;
    if (!parse_number(args[1], 0, UINT32_MAX, &uid) || !parse_number(args[2], 0, UINT32_MAX, &gid))
        die(EXIT_USAGE, "expected a UID and a GID");
    prefetch_files(args[0], (unsigned)uid, (unsigned)gid);
}

static uint32_t parse_tree_pid(const char *text) {
    long tree_pid;
    if (!parse_number(text, 1, UINT32_MAX, &tree_pid)) die(EXIT_USAGE, "invalid root PID %s", text);
    return (uint32_t)tree_pid;
}

static size_t parse_backup_number(const char *text) {
    long number;
    if (!parse_number(text, 0, INT32_MAX, &number)) die(EXIT_USAGE, "invalid backup number %s", text);
    return (size_t)number;
}

static void run_command(int argc, char **argv) {
    if (argc == 2 && strcmp(argv[1], "serve") == 0) {
        serve_queries(run_command);
    } else if (argc == 3 && strcmp(argv[1], "append") == 0) {
        force_append_mode(argv[2]);
    } else if (argc > 4 && strcmp(argv[1], "locks") == 0) {
        hand_over_locks(argv[2], argv[3], argv + 4);
    } else if (argc > 2 && strcmp(argv[1], "clear-robust-lists") == 0) {
        clear_robust_lists(argv + 2);
    } else if (argc > 3 && strcmp(argv[1], "semaphore-user") == 0) {
        find_semaphore_user(argv[2], argv + 3);
    } else if (argc == 3 && strcmp(argv[1], "ipc-objects") == 0) {
        print_ipc_object(argv[2]);
    } else if (argc > 4 && strcmp(argv[1], "hand-over-local") == 0) {
        hand_over_sockets(argv[2], parse_tree_pid(argv[3]), argv + 4, false);
    } else if (argc > 4 &&
               (strcmp(argv[1], "hand-over-remote") == 0 || strcmp(argv[1], "hand-over-services") == 0)) {
        hand_over_sockets(argv[2], parse_tree_pid(argv[3]), argv + 4, true);
    } else if (argc == 5 && strcmp(argv[1], "forward") == 0) {
        forward_sockets(argv[2], argv[3], parse_tree_pid(argv[4]));
    } else if (argc > 2 && strcmp(argv[1], "disconnect") == 0) {
        disconnect_sockets(argv + 2, (size_t)argc - 2);
    } else if (argc > 5 && strcmp(argv[1], "connect") == 0) {
        reconnect_sockets(argv[2], argv + 3, (size_t)argc - 3);
    } else if (argc > 3 && strcmp(argv[1], "options") == 0) {
        set_socket_options(argv + 2, (size_t)argc - 2);
    } else if (argc > 3 && strcmp(argv[1], "truncate") == 0) {
        truncate_files(argv[2], argv + 3);
    } else if (argc > 5 && strcmp(argv[1], "backup") == 0) {
        back_up_files(argv[2], argv[3], parse_backup_number(argv[4]), argv + 5);
    } else if (argc > 4 && strcmp(argv[1], "snapshot") == 0) {
        snapshot_files(argv[2], argv[3], argv + 4);
    } else if (argc > 5 && strcmp(argv[1], "recreate") == 0) {
        recreate_files(argv[2], argv[3], parse_backup_number(argv[4]), argv + 5);
    } else if (argc > 3 && strcmp(argv[1], "flush") == 0) {
        flush_files(argv[2], argv + 3);
    } else if (argc > 5 && strcmp(argv[1], "verify") == 0) {
        verify_files(argv[2], argv[3], parse_backup_number(argv[4]), argv + 5);
    } else if (argc == 5 && strcmp(argv[1], "prefetch") == 0) {
        run_prefetch(argv + 2);
    } else {
        die(EXIT_USAGE,
            "usage: krg-user-files COMMAND ARGS..., where COMMAND is serve, append, locks, clear-robust-lists, semaphore-user, ipc-objects, hand-over-local, hand-over-remote, hand-over-services, forward, connect, options, disconnect, truncate, backup, snapshot, recreate, flush, verify or prefetch");
    }
}

int main(int argc, char **argv) {
    program_name = "krg-user-files";
    run_command(argc, argv);
    return fflush(stdout) == 0 ? 0 : EXIT_REFUSED;
}
