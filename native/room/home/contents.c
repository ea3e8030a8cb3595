/* What was in files that programs of the room have written over since each was saved. */
#include "room/home/contents.h"

#include "room/home/changes.h"
#include "room/home/nodes.h"
#include "room/home/programs.h"
#include "room/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { BLOCK = 1 << 16, MOST_CHANGES = 4096, BUCKETS = 4096 };

static const uint32_t ANY = UINT32_MAX; /* program */
static const uint64_t WHOLE = UINT64_MAX, MOST_CUT_BYTES = 1 << 26;

struct change {
    uint64_t dev, ino; /* 0: none */
    uint64_t mark;
    uint64_t place; /* of the block; WHOLE: of the file as a whole, noted before its blocks */
    uint64_t size;
    struct timespec modified;
    struct timespec changed; /* by the program, for the last time: of the last one of the file as a whole */
    uint32_t doing;          /* requests of the room that are changing it */
    uint64_t others_ms;      /* when somebody else has changed it, for the first time since; 0: nobody has */
    uint32_t node, program;
    bool held;     /* the node, so that the file is found again */
    uint32_t next; /* in its bucket: 1 + its index */
    bool stays;    /* nothing of it is put back: it is new, or is made anew each time */
};

/* The last ones, each of which has a block in the store. */
static struct {
    uint64_t count;
    struct change last[MOST_CHANGES];
} *contents; /* shared */
static uint32_t buckets[BUCKETS];
static int store = -1; /* a file without a name */
static pthread_mutex_t using = PTHREAD_MUTEX_INITIALIZER;

void prepare_contents(void) {
    contents = share_memory(sizeof *contents, true);
    store = openat(top_descriptor(), "var/tmp", O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
}

int contents_descriptor(void) {
    return store;
}

static uint32_t *bucket_of(uint64_t ino, uint64_t place) {
    return &buckets[((ino * 0x9E3779B97F4A7C15ULL ^ (place / BLOCK) * 0xC2B2AE3D27D4EB4FULL) >> 40) %
                    BUCKETS];
}

static void enter(struct change *change) {
    uint32_t *bucket = bucket_of(change->ino, change->place);
    change->next = *bucket;
    *bucket = 1 + (uint32_t)(change - contents->last);
}

void restore_contents(void) {
    /* A killed worker may have written half of the next one. */
    struct change *next = &contents->last[contents->count % MOST_CHANGES];
    if (next->ino != 0) lose_since(next->program, next->mark);
    next->ino = 0;
    uint64_t first = contents->count > MOST_CHANGES ? contents->count - MOST_CHANGES : 0;
    for (uint64_t i = first; i < contents->count; i++) {
        struct change *change = &contents->last[i % MOST_CHANGES];
        if (change->ino == 0) continue;
        change->doing = 0;
        enter(change);
        if (!change->held || take_node(change->node) >= 0) continue;
        change->held = false;
        lose_since(change->program, last_mark());
    }
}

static bool is_of(const struct change *change, const struct stat *file) {
    return change->ino == file->st_ino && change->dev == file->st_dev;
}

/* The last of this program, file and place. */
static struct change *find(uint32_t program, const struct stat *file, uint64_t place) {
    for (uint32_t at = *bucket_of(file->st_ino, place); at != 0; at = contents->last[at - 1].next) {
        struct change *change = &contents->last[at - 1];
        if (is_of(change, file) && change->place == place && (program == ANY || change->program == program))
            return change;
    }
    return NULL;
}

static uint64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

bool is_same_time(const struct timespec *one, const struct timespec *other) {
    return one->tv_sec == other->tv_sec && one->tv_nsec == other->tv_nsec;
}

/* What somebody writes would be lost with what another program has written. The one before that has been told
 * when that wrote. */
static void note_others_locked(uint32_t program, const struct stat *file) {
    struct change *last = find(ANY, file, WHOLE);
    if (last != NULL && last->program != program && last->others_ms == 0) last->others_ms = now_ms();
}

/* The last one of this file if it is of the program that changes it now: what others have done by way of
 * mappings nobody tells. */
static struct change *find_whole(uint32_t program, const struct stat *file) {
    note_others_locked(program, file);
    struct change *last = find(ANY, file, WHOLE);
    if (last == NULL || last->program != program) return NULL;
    bool others = last->doing++ == 0 && !is_same_time(&file->st_mtim, &last->changed);
    if (others && last->others_ms == 0) last->others_ms = now_ms();
    return last;
}

static void leave(const struct change *change) {
    uint32_t *at = bucket_of(change->ino, change->place), own = 1 + (uint32_t)(change - contents->last);
    while (*at != own) at = &contents->last[*at - 1].next;
    *at = change->next;
}

static void drop(struct change *change) {
    leave(change);
    change->ino = 0;
    if (change->held) put_node(change->node);
}

static struct change *next_change(void) {
    struct change *change = &contents->last[contents->count % MOST_CHANGES];
    if (change->ino == 0) return change;
    lose_since(change->program, change->mark);
    drop(change);
    return change;
}

static void add(struct change *at, struct change change) {
    *at = change;
    enter(at);
    contents->count++;
}

static off_t place_in_store(const struct change *change) {
    return (off_t)(change - contents->last) * BLOCK;
}

static bool keep_block(const struct change *whole, int reader, uint64_t place) {
    static char block[BLOCK];
    struct change *at = next_change(), change = *whole;
    ssize_t length = pread(reader, block, BLOCK, (off_t)place);
    if (length < 0 || pwrite(store, block, (size_t)length, place_in_store(at)) != length) return false;
    change.place = place;
    change.held = false;
    change.size = (uint64_t)length;
    add(at, change);
    return true;
}

/* As it was before its first change since the last mark. */
static struct change make_whole(uint32_t id, uint32_t program, const struct stat *file, bool stays) {
    return (struct change){.dev = file->st_dev,
                           .ino = file->st_ino,
                           .mark = last_mark(),
                           .place = WHOLE,
                           .size = (uint64_t)file->st_size,
                           .modified = file->st_mtim,
                           .changed = file->st_mtim,
                           .node = id,
                           .program = program,
                           .held = !stays,
                           .stays = stays};
}

/* Returns the file as it was at its first change since the last mark, which this may be; NULL: that need not
 * be known, or cannot. */
static const struct change *note_whole(uint32_t program, const struct stat *file, uint64_t from,
                                       uint64_t to) {
    uint32_t id = find_node(file);
    const struct change *known = find_whole(program, file);
    if (!is_followed(program)) return NULL;
    uint64_t size = (uint64_t)file->st_size;
    bool told = store >= 0 && file->st_nlink <= 1 && is_watched(parent_of_node(id));
    bool cuts = to == TO_THE_END;
    /* What others have put in a new file is theirs, as in any other. */
    bool others = known != NULL && known->stays && known->others_ms != 0 && from < size;
    if (known != NULL && known->mark == last_mark() && !others) return known;
    if (!told && !cuts && from >= size) return NULL;
    bool stays = cuts && (!told || size > from + MOST_CUT_BYTES);
    if (!stays && (!told || take_node(id) < 0)) {
        lose_since(program, last_mark());
        return NULL;
    }
    struct change *at = next_change();
    add(at, make_whole(id, program, file, stays));
    at->doing = 1;
    return at;
}

static void note_locked(uint32_t program, int file, uint64_t from, uint64_t to) {
    struct stat now;
    const struct change *known = fstat(file, &now) == 0 ? note_whole(program, &now, from, to) : NULL;
    if (known == NULL || known->stays) return;
    const struct change whole = *known; /* its place may be taken */
    uint64_t end = to < whole.size ? to : whole.size;
    int reader = from < end ? reopen(file, O_RDONLY) : -1;
    for (uint64_t at = from - from % BLOCK; from < end && at < end && is_followed(program); at += BLOCK) {
        const struct change *block = find(program, &now, at);
        bool kept = block != NULL && block->mark == whole.mark;
        if (!kept && !keep_block(&whole, reader, at)) lose_since(program, whole.mark);
    }
    if (reader >= 0) close(reader);
}

void note_contents(uint32_t program, int file, uint64_t from, uint64_t to) {
    /* A host can ask for what it may not: whoever only reads has nothing put back. */
    if (last_mark() == 0 || (fcntl(file, F_GETFL) & (O_PATH | O_ACCMODE)) == O_RDONLY) return;
    pthread_mutex_lock(&using);
    note_locked(program, file, from, to);
    pthread_mutex_unlock(&using);
}

bool note_growth(uint32_t program, int file) {
    struct stat now;
    if (contents->count == 0) return false;
    pthread_mutex_lock(&using);
    const struct change *known = fstat(file, &now) == 0 ? find(ANY, &now, WHOLE) : NULL;
    bool noted = known != NULL && known->program == program && (known->mark == last_mark() || !known->stays);
    if (noted) noted = note_whole(program, &now, (uint64_t)now.st_size, (uint64_t)now.st_size) != NULL;
    else if (known != NULL) find_whole(program, &now);
    pthread_mutex_unlock(&using);
    return noted;
}

void note_new(uint32_t program, const struct stat *file) {
    pthread_mutex_lock(&using);
    add(next_change(), make_whole(0, program, file, true));
    pthread_mutex_unlock(&using);
}

void note_changed(uint32_t program, int file) {
    struct stat now;
    if (contents->count == 0) return;
    pthread_mutex_lock(&using);
    struct change *change = fstat(file, &now) == 0 ? find(program, &now, WHOLE) : NULL;
    if (change != NULL) change->changed = now.st_mtim;
    if (change != NULL && change->doing > 0) change->doing--;
    pthread_mutex_unlock(&using);
}

void forget_contents(uint32_t program, const struct stat *file) {
    pthread_mutex_lock(&using);
    bool known = contents->count > 0 && find(ANY, file, WHOLE) != NULL;
    for (struct change *at = contents->last; known && at < contents->last + MOST_CHANGES; at++) {
        if (!is_of(at, file)) continue;
        /* Another one would not find what it has written over. */
        if (at->program != program && !at->stays) lose_since(at->program, at->mark);
        drop(at);
    }
    /* Files that come and go, as the journals of a database do, push nothing out. */
    while (contents->count > 0 && contents->last[(contents->count - 1) % MOST_CHANGES].ino == 0)
        contents->count--;
    pthread_mutex_unlock(&using);
}

void note_others(uint32_t program, const struct stat *file) {
    if (contents->count == 0) return;
    pthread_mutex_lock(&using);
    if (file == NULL) lose_all();
    else note_others_locked(program, file);
    pthread_mutex_unlock(&using);
}

/* Until put_node(); below 0: it is not there any more. */
static int take_file(const struct change *change) {
    uint64_t dev, ino;
    int fd = take_node(change->node);
    if (fd < 0) return fd;
    identify_node(change->node, &dev, &ino);
    if (dev == change->dev && ino == change->ino) return fd;
    put_node(change->node);
    return -ESTALE;
}

/* Another program has died in the middle of a change of this database, or is in it: SQLite would play that
 * journal into what is put back. */
static bool has_others_journal(uint32_t program, int directory, const char *name) {
    char beside[NAME_MAX + sizeof "-journal"];
    struct stat found;
    snprintf(beside, sizeof beside, "%s-journal", name);
    if (fstatat(directory, beside, &found, AT_SYMLINK_NOFOLLOW) != 0 || found.st_size == 0) return false;
    const struct change *last = find(ANY, &found, WHOLE);
    return last == NULL || last->program != program;
}

/* Unless the room has removed it. Whoever has moved it may have changed it where nobody tells of that. */
static bool is_in_place(const struct change *change, const struct stat *file) {
    struct stat found;
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(change->node, name);
    if (directory == 0) return true;
    int fd = take_node(directory);
    if (fd < 0) return false;
    bool same = fstatat(fd, name, &found, AT_SYMLINK_NOFOLLOW) == 0 && found.st_ino == file->st_ino &&
                found.st_dev == file->st_dev && !has_others_journal(change->program, fd, name);
    put_node(directory);
    return same;
}

/* As the program has left it: what the servers of the next ones have put back has its time again. */
static bool is_as_left(const struct change *change, const struct stat *now, uint64_t until_ms) {
    return (change->others_ms == 0 || change->others_ms >= until_ms) &&
           is_same_time(&now->st_mtim, &find(change->program, now, WHOLE)->changed);
}

bool is_own_work(uint32_t program, const struct stat *file, uint64_t until_ms) {
    pthread_mutex_lock(&using);
    const struct change *change = find(program, file, WHOLE);
    bool own = change != NULL && is_as_left(change, file, until_ms);
    pthread_mutex_unlock(&using);
    return own;
}

bool is_mixed_work(uint32_t program, const struct stat *file, uint64_t until_ms) {
    pthread_mutex_lock(&using);
    const struct change *change = find(program, file, WHOLE);
    bool mixed = change != NULL && !is_as_left(change, file, until_ms);
    pthread_mutex_unlock(&using);
    return mixed;
}

void note_copy(const struct stat *file, const struct stat *copy) {
    pthread_mutex_lock(&using);
    struct change *change = find(ANY, file, WHOLE);
    if (change != NULL) {
        leave(change);
        change->dev = copy->st_dev;
        change->ino = copy->st_ino;
        enter(change);
    }
    pthread_mutex_unlock(&using);
}

static bool is_untouched(const struct change *change, uint64_t until_ms) {
    struct stat now;
    int fd = take_file(change);
    if (fd < 0) return false;
    bool untouched = fstat(fd, &now) == 0 && is_in_place(change, &now) && is_as_left(change, &now, until_ms);
    put_node(change->node);
    return untouched;
}

static bool put_back(const struct change *change) {
    static char block[BLOCK];
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, change->modified};
    int fd = take_file(change);
    if (fd < 0) return false;
    int writer = reopen(fd, O_WRONLY);
    bool done = writer >= 0;
    if (done && change->place == WHOLE) {
        done = ftruncate(writer, (off_t)change->size) == 0;
        futimens(writer, times); /* if it is the user's own */
    } else if (done) {
        ssize_t size = (ssize_t)change->size;
        done = pread(store, block, change->size, place_in_store(change)) == size &&
               pwrite(writer, block, change->size, (off_t)change->place) == size;
    }
    if (writer >= 0) close(writer);
    put_node(change->node);
    return done;
}

static bool is_to_undo(const struct change *change) {
    return change->ino != 0 && !change->stays && is_undone(change->program, change->mark);
}

void undo_contents(uint64_t until_ms) {
    pthread_mutex_lock(&using);
    for (const struct change *at = contents->last; at < contents->last + MOST_CHANGES; at++)
        if (at->place == WHOLE && is_to_undo(at) && !is_untouched(at, until_ms))
            lose_since(at->program, at->mark);
    for (uint64_t i = contents->count; i > 0 && i + MOST_CHANGES > contents->count; i--) {
        struct change *change = &contents->last[(i - 1) % MOST_CHANGES];
        if (!is_to_undo(change)) continue;
        if (is_lost(change->program) ? change->place == WHOLE : !put_back(change))
            count_left(change->program);
        drop(change);
    }
    pthread_mutex_unlock(&using);
}
