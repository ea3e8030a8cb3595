/*
 * The query loop of `krg-user-files serve`, a long-lived helper that makes potentially blocking file system
 * calls for the agent. Reads queries from standard input and dispatches them by name. Each query and each
 * reply is a list of NUL-terminated strings, ended by an empty string.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

static command_runner *run_command; /* set by serve_queries() */

static void query_run_command(void);

static const struct {
    const char *name;
    void (*handle_query)(void);
} QUERIES[] = {
    {"same-files", query_same_files},
    {"descriptors", query_descriptors},
    {"files", query_files},
    {"root-opened", query_root_opened_files},
    {"boot-id", query_boot_id},
    {"proc-files", query_proc_files},
    {"terminals", query_terminals},
    {"timespecs", query_timespecs},
    {"locks", query_lock_numbers},
    {"sockets", query_socket_files},
    {"resident", query_resident_ranges},
    {"unix", query_unix_sockets},
    {"options", query_socket_options},
    {"run", query_run_command},
};

/*
 * The `run` query: executes a command line of krg-user-files in a child. Each argument has a "=" prefix,
 * because an empty string would end the query. The reply is the command's output, followed by "0" on success.
 */
static void query_run_command(void) {
    size_t count;
    int status;
    char **args = read_args(&count);
    if (fork_and_wait(&status)) {
        dup2(STDOUT_FILENO, STDERR_FILENO);
        for (size_t i = 0; i < count; i++) args[i]++;
        run_command((int)count, args);
        exit(0);
    }
    if (status == 0) putchar('0');
    putchar('\0');
    while (count > 0) free(args[--count]);
    free(args);
}

static void handle_query(const char *name) {
    for (size_t i = 0; i < sizeof QUERIES / sizeof *QUERIES; i++)
        if (strcmp(name, QUERIES[i].name) == 0) return QUERIES[i].handle_query();
    die(EXIT_USAGE, "unknown query %s", name);
}

void serve_queries(command_runner *runner) {
    run_command = runner;
    setpriority(PRIO_PROCESS, 0, -20); /* the agent is waiting, and treats a late reply as a hang */
    for (const char *name; (name = next_arg()) != NULL;) {
        handle_query(name);
        putchar('\0');
        if (fflush(stdout) != 0) return;
    }
}
