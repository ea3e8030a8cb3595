/* Reads information about a process from /proc/PID. */
#include "base/process/proc.h"

#include "base/files/text-files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

long read_proc(pid_t pid, const char *file, char *text, size_t size) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", pid, file);
    return read_text(path, text, size);
}

const char *read_stat(pid_t pid, char *text, size_t size) {
    const char *end = read_proc(pid, "stat", text, size) <= 0 ? NULL : strrchr(text, ')');
    return end == NULL || end[1] != ' ' ? NULL : end + 2;
}

/* Returns a numeric field of /proc/PID/stat, or -1. Fields are numbered as in proc(5): the state is 3. */
static long long read_stat_field(pid_t pid, int number) {
    char text[1024];
    const char *field = read_stat(pid, text, sizeof text);
    for (int i = 3; i < number && field != NULL; i++) field = strchr(field + 1, ' ');
    return field == NULL ? -1 : strtoll(field, NULL, 10);
}

long long read_start_ticks(pid_t pid) {
    return read_stat_field(pid, 22);
}

long long read_code_address(pid_t pid) {
    return read_stat_field(pid, 26);
}

bool has_start_ticks(pid_t pid, long long ticks) {
    return ticks >= 0 && read_start_ticks(pid) == ticks;
}

bool is_signal_pending(pid_t pid, int signal_number) {
    char text[4096];
    const char *line = read_proc(pid, "status", text, sizeof text) <= 0 ? NULL : strstr(text, "\nShdPnd:");
    return line != NULL && (strtoull(line + strlen("\nShdPnd:"), NULL, 16) >> (signal_number - 1) & 1) != 0;
}

int descriptor_flags(pid_t pid, int fd) {
    char file[32], text[512];
    snprintf(file, sizeof file, "fdinfo/%d", fd);
    const char *line = read_proc(pid, file, text, sizeof text) <= 0 ? NULL : strstr(text, "flags:");
    return line == NULL ? 0 : (int)strtol(line + strlen("flags:"), NULL, 8);
}

ssize_t read_proc_link(int directory, const char *name, char *path, size_t size) {
    const ssize_t length = readlinkat(directory, name, path, size - 1);
    if (length >= 0) path[length] = '\0';
    return length;
}
