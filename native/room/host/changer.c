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

uint32_t changer_of(const struct fuse_in_header *in) {
    static uint32_t thread, program;
    static long long read_us;
    if (in->pid == 0 || !changes_files(in)) return NO_PROGRAM;
    if (in->pid != thread || now_us() - read_us > BELIEVED_US) {
        thread = in->pid;
        program = read_program(thread);
        read_us = now_us();
    }
    return program;
}
