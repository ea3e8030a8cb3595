/* How long files were to which programs of the room append, when each of these was saved. */
#include "room/home/appended.h"

#include "room/home/contents.h"
#include "room/home/nodes.h"
#include "room/home/programs.h"
#include "room/keeper.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MOST_FILES = 4096, MOST_LENGTHS = 256, PLACES = 8 };

struct length {
    uint64_t mark, size;
    struct timespec modified;
};

static const struct length UNKNOWN;

struct file {
    uint64_t dev, ino; /* 0: none */
    uint32_t node;
    uint32_t program;        /* who has appended last */
    uint64_t end;            /* of what was appended last */
    struct timespec changed; /* by that */
    uint64_t mixed;          /* the last mark since which others wrote in between */
    uint64_t count; /* of lengths, the last ones of which are kept: before the first append since a mark */
    struct length lengths[MOST_LENGTHS];
};

static struct {
    struct file files[MOST_FILES];
} *appended; /* shared */
static pthread_mutex_t using = PTHREAD_MUTEX_INITIALIZER;

void prepare_appended(void) {
    appended = share_memory(sizeof *appended, true);
}

void restore_appended(void) {
    for (struct file *file = appended->files; file < appended->files + MOST_FILES; file++)
        if (file->ino != 0 && take_node(file->node) < 0) file->ino = 0;
}

static void forget(struct file *file) {
    if (file->ino != 0) put_node(file->node);
    file->ino = 0;
}

/* Its place, or that of another one, which is forgotten. */
static struct file *find_file(uint64_t dev, uint64_t ino) {
    struct file *found = NULL;
    for (unsigned i = 0; i < PLACES; i++) {
        struct file *file = &appended->files[(ino + i) % MOST_FILES];
        if (file->dev == dev && file->ino == ino) return file;
        if (found == NULL && file->ino == 0) found = file;
    }
    return found != NULL ? found : &appended->files[ino % MOST_FILES];
}

static const struct length *last_length(const struct file *file) {
    return &file->lengths[(file->count + MOST_LENGTHS - 1) % MOST_LENGTHS];
}

void note_appended(uint32_t program, int fd, const struct stat *before, size_t size) {
    struct stat now;
    uint64_t dev = before->st_dev, ino = before->st_ino, length = (uint64_t)before->st_size;
    if (!is_marked(program)) return;
    pthread_mutex_lock(&using);
    struct file *file = find_file(dev, ino);
    if (file->ino != ino || file->dev != dev) {
        uint32_t id = find_node(before);
        if (file->ino != 0) leave_since(file->program, last_length(file)->mark);
        forget(file);
        *file = (struct file){.dev = dev, .node = id};
        if (take_node(id) >= 0) file->ino = ino; /* held, so that it is found again */
    }
    const struct length *last = last_length(file);
    bool takes_over = file->count > 0 && file->program != program;
    if (takes_over) leave_since(file->program, last->mark);
    if (takes_over || (file->count > 0 && length != file->end)) file->mixed = last->mark;
    if (file->count == 0 || last->mark != last_mark())
        file->lengths[file->count++ % MOST_LENGTHS] = (struct length){last_mark(), length, before->st_mtim};
    file->program = program;
    file->end = length + size;
    if (fstat(fd, &now) == 0) file->changed = now.st_mtim;
    pthread_mutex_unlock(&using);
}

void forget_appended(uint32_t program, const struct stat *removed) {
    pthread_mutex_lock(&using);
    struct file *file = find_file(removed->st_dev, removed->st_ino);
    if (file->ino == removed->st_ino && file->dev == removed->st_dev) {
        if (file->program != program) leave_since(file->program, last_length(file)->mark);
        forget(file);
    }
    pthread_mutex_unlock(&using);
}

/* How long it was then; NULL: nothing came since, UNKNOWN: too much was saved since. */
static const struct length *length_at(const struct file *file, uint64_t mark) {
    uint64_t first = file->count > MOST_LENGTHS ? file->count - MOST_LENGTHS : 0;
    for (uint64_t i = first; i < file->count; i++)
        if (file->lengths[i % MOST_LENGTHS].mark >= mark)
            return i == first && first > 0 ? &UNKNOWN : &file->lengths[i % MOST_LENGTHS];
    return NULL;
}

/* Returns whether it has that length. */
static bool cut(struct file *file, struct length then) {
    struct stat now;
    char name[NAME_MAX + 1];
    uint64_t dev, ino;
    int node = take_node(file->node);
    if (node < 0) return false;
    identify_node(file->node, &dev, &ino);
    int writer = dev == file->dev && ino == file->ino ? reopen(node, O_WRONLY | O_CLOEXEC) : -1;
    put_node(file->node);
    /* Not if others have put another one in its place. */
    bool there =
        writer >= 0 && fstat(writer, &now) == 0 && (now.st_nlink > 0 || name_of_node(file->node, name) == 0);
    bool longer = there && (uint64_t)now.st_size > then.size; /* else another server has cut it */
    bool done = there &&
                (!longer || ((uint64_t)now.st_size == file->end && ftruncate(writer, (off_t)then.size) == 0));
    if (done && longer) {
        /* Whoever looks whether others have changed it goes by its time, also where it was before. */
        bool own = is_same_time(&now.st_mtim, &file->changed);
        futimens(writer, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, own ? then.modified : now.st_mtim});
        if (own) note_changed(file->program, writer);
    }
    if (writer >= 0) close(writer);
    if (!done) return false;
    file->end = then.size;
    for (int i = 0; i < MOST_LENGTHS; i++)
        if (file->lengths[i].size > then.size) file->lengths[i].size = then.size;
    return true;
}

void cut_appended(void) {
    pthread_mutex_lock(&using);
    for (struct file *file = appended->files; file < appended->files + MOST_FILES; file++) {
        uint64_t mark = file->ino == 0 ? 0 : undone_mark(file->program);
        const struct length *then = mark == 0 ? NULL : length_at(file, mark);
        if (then != NULL && (then == &UNKNOWN || file->mixed >= mark || !cut(file, *then)))
            count_left(file->program);
    }
    pthread_mutex_unlock(&using);
}
