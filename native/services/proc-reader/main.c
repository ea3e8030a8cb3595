/*
 * krg-proc-reader: reads files, links and directories in /proc/PID for the agent (krgd), which abandons the
 * reader if a read blocks. addon.c is the agent's side, and explains why a read can block.
 *
 * Requests arrive on stdin, and replies leave on stdout; see protocol.h. The program exits when the agent has
 * closed either pipe. The program parses none of the data.
 */
#include "services/proc-reader/protocol.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { MAX_NAMES = 4096 }; /* of a directory */

/* Reads a single-record file. Returns the length, or a negative errno. */
static ssize_t read_file(const char *path, char *text, size_t capacity) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return -errno;
    ssize_t length = read(file, text, capacity);
    if (length < 0) length = -errno;
    close(file);
    return length;
}

static ssize_t read_link(const char *path, char *text, size_t capacity) {
    ssize_t length = readlink(path, text, capacity);
    return length < 0 ? -errno : length;
}

/* Writes the first names of a directory, each followed by a space. */
static ssize_t read_directory(const char *path, char *text, size_t capacity) {
    DIR *directory = opendir(path);
    if (directory == NULL) return -errno;
    size_t length = 0, count = 0;
    for (const struct dirent *entry;
         count < MAX_NAMES && capacity - length > NAME_MAX + 1 && (entry = readdir(directory)) != NULL;) {
        if (entry->d_name[0] == '.') continue;
        length += (size_t)snprintf(text + length, capacity - length, "%s ", entry->d_name);
        count++;
    }
    closedir(directory);
    return (ssize_t)length;
}

/* Writes the mode of a link as a decimal number. */
static ssize_t read_mode(const char *path, char *text, size_t capacity) {
    struct stat status;
    return lstat(path, &status) != 0 ? -errno : snprintf(text, capacity, "%u", status.st_mode);
}

static void read_entries(struct request *request, struct reply *reply) {
    static ssize_t (*const READERS[KIND_COUNT])(const char *, char *, size_t) = {read_file, read_link,
                                                                                 read_directory, read_mode};
    /* A file or directory gets the whole buffer. */
    const int max_count = request->kind == KIND_FILE || request->kind == KIND_DIRECTORY ? 1 : MAX_ENTRIES;
    const size_t capacity = MAX_RESULT_BYTES / (size_t)max_count - sizeof(int32_t);
    char *rest = NULL, *end = reply->result;
    char *path = strtok_r(request->paths, " ", &rest);
    for (int count = 0; path != NULL && count < max_count; count++, path = strtok_r(NULL, " ", &rest)) {
        int32_t length = (int32_t)READERS[request->kind](path, end + sizeof length, capacity);
        memcpy(end, &length, sizeof length);
        end += sizeof length + (length > 0 ? (size_t)length : 0);
    }
    reply->result_bytes = (uint32_t)(end - reply->result);
}

static bool send_reply(const struct reply *reply) {
    const size_t size = offsetof(struct reply, result) + reply->result_bytes;
    for (size_t sent = 0; sent < size;) {
        ssize_t count = write(STDOUT_FILENO, (const char *)reply + sent, size - sent);
        if (count < 0) return false;
        sent += (size_t)count;
    }
    return true;
}

static void ignore_signal(int number) {
    (void)number;
}

int main(void) {
    static struct request request;
    static struct reply reply;
    /* An abandoned reader can outlive the agent, and must not keep the agent's files open. */
    syscall(SYS_close_range, STDERR_FILENO, ~0U, 0);
    /* The addon sends SIGCONT. Only a signal with a handler ends the last close of a lingering socket. */
    sigaction(SIGCONT, &(struct sigaction){.sa_handler = ignore_signal, .sa_flags = SA_RESTART}, NULL);
    while (read(STDIN_FILENO, &request, sizeof request) > (ssize_t)sizeof request.kind) {
        request.paths[sizeof request.paths - 1] = '\0';
        if (request.kind >= KIND_COUNT) return 1;
        read_entries(&request, &reply);
        if (!send_reply(&reply)) break;
    }
    return 0;
}
