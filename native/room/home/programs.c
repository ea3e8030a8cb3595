/* The programs of the room whose changes of files can be undone. */
#include "room/home/programs.h"

#include "room/keeper.h"
#include "room/report.h"

#include <pthread.h>

enum { MOST_PROGRAMS = 4096, NAMED_BYTES = 12 };

struct program {
    uint32_t pid;
    uint64_t marked; /* its last mark */
    uint64_t lost;   /* see lose_since() */
    uint64_t left;   /* see leave_since() */
    uint64_t undone; /* see undone_mark() */
    uint32_t left_count;
};

static struct {
    uint64_t mark;
    bool given_up;
    uint32_t count;
    struct program all[MOST_PROGRAMS];
} *programs; /* shared */
/* Taken under the locks of the journals, and none of those under this. */
static pthread_mutex_t using = PTHREAD_MUTEX_INITIALIZER;

void prepare_programs(void) {
    programs = share_memory(sizeof *programs, true);
}

/* Takes the lock. Of one that was never marked nothing is remembered, and all is lost. */
static struct program *take(uint32_t pid) {
    static struct program unknown;
    pthread_mutex_lock(&using);
    for (struct program *at = programs->all; at < programs->all + programs->count; at++)
        if (at->pid == pid) return at;
    unknown = (struct program){.lost = UINT64_MAX};
    return &unknown;
}

static void put(void) {
    pthread_mutex_unlock(&using);
}

/* A free one, or that of the one which was marked longest ago, and has probably ended. */
static struct program *find_place(void) {
    if (programs->count < MOST_PROGRAMS) return &programs->all[programs->count++];
    struct program *oldest = programs->all;
    for (struct program *at = programs->all; at < programs->all + MOST_PROGRAMS; at++)
        if (at->marked < oldest->marked) oldest = at;
    return oldest;
}

void take_mark(const struct frame *frame) {
    struct reader reader = make_reader(frame->payload, frame->size);
    uint64_t mark = read_u64(&reader);
    uint32_t pid = read_u32(&reader);
    struct program *program = take(pid);
    if (reader.good && pid != 0 && mark > programs->mark) {
        if (program->pid != pid) {
            program = find_place();
            *program = (struct program){.pid = pid, .lost = mark - 1};
        }
        program->marked = programs->mark = mark;
    }
    put();
}

uint64_t last_mark(void) {
    return programs->mark;
}

bool is_marked(uint32_t pid) {
    bool marked = take(pid)->marked != 0;
    put();
    return marked;
}

bool is_followed(uint32_t pid) {
    bool followed = take(pid)->lost < programs->mark;
    put();
    return followed;
}

void lose_since(uint32_t pid, uint64_t mark) {
    struct program *program = take(pid);
    if (mark > program->lost) program->lost = mark;
    put();
}

void lose_all(void) {
    pthread_mutex_lock(&using);
    for (uint32_t i = 0; i < programs->count; i++) programs->all[i].lost = programs->mark;
    put();
}

void leave_since(uint32_t pid, uint64_t mark) {
    struct program *program = take(pid);
    if (mark > program->left) program->left = mark;
    put();
}

void begin_undoing(struct reader named) {
    pthread_mutex_lock(&using);
    for (uint32_t i = 0; i < programs->count; i++) programs->all[i].undone = programs->all[i].left_count = 0;
    put();
    while (bytes_left(&named) >= NAMED_BYTES) {
        uint64_t mark = read_u64(&named);
        take(read_u32(&named))->undone = mark;
        put();
    }
}

uint64_t undone_mark(uint32_t pid) {
    uint64_t mark = take(pid)->undone;
    put();
    return mark;
}

bool is_undone(uint32_t pid, uint64_t mark) {
    uint64_t since = undone_mark(pid);
    return since != 0 && mark >= since;
}

bool is_lost(uint32_t pid) {
    const struct program *program = take(pid);
    bool lost = program->lost >= program->undone;
    put();
    return lost;
}

void count_left(uint32_t pid) {
    take(pid)->left_count++;
    put();
}

void end_undoing(uint8_t type, struct reader named) {
    static uint32_t counts[FRAME_MOST_BYTES / NAMED_BYTES];
    size_t count = 0;
    while (bytes_left(&named) >= NAMED_BYTES) {
        uint64_t mark = read_u64(&named);
        const struct program *program = take(read_u32(&named));
        /* What was never in the journals, or was pushed out of them, is not there to be counted. */
        bool uncounted = program->lost >= mark || program->left >= mark;
        counts[count++] = program->left_count > 0 ? program->left_count : uncounted;
        put();
    }
    reply(type, counts, count * sizeof *counts);
}

void note_given_up(void) {
    programs->given_up = true;
}

bool is_given_up(void) {
    return programs->given_up;
}
