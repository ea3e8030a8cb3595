/* The memory of running processes, copied in rounds: each has what was written since the one before it. */
#pragma once
#include "lib/ranges.h"
#include "precopy/hashes.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* In place of a place in a file: the page is as it was in the save before, and not copied. */
#define UNCHANGED_PAGE (1ULL << 63)

struct round {
    int pages;             /* its pages-PID.img */
    uint64_t bytes;        /* of that */
    struct ranges written; /* by address; the source is the place in the file, or AS_BEFORE and the address */
};

struct tracked_process {
    uint32_t pid; /* in the images */
    pid_t outer_pid;
    int tracker; /* -1: its memory is CRIU's */
    struct hashes previous;
    bool keeps_first_round; /* its first round, as the parent of its images */
    struct round *rounds;
    int count;
    char *smaps;          /* as it was last looked at; NULL: not yet */
    struct ranges copied; /* is in some round */
    struct ranges
        precopied; /* once it is frozen: is as it was when it was copied, so that CRIU need not write it */
};

/* Copies what was written since the last round into the directory NUMBER of `folder`, with a pagemap that
 * builds on the round before. False after fail(). */
bool round_copy(struct tracked_process *process, int dir_fd, int number);

/* Of a frozen member: fills `ahead`. */
bool round_finish(struct tracked_process *process);

/* Of a running member: nobody is told of what it writes any more. */
void stop_tracking(struct tracked_process *process);

/* Calls for each part of start..end, in order, with the round that has it and the place in its file, searched
 * from `round` backwards; round -1: none has it. False as soon as the handler says so. */
typedef bool part_handler(void *context, uint64_t start, uint64_t end, int round, uint64_t file_offset);
bool for_each_part(const struct tracked_process *process, int round, uint64_t start, uint64_t end,
                   part_handler *handler, void *context);

/* What stands in a file of /proc/PID; to be freed. NULL after fail(). */
char *read_proc_file(pid_t pid, const char *file);
