/*
 * krg-user-files: what the agent must know of the files of users, and must not find out by itself.
 *   krg-user-files answer           answers questions from its input, one after the other (files/answer.c)
 *   krg-user-files append PID FD    writes through that open file go to the end of the file from now on,
 * which it says in a line; no longer when it reads one krg-user-files locks TO FROM LOCK...  hands over locks
 * of programs that are moved (files/files.h) krg-user-files take DATABASE..., share DATABASE...  keeps others
 * from one, or not any more (files/files.h) krg-user-files forget PID...    lets frozen copies of processes
 * end unheard (files/files.h) krg-user-files lend TO UNIT SOCKET...         and of a unit that is moved its
 * sockets, krg-user-files leave TO UNIT SOCKET...        when it leaves a host, krg-user-files pass FROM TO
 * UNIT              when it goes on, krg-user-files connect SOCKET LOCAL REMOTE... where it has come,
 *   krg-user-files options SOCKET OPTIONS...      with options,
 *   krg-user-files bring TO UNIT SOCKET...        to services in /run, too;
 *   krg-user-files disconnect SOCKET...           those that lead to a log
 *   krg-user-files cut USER INODE:SIZE:FILE...    cuts files back with the rights of that user
 * (UID:GID:GROUP,...) krg-user-files keep USER DIRECTORY FILE...             copies those of a program that
 * is saved, krg-user-files copy USER DIRECTORY SIZE:FILE...        or stands still for that, and
 *   krg-user-files make USER DIRECTORY MODE:SIZE:FILE...   makes those again that are gone
 *   krg-user-files fetch PID UID GID              reads ranges of files for a program that will need them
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

static int copy_descriptor_or_die(const char *pid_text, const char *number_text) {
    long pid, number;
    if (!parse_number(pid_text, 1, 4194304, &pid) || !parse_number(number_text, 0, INT32_MAX, &number))
        die(EXIT_USAGE, "expected a PID and a descriptor");
    int fd = copy_descriptor(pid, number);
    if (fd < 0)
        die(EXIT_REFUSED, "cannot get descriptor %ld of process %ld: %s", number, pid, strerror(errno));
    return fd;
}

static void force_append_mode(const char *pid, const char *number) {
    char byte;
    int fd = copy_descriptor_or_die(pid, number);
    if (!set_append(fd, true)) die(EXIT_REFUSED, "cannot change the file's flags: %s", strerror(errno));
    if (puts("appending") < 0 || fflush(stdout) != 0) die(EXIT_REFUSED, "cannot write to stdout");
    /* An agent that has died cannot say whether a deputy needs it. */
    if (read(STDIN_FILENO, &byte, 1) == 1) set_append(fd, false);
}

static void run_prefetch(char *const *numbers) {
    long pid, uid, gid;
    if (!parse_number(numbers[0], 1, 4194304, &pid) || !parse_number(numbers[1], 0, UINT32_MAX, &uid) ||
        !parse_number(numbers[2], 0, UINT32_MAX, &gid))
        die(EXIT_USAGE, "expected a PID, a UID and a GID");
    prefetch_files(pid, (unsigned)uid, (unsigned)gid);
}

static uint32_t parse_tree_pid(const char *text) {
    long tree_pid;
    if (!parse_number(text, 1, UINT32_MAX, &tree_pid)) die(EXIT_USAGE, "invalid root PID %s", text);
    return (uint32_t)tree_pid;
}

void run_command(int argc, char **argv) {
    if (argc == 2 && strcmp(argv[1], "serve") == 0) {
        serve_queries();
    } else if (argc == 4 && strcmp(argv[1], "append") == 0) {
        force_append_mode(argv[2], argv[3]);
    } else if (argc > 4 && strcmp(argv[1], "locks") == 0) {
        hand_over_locks(argv[2], argv[3], argv + 4);
    } else if (argc > 2 && (strcmp(argv[1], "lock-exclusive") == 0 || strcmp(argv[1], "lock-shared") == 0)) {
        set_lmdb_exclusive(strcmp(argv[1], "lock-exclusive") == 0, argv + 2);
    } else if (argc > 2 && strcmp(argv[1], "clear-robust-lists") == 0) {
        clear_robust_lists(argv + 2);
    } else if (argc > 4 && strcmp(argv[1], "hand-over-local") == 0) {
        hand_over_sockets(argv[2], parse_tree_pid(argv[3]), argv + 4, false);
    } else if (argc > 4 &&
               (strcmp(argv[1], "hand-over-remote") == 0 || strcmp(argv[1], "hand-over-services") == 0)) {
        hand_over_sockets(argv[2], parse_tree_pid(argv[3]), argv + 4, true);
    } else if (argc == 5 && strcmp(argv[1], "forward") == 0) {
        forward_sockets(argv[2], argv[3], parse_tree_pid(argv[4]));
    } else if (argc > 2 && strcmp(argv[1], "disconnect") == 0) {
        disconnect_sockets(argv + 2);
    } else if (argc > 4 && strcmp(argv[1], "connect") == 0) {
        reconnect_sockets(argv + 2, (size_t)argc - 2);
    } else if (argc > 3 && strcmp(argv[1], "options") == 0) {
        set_socket_options(argv + 2, (size_t)argc - 2);
    } else if (argc > 3 && strcmp(argv[1], "truncate") == 0) {
        truncate_files(argv[2], argv + 3);
    } else if (argc > 4 && strcmp(argv[1], "backup") == 0) {
        back_up_files(argv[2], argv[3], argv + 4);
    } else if (argc > 4 && strcmp(argv[1], "snapshot") == 0) {
        snapshot_files(argv[2], argv[3], argv + 4);
    } else if (argc > 4 && strcmp(argv[1], "recreate") == 0) {
        recreate_files(argv[2], argv[3], argv + 4);
    } else if (argc > 5 && strcmp(argv[1], "save-temporary") == 0) {
        archive_temp_files(argv[2], argv[3], atoll(argv[4]), argv + 5);
    } else if (argc == 5 && strcmp(argv[1], "restore-temporary") == 0) {
        restore_temp_files(argv[2], argv[3], argv[4]);
    } else if (argc == 5 && strcmp(argv[1], "prefetch") == 0) {
        run_prefetch(argv + 2);
    } else {
        die(EXIT_USAGE,
            "usage: krg-user-files COMMAND ARGS..., where COMMAND is serve, append, locks, lock-exclusive, lock-shared, clear-robust-lists, hand-over-local, hand-over-remote, hand-over-services, forward, connect, options, disconnect, truncate, backup, snapshot, recreate, save-temporary, restore-temporary or prefetch");
    }
}

int main(int argc, char **argv) {
    program_name = "krg-user-files";
    run_command(argc, argv);
    return fflush(stdout) == 0 ? 0 : EXIT_REFUSED;
}
