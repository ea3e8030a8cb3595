/* Whose work a change of the home's files is. */
#include "room/host/changer.h"

#include "lib/clock.h"
#include "lib/text-files.h"
#include "room/wire.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* All that a program starts is in its cgroup, bodies/PID.INCARNATION (agent/linux/cgroups.ts). */
static const char BODIES[] = "/krg/bodies/";
/* Too short for a number to become another thread's. */
static const long long BELIEVED_US = 20000;

enum { MOST_DEPTH = 64 }; /* of processes below each other */

static bool changes_files(const struct fuse_in_header *in) {
    switch (in->opcode) {
    case FUSE_OPEN:
        return (((const struct fuse_open_in *)(const void *)(in + 1))->flags & (O_ACCMODE | O_TRUNC)) != 0;
    case FUSE_SETATTR:
    case FUSE_FALLOCATE:
    case FUSE_COPY_FILE_RANGE:
    case FUSE_TMPFILE: return true;
    default: return has_attributes_behind(in->opcode);
    }
}

static uint32_t read_program(uint32_t thread) {
    char path[40], text[8192], *end;
    snprintf(path, sizeof path, "/proc/%u/cgroup", thread);
    if (read_text(path, text, sizeof text) < 0) return UNKNOWN_PROGRAM;
    const char *name = strstr(text, BODIES);
    if (name == NULL) return NO_PROGRAM;
    name += strlen(BODIES);
    while (name[0] == '@' && strchr(name, '/') != NULL) name = strchr(name, '/') + 1; /* for limits */
    uint32_t pid = (uint32_t)strtoul(name, &end, 10);
    /* What it has left behind when it ended or went on has a negative incarnation, and is in no save. */
    return end[0] == '.' && end[1] != '-' ? pid : NO_PROGRAM;
}

/* The process above this thread that is the program's first one, or a child of init; 0: one of them has just
 * ended. */
static uint32_t find_top(uint32_t thread, uint32_t program) {
    char path[40], text[512];
    for (int depth = 0; depth < MOST_DEPTH; depth++) {
        snprintf(path, sizeof path, "/proc/%u/status", thread);
        if (read_text(path, text, sizeof text) < 0) return 0;
        const char *own = strstr(text, "\nTgid:"), *above = strstr(text, "\nPPid:");
        if (own == NULL || above == NULL) return 0;
        uint32_t pid = (uint32_t)strtoul(own + 6, NULL, 10);
        thread = (uint32_t)strtoul(above + 6, NULL, 10);
        if (pid == program || thread <= 1) return pid;
        if (thread == program) return program;
    }
    return program;
}

/* What a program has left to itself, such as a daemon, is in its cgroup and in none of its saves: nobody
 * would do that work again. */
static uint32_t find_program(uint32_t thread) {
    uint32_t program = read_program(thread);
    if (program == NO_PROGRAM || program == UNKNOWN_PROGRAM || program == thread) return program;
    uint32_t top = find_top(thread, program) ?: find_top(thread, program);
    return top == program || (top != 0 && read_program(top) != program) ? program : NO_PROGRAM;
}

uint32_t changer_of(const struct fuse_in_header *in) {
    static uint32_t thread, program;
    static long long read_us;
    if (in->pid == 0 || !changes_files(in)) return NO_PROGRAM;
    if (in->pid != thread || now_us() - read_us > BELIEVED_US) {
        thread = in->pid;
        program = find_program(thread);
        read_us = now_us();
    }
    return program;
}
