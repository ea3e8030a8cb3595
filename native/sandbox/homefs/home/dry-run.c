/* Forecasts for the dry runs of a rollback, in the homefs file server on the home node. See dry-run.h. */
#include "sandbox/homefs/home/dry-run.h"

#include "sandbox/homefs/home/inodes.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

enum { MAX_ENTRIES = 4 * 4096 }; /* one per record of the content log, and three per record of the name log */

/* The keys of an inode's own entries use names that no file can have. */
static const char CONTENTS[] = "", UNCHANGED[] = ".", COPY[] = "..";

struct entry {
    uint64_t key;
    uint64_t value; /* a name's inode number, a file's size, or a copy's original */
    struct timespec modified;
};

/* Only the thread that serves the agent uses this state. */
static ProtobufCBinaryData received;
static struct entry entries[MAX_ENTRIES];
static size_t count;

/* Hashes (FNV-1a) a name in the directory `ino`. */
static uint64_t key_of(uint64_t ino, const char *name) {
    uint64_t hash = ino * 0x9E3779B97F4A7C15ULL;
    while (*name != '\0') hash = (hash ^ (unsigned char)*name++) * 0x100000001B3ULL;
    return hash;
}

void begin_forecast(ProtobufCBinaryData data) {
    received = data;
    count = 0;
}

ProtobufCBinaryData own_forecast(void) {
    return (ProtobufCBinaryData){.len = count * sizeof *entries, .data = (uint8_t *)entries};
}

void forecast_name(uint32_t directory, const char *name, uint64_t ino) {
    uint64_t dev, directory_ino;
    identify_node(directory, &dev, &directory_ino);
    if (count < MAX_ENTRIES)
        entries[count++] = (struct entry){.key = key_of(directory_ino, name), .value = ino};
}

void forecast_contents(uint64_t ino, uint64_t size, struct timespec modified) {
    if (count < MAX_ENTRIES) entries[count++] = (struct entry){key_of(ino, CONTENTS), size, modified};
}

void forecast_unchanged(const struct stat *file) {
    if (count < MAX_ENTRIES)
        entries[count++] =
            (struct entry){key_of(file->st_ino, UNCHANGED), (uint64_t)file->st_size, file->st_mtim};
}

void report_copy(uint64_t copy, uint64_t original) {
    if (count < MAX_ENTRIES) entries[count++] = (struct entry){.key = key_of(copy, COPY), .value = original};
}

static bool find_forecast(uint64_t key, struct entry *entry) {
    for (size_t i = received.len / sizeof *entry; i > 0; i--) {
        memcpy(entry, received.data + (i - 1) * sizeof *entry, sizeof *entry);
        if (entry->key == key) return true;
    }
    return false;
}

int stat_as_forecast(int directory, const char *name, struct stat *file) {
    struct stat parent;
    struct entry entry;
    if (fstat(directory, &parent) != 0 || !find_forecast(key_of(parent.st_ino, name), &entry))
        return fstatat(directory, name, file, AT_SYMLINK_NOFOLLOW);
    if (entry.value == 0) return errno = ENOENT, -1;
    *file = (struct stat){.st_dev = parent.st_dev, .st_ino = entry.value};
    return 0;
}

bool identify_copy(struct stat *file, uint64_t logged) {
    struct entry entry;
    if (!find_forecast(key_of(file->st_ino, COPY), &entry) || entry.value != logged) return false;
    file->st_ino = logged;
    return true;
}

bool apply_forecast(struct stat *file) {
    struct entry entry;
    if (!find_forecast(key_of(file->st_ino, CONTENTS), &entry) &&
        !find_forecast(key_of(file->st_ino, UNCHANGED), &entry))
        return false;
    file->st_size = (off_t)entry.value;
    file->st_mtim = entry.modified;
    return true;
}
