/*
 * Part of krg-exec-watch: examines a process that is blocked in execve(2), and the file being executed, to
 * decide whether the program may be launched on another node. The arguments and environment are read from the
 * process's memory.
 */
#include "commands/exec-watch/exec-watch.h"

#include "base/files/text-files.h"
#include "base/process/proc.h"

#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* More variables than any normal environment has. Further variables are ignored. */
enum { MAX_VARIABLES = 1024 };

bool is_interpreter(const char *name) {
    static const char *const interpreters[] = {"sh",      "dash",   "bash", "zsh",  "ksh",  "mksh",
                                               "busybox", "python", "perl", "ruby", "node", "php",
                                               "lua",     "tclsh",  "java", "env"};
    for (size_t i = 0; i < sizeof interpreters / sizeof *interpreters; i++) {
        size_t length = strlen(interpreters[i]);
        if (strncmp(name, interpreters[i], length) == 0 &&
            strspn(name + length, "0123456789.") == strlen(name + length))
            return true;
    }
    return false;
}

/* The argv and envp pointers that the process passed to execve(2). */
struct execve_arguments {
    unsigned long arguments, environment;
};

enum { MAX_SYSCALL_READS = 20, SYSCALL_RETRY_DELAY_US = 50 };

/*
 * Reads the execve arguments from /proc/PID/syscall. Returns false if the process is in a different system
 * call.
 *
 * The file has only the word "running" until the process has gone to sleep. On a preemptible kernel, the
 * fanotify event wakes this real-time process first, so this function yields the CPU and reads again.
 */
static bool read_execve_arguments(pid_t pid, struct execve_arguments *command) {
    char text[256];
    long number;
    for (int reads = 0; reads < MAX_SYSCALL_READS; reads++) {
        if (read_proc(pid, "syscall", text, sizeof text) <= 0) return false;
        if (strncmp(text, "running", strlen("running")) != 0) break;
        usleep(SYSCALL_RETRY_DELAY_US);
    }
    return sscanf(text, "%ld %*x %lx %lx", &number, &command->arguments, &command->environment) == 3 &&
           number == SYS_execve;
}

static int open_memory_of(pid_t pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/mem", pid);
    return open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
}

static const char WHITESPACE[] = " \t\n", WORD_DELIMITERS[] = " \t\n;&|<>()`";

/*
 * Appends the base name of the first command in a shell command line, skipping leading variable assignments.
 */
static void append_shell_command(char name[NAME_BYTES], const char *text) {
    for (int tries = 0; tries < 8; tries++) {
        text += strspn(text, WHITESPACE);
        size_t length = strcspn(text, WORD_DELIMITERS);
        const char *equals = memchr(text, '=', length);
        if (equals == NULL) {
            const char *start = text;
            for (const char *at = text; at < text + length; at++)
                if (*at == '/') start = at + 1;
            return append_to_name(name, start, (size_t)(text + length - start));
        }
        text += length;
    }
}

static size_t read_string(int memory, unsigned long address, char *text, size_t size) {
    ssize_t count = address == 0 ? 0 : pread(memory, text, size - 1, (off_t)address);
    text[count < 0 ? 0 : count] = '\0';
    return strlen(text);
}

/* For a shell or interpreter, appends the command or script to `name`: "dash" becomes "dash:gcc". */
static void append_interpreter_target(pid_t pid, const struct execve_arguments *command,
                                      char name[NAME_BYTES]) {
    char text[256];
    unsigned long arguments[8] = {0};
    if (!is_interpreter(name)) return;
    append_to_name(name, ":", 1);
    int memory = open_memory_of(pid);
    if (memory < 0) return;
    if (pread(memory, arguments, sizeof arguments - sizeof *arguments, (off_t)command->arguments) < 0)
        arguments[1] = 0;
    bool is_shell_command = false;
    for (int i = 1; arguments[0] != 0 && arguments[i] != 0; i++) {
        if (read_string(memory, arguments[i], text, sizeof text) == 0) break;
        if (*text != '-') {
            if (is_shell_command) append_shell_command(name, text);
            else append_to_name(name, base_name(text), strlen(base_name(text)));
            break;
        }
        is_shell_command = strchr(text, 'c') != NULL;
    }
    close(memory);
}

static bool stat_task_directory(pid_t pid, struct stat *status) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    return stat(path, status) == 0;
}

bool read_process_uid(pid_t pid, uid_t *user) {
    struct stat status;
    if (!stat_task_directory(pid, &status)) return false;
    *user = status.st_uid;
    return true;
}

bool is_single_threaded(pid_t pid) {
    struct stat status;
    return stat_task_directory(pid, &status) && status.st_nlink == 3;
}

static bool is_inherited(pid_t pid, int fd) {
    int flags = descriptor_flags(pid, fd);
    return flags != 0 && (flags & O_CLOEXEC) == 0;
}

/*
 * Returns whether the process inherits the jobserver descriptor named in MAKEFLAGS. make passes that
 * descriptor only to commands that it expects to be recursive makes. From version 4.4, make instead gives
 * every command the path of a FIFO. Only other makes use the FIFO, and the agent keeps those local by name
 * (`balance.start_at_home`).
 */
static bool has_jobserver_fd(pid_t pid, const char *flags) {
    const char *jobs = strstr(flags, "--jobserver-auth=");
    int fd = -1;
    return jobs != NULL && sscanf(jobs, "--jobserver-auth=%d", &fd) == 1 && fd >= 0 && is_inherited(pid, fd);
}

/*
 * Returns whether the process takes part in a make jobserver. Such a process stays local: its children are
 * placed individually, and a job token taken to another node could be lost.
 */
static bool uses_jobserver(pid_t pid, const struct execve_arguments *command) {
    static unsigned long variables[MAX_VARIABLES + 1];
    static char text[4096];
    int memory = open_memory_of(pid);
    bool found = false;
    if (memory < 0) return false;
    ssize_t size =
        pread(memory, variables, sizeof variables - sizeof *variables, (off_t)command->environment);
    variables[size < 0 ? 0 : size / (ssize_t)sizeof *variables] = 0;
    for (const unsigned long *next = variables; *next != 0 && !found; next++) {
        char start[11] = "";
        if (pread(memory, start, 10, (off_t)*next) < 10 || strcmp(start, "MAKEFLAGS=") != 0) continue;
        found = read_string(memory, *next, text, sizeof text) > 0 && has_jobserver_fd(pid, text);
    }
    close(memory);
    return found;
}

bool inspect_execve(pid_t pid, enum file_kind kind, char name[NAME_BYTES]) {
    struct execve_arguments command;
    if (!read_execve_arguments(pid, &command)) return false;
    if (kind == KIND_PROGRAM) append_interpreter_target(pid, &command, name);
    return should_query_agent(name) && !uses_jobserver(pid, &command);
}

/* Checks on a process that is about to execute a file, and on that file. */

/* The bit of the krg capability that allows remote exec, as defined in proto/capabilities.ts. */
static const unsigned DISTANT_FORK = 1U << 2;

/*
 * krg encodes a process's capabilities in the name of its cgroup (proto/capability-cgroup.ts). The agent, not
 * this function, verifies that root created the cgroup.
 */
bool has_distant_fork(pid_t pid) {
    char path[64], text[4096];
    unsigned effective, permitted, inheritable_effective, inheritable, locked;
    int owner, used = 0;
    snprintf(path, sizeof path, "/proc/%d/cgroup", pid);
    if (read_text(path, text, sizeof text) <= 0) return false;
    const char *line = strncmp(text, "0::", 3) == 0 ? text : strstr(text, "\n0::");
    const char *name = line == NULL ? NULL : strrchr(line, '/'); /* the cgroup v2 line is the last line */
    if (name == NULL) return false;
    if (sscanf(name, "/e%o.p%o.d%o.i%o.l%u%n", &effective, &permitted, &inheritable_effective, &inheritable,
               &locked, &used) != 5 ||
        locked != 0)
        return false;
    const char *at = strchr(name + used, '@');
    if (at == NULL || sscanf(at, "@%d", &owner) != 1) return false;
    return ((owner == pid ? effective : inheritable_effective & inheritable) & DISTANT_FORK) != 0;
}

const char *base_name(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

bool is_krgrun(pid_t pid) {
    char path[64], link[PATH_MAX];
    snprintf(path, sizeof path, "/proc/%d/exe", pid);
    ssize_t length = readlink(path, link, sizeof link - 1);
    if (length <= 0) return false;
    link[length] = '\0';
    return strcmp(base_name(link), "krgrun") == 0;
}

void append_to_name(char name[NAME_BYTES], const char *text, size_t length) {
    size_t at = strlen(name);
    for (size_t i = 0; i < length && at < NAME_BYTES - 1; i++)
        name[at++] = text[i] > ' ' && text[i] < 127 ? text[i] : '_';
    name[at] = '\0';
}

void read_file_name(int fd, char name[NAME_BYTES]) {
    char path[64], link[PATH_MAX];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(path, link, sizeof link - 1);
    link[length < 0 ? 0 : length] = '\0';
    name[0] = '\0';
    append_to_name(name, base_name(link), strlen(base_name(link)));
    if (name[0] == '\0') append_to_name(name, "?", 1);
}

enum file_kind classify_executable(int fd) {
    Elf64_Ehdr header = {.e_type = ET_NONE};
    struct stat status;
    ssize_t size = pread(fd, &header, sizeof header, 0);
    if (fstat(fd, &status) != 0 || (status.st_mode & (S_ISUID | S_ISGID)) != 0 ||
        fgetxattr(fd, "security.capability", NULL, 0) > 0)
        return KIND_OTHER;
    if (size > 2 && memcmp(&header, "#!", 2) == 0) return KIND_SCRIPT;
    bool is_native_elf = size == sizeof header && memcmp(header.e_ident, ELFMAG, SELFMAG) == 0 &&
                         header.e_ident[EI_CLASS] == ELFCLASS64 && header.e_machine == EM_X86_64;
    return is_native_elf ? KIND_PROGRAM : KIND_OTHER;
}
