/* Names that programs of the room have made, changed and removed since each was saved. */
#include "room/home/name-journal.h"

#include "lib/birth-time.h"
#include "room/home/appended.h"
#include "room/home/changes.h"
#include "room/home/contents.h"
#include "room/home/nodes.h"
#include "room/home/programs.h"
#include "room/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { MOST_CHANGES = 4096, MOST_HELD = 1024, MOST_HELD_BYTES = 1 << 28 };
static const char AGAIN[] = "again";

struct place {
    uint32_t directory; /* its node */
    uint64_t dev, ino;  /* of that: the number may be another one's by now */
    char name[NAME_MAX + 1];
};

struct change {
    enum { NOTHING, MADE, REMOVED, MOVED } kind;
    uint32_t program;
    uint64_t mark, ino; /* of the file; in REMOVED its size */
    uint32_t held;      /* node of the file that was removed, which stays open; 0: it was too large */
    int64_t born_ns;    /* of what was made; 0: not known */
    struct place place, to;
    bool told; /* this node is told when others change what was made */
};

static struct {
    uint64_t count;
    uint64_t held, held_bytes; /* files that were removed and stay open */
    struct change last[MOST_CHANGES];
} *journal; /* shared */
static pthread_mutex_t using = PTHREAD_MUTEX_INITIALIZER;

void prepare_name_journal(void) {
    journal = share_memory(sizeof *journal, true);
}

void restore_name_journal(void) {
    for (int i = 0; i < MOST_CHANGES && journal->held > 0; i++) journal->last[i].held = 0;
    journal->held = journal->held_bytes = 0;
}

static struct place place_of(uint32_t directory, const char *name) {
    struct place place = {.directory = directory};
    identify_node(directory, &place.dev, &place.ino);
    snprintf(place.name, sizeof place.name, "%s", name);
    return place;
}

static void forget(struct change *change) {
    if (change->kind == REMOVED && change->held != 0) {
        journal->held--;
        journal->held_bytes -= change->ino;
        put_node(change->held);
    }
    change->kind = NOTHING;
}

static struct change *add(uint32_t program, int kind, struct place place) {
    struct change *change = &journal->last[journal->count++ % MOST_CHANGES];
    if (change->kind != NOTHING) lose_since(change->program, change->mark);
    forget(change);
    *change = (struct change){.kind = kind, .program = program, .mark = last_mark(), .place = place};
    return change;
}

void note_made(uint32_t program, uint32_t parent, int directory, const char *name) {
    struct stat file;
    if (!is_followed(program) || fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    pthread_mutex_lock(&using);
    struct change *change = add(program, MADE, place_of(parent, name));
    change->ino = file.st_ino;
    change->born_ns = born_ns(directory, name);
    change->told = is_watched(parent);
    pthread_mutex_unlock(&using);
    if (S_ISREG(file.st_mode) && file.st_nlink == 1) note_new(program, &file);
}

/* A file that was there for less long than a save lasts, as those that databases have beside them, leaves
 * nothing to undo. */
static bool unnote(uint32_t program, const struct stat *file, uint32_t parent, const char *name) {
    for (uint64_t i = journal->count; i > 0 && i + MOST_CHANGES > journal->count; i--) {
        struct change *change = &journal->last[(i - 1) % MOST_CHANGES];
        if (change->mark != last_mark() || S_ISDIR(file->st_mode)) return false;
        if (change->kind == MOVED && change->ino == file->st_ino) return false;
        bool made = change->kind == MADE && change->ino == file->st_ino && change->place.directory == parent;
        if (!made || strcmp(change->place.name, name) != 0) continue;
        if (change->program != program) return false;
        change->kind = NOTHING;
        /* Nor does it take a place: there is one for each transaction. */
        while (journal->count > 0 && journal->last[(journal->count - 1) % MOST_CHANGES].kind == NOTHING)
            journal->count--;
        return true;
    }
    return false;
}

/* Whether the file is kept. */
static bool note_locked(uint32_t program, uint32_t parent, const char *name, uint32_t id,
                        const struct stat *file) {
    if (!is_followed(program) || (file->st_ino != 0 && unnote(program, file, parent, name))) return false;
    struct change *change = add(program, REMOVED, place_of(parent, name));
    uint64_t size = (uint64_t)file->st_size;
    if (file->st_ino == 0 || journal->held >= MOST_HELD || journal->held_bytes + size > MOST_HELD_BYTES)
        return false;
    journal->held++;
    journal->held_bytes += change->ino = size;
    change->held = id;
    return true;
}

/* Another name of it was removed, and is to lead to it again. */
static bool is_held(uint32_t id) {
    for (int i = 0; i < MOST_CHANGES && journal->held > 0; i++)
        if (journal->last[i].kind == REMOVED && journal->last[i].held == id) return true;
    return false;
}

void note_removed(uint32_t program, uint32_t parent, const char *name, uint32_t id) {
    struct stat file = {0};
    if (last_mark() == 0) return;
    int fd = take_node(id);
    if (fd >= 0 && fstat(fd, &file) == 0) note_others(program, &file);
    pthread_mutex_lock(&using);
    bool kept = note_locked(program, parent, name, id, &file);
    bool gone = !kept && file.st_nlink == 0 && !is_held(id);
    pthread_mutex_unlock(&using);
    if (fd < 0 || kept) return;
    if (gone) {
        forget_appended(program, &file);
        forget_contents(program, &file);
    }
    put_node(id);
}

void note_moved(uint32_t program, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name) {
    struct stat file;
    if (last_mark() == 0 || fstatat(directory, new_name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    note_others(program, &file);
    if (!is_followed(program)) return;
    pthread_mutex_lock(&using);
    struct change *change = add(program, MOVED, place_of(from, name));
    change->to = place_of(to, new_name);
    change->ino = file.st_ino;
    pthread_mutex_unlock(&using);
}

/* Until put_node(); below 0: it is not there any more. */
static int take_directory(const struct place *place) {
    uint64_t dev, ino;
    int fd = take_node(place->directory);
    if (fd < 0) return fd;
    identify_node(place->directory, &dev, &ino);
    if (dev == place->dev && ino == place->ino) return fd;
    put_node(place->directory);
    return -ESTALE;
}

static bool unmake(const struct change *change, int directory, uint64_t until_ms) {
    struct stat file;
    const char *name = change->place.name;
    if (fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT;
    if (change->born_ns != 0 && born_ns(directory, name) != change->born_ns) return false;
    bool last = S_ISREG(file.st_mode) && file.st_size > 0 && file.st_nlink == 1;
    return file.st_ino == change->ino &&
           (!last || (change->told && is_own_work(change->program, &file, until_ms))) &&
           unlinkat(directory, name, S_ISDIR(file.st_mode) ? AT_REMOVEDIR : 0) == 0;
}

static bool copy_back(int removed, int stage) {
    int from = reopen(removed, O_RDONLY);
    int to = openat(stage, AGAIN, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t count = from >= 0 && to >= 0 ? 1 : -1;
    while (count > 0) count = copy_file_range(from, NULL, to, NULL, MOST_HELD_BYTES, 0);
    if (from >= 0) close(from);
    if (to >= 0) close(to);
    return count == 0;
}

/* As it was, and whose. */
static bool make_copy(int removed, int stage, const struct stat *file) {
    char target[PATH_MAX] = "";
    bool done = false;
    if (S_ISDIR(file->st_mode)) done = mkdirat(stage, AGAIN, 0700) == 0;
    if (S_ISLNK(file->st_mode))
        done = readlinkat(removed, "", target, sizeof target - 1) > 0 && symlinkat(target, stage, AGAIN) == 0;
    if (S_ISREG(file->st_mode)) done = copy_back(removed, stage);
    bool owned = done && fchownat(stage, AGAIN, file->st_uid, file->st_gid, AT_SYMLINK_NOFOLLOW) == 0;
    if (done && !S_ISLNK(file->st_mode))
        done = fchmodat(stage, AGAIN, file->st_mode & (owned ? 07777 : 0777), 0) == 0;
    utimensat(stage, AGAIN, (struct timespec[]){file->st_atim, file->st_mtim}, AT_SYMLINK_NOFOLLOW);
    return done;
}

/* What root gives to somebody by its name must be what he has made: it is made where nobody else comes. */
static bool make_named(int removed, int directory, const char *name, const struct stat *file) {
    struct stat own;
    char path[64];
    snprintf(path, sizeof path, "%s/.krg-undo-XXXXXX", proc_path(directory));
    int stage = mkdtemp(path) != NULL ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (stage < 0) return false;
    bool done = fstat(stage, &own) == 0 && own.st_uid == geteuid() && (own.st_mode & 0777) == 0700 &&
                make_copy(removed, stage, file) &&
                syscall(SYS_renameat2, stage, AGAIN, directory, name, RENAME_NOREPLACE) == 0;
    if (!done) unlinkat(stage, AGAIN, S_ISDIR(file->st_mode) ? AT_REMOVEDIR : 0);
    close(stage);
    rmdir(path);
    return done;
}

static void lead_to(struct place *place, uint32_t old, const struct place *new) {
    if (place->directory != old) return;
    place->directory = new->directory;
    place->dev = new->dev;
    place->ino = new->ino;
}

/* What was done to the file before its name was removed is undone with the one that has that name now. */
static void replace(const struct change *removed, const struct stat *file, int directory) {
    struct stat now;
    const char *name = removed->place.name;
    int fd = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &now) != 0) return;
    struct place new = {.directory = add_node(fd, &now, removed->place.directory, name)};
    identify_node(new.directory, &new.dev, &new.ino);
    note_copy(file, &now);
    for (struct change *change = journal->last; change < journal->last + MOST_CHANGES; change++) {
        if ((change->kind == MADE || change->kind == MOVED) && change->ino == file->st_ino) {
            change->ino = now.st_ino;
            change->born_ns = 0;
        }
        lead_to(&change->place, removed->held, &new);
        if (change->kind == MOVED) lead_to(&change->to, removed->held, &new);
    }
}

static bool make_again(const struct change *change, int directory) {
    struct stat file;
    const char *name = change->place.name;
    int removed = change->held == 0 ? -1 : take_node(change->held);
    bool done = removed >= 0 && fstat(removed, &file) == 0;
    if (done && file.st_nlink > 0 && !S_ISDIR(file.st_mode)) { /* it has another name */
        done = linkat(AT_FDCWD, proc_path(removed), directory, name, AT_SYMLINK_FOLLOW) == 0;
    } else if (done) {
        done = make_named(removed, directory, name, &file);
        if (done) replace(change, &file, directory);
    }
    if (removed >= 0) put_node(change->held);
    return done;
}

static bool move_back(const struct change *change, int directory) {
    int to = take_directory(&change->to);
    struct stat file;
    if (to < 0) return false;
    bool done =
        fstatat(to, change->to.name, &file, AT_SYMLINK_NOFOLLOW) == 0 && file.st_ino == change->ino &&
        syscall(SYS_renameat2, to, change->to.name, directory, change->place.name, RENAME_NOREPLACE) == 0;
    put_node(change->to.directory);
    return done;
}

static bool undo(const struct change *change, uint64_t until_ms) {
    int directory = take_directory(&change->place);
    if (directory < 0) return false;
    bool done = change->kind == MADE      ? unmake(change, directory, until_ms)
                : change->kind == REMOVED ? make_again(change, directory)
                                          : move_back(change, directory);
    put_node(change->place.directory);
    return done;
}

void doubt_names(uint64_t until_ms) {
    struct stat file;
    pthread_mutex_lock(&using);
    for (const struct change *at = journal->last; at < journal->last + MOST_CHANGES; at++) {
        int to = at->kind == MOVED && is_undone(at->program, at->mark) ? take_directory(&at->to) : -1;
        if (to < 0) continue;
        if (fstatat(to, at->to.name, &file, AT_SYMLINK_NOFOLLOW) == 0 && file.st_ino == at->ino &&
            is_mixed_work(at->program, &file, until_ms))
            lose_since(at->program, at->mark);
        put_node(at->to.directory);
    }
    pthread_mutex_unlock(&using);
}

void undo_names(uint64_t until_ms) {
    pthread_mutex_lock(&using);
    for (uint64_t i = journal->count; i > 0 && i + MOST_CHANGES > journal->count; i--) {
        struct change *change = &journal->last[(i - 1) % MOST_CHANGES];
        if (change->kind == NOTHING || !is_undone(change->program, change->mark)) continue;
        if (is_lost(change->program) || !undo(change, until_ms)) count_left(change->program);
        forget(change);
    }
    pthread_mutex_unlock(&using);
}
