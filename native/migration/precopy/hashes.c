/*
 * Page hashes for incremental checkpoints, in krg-precopy. Each checkpoint stores a hash of every page, so
 * that the next checkpoint can omit the unchanged pages. The file hashes-PID holds a random key, followed by
 * one hash per page in the order of pagemap-PID.img.
 */
#include "migration/precopy/hashes.h"

#include "base/io/byte-queue.h"
#include "base/system/errors.h"
#include "migration/precopy/pagemap-reader.h"

#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

enum { MAX_NAME = 64 };

static void index_pages(struct hashes *hashes) {
    uint64_t count = 0;
    hashes->first_index = malloc((hashes->pages.count + 1) * sizeof *hashes->first_index);
    if (hashes->first_index == NULL) kill_self();
    for (size_t i = 0; i < hashes->pages.count; i++) {
        hashes->first_index[i] = count;
        count += (hashes->pages.entries[i].end - hashes->pages.entries[i].start) / KRG_PAGE_BYTES;
    }
}

static bool read_values(struct hashes *hashes, FILE *file, uint64_t count) {
    hashes->values = malloc((count + 1) * sizeof *hashes->values);
    if (hashes->values == NULL) kill_self();
    return fread(hashes->key, sizeof hashes->key, 1, file) == 1 &&
           fread(hashes->values, sizeof *hashes->values, count, file) == count;
}

static bool read_all(struct hashes *hashes, int dir_fd, int dir_number, uint32_t pid) {
    char name[MAX_NAME];
    struct stat status;
    snprintf(name, sizeof name, "%d/hashes-%u", dir_number, pid);
    FILE *file = open_file(dir_fd, name, "r");
    if (file == NULL) return false;
    snprintf(name, sizeof name, "%d/pagemap-%u.img", dir_number, pid);
    bool ok = fstat(fileno(file), &status) == 0 && (uint64_t)status.st_size >= sizeof hashes->key;
    uint64_t count = ok ? ((uint64_t)status.st_size - sizeof hashes->key) / sizeof *hashes->values : 0;
    ok = ok && read_pagemap_in_child(&hashes->pages, dir_fd, name, count) && read_values(hashes, file, count);
    if (ok) index_pages(hashes);
    fclose(file);
    return ok;
}

void hashes_read(struct hashes *hashes, int dir_fd, int dir_number, uint32_t pid) {
    *hashes = (struct hashes){0};
    if (dir_number > 0 && read_all(hashes, dir_fd, dir_number, pid)) return;
    clear_failure();
    pagemap_free(&hashes->pages);
    char *key = (char *)hashes->key;
    for (size_t done = 0; done < sizeof hashes->key;) {
        ssize_t count = getrandom(key + done, sizeof hashes->key - done, 0);
        if (count > 0) done += (size_t)count;
    }
}

struct hash hash_page(const struct hashes *hashes, const void *page) {
    const uint64_t *words = page, *key = hashes->key;
    unsigned __int128 sum = 0;
    for (size_t i = 0; i < KRG_PAGE_BYTES / sizeof *words; i += 2)
        sum += (unsigned __int128)(words[i] + key[i]) * (words[i + 1] + key[i + 1]);
    return (struct hash){(uint64_t)sum, (uint64_t)(sum >> 64)};
}

const struct hash *hash_at(const struct hashes *hashes, uint64_t address) {
    size_t low = 0, high = hashes->pages.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (hashes->pages.entries[middle].end <= address) low = middle + 1;
        else high = middle;
    }
    if (low == hashes->pages.count || hashes->pages.entries[low].start > address) return NULL;
    return &hashes->values[hashes->first_index[low] +
                           (address - hashes->pages.entries[low].start) / KRG_PAGE_BYTES];
}

bool hash_matches(const struct hashes *hashes, uint64_t address, struct hash hash) {
    const struct hash *previous = hash_at(hashes, address);
    return previous != NULL && previous->low == hash.low && previous->high == hash.high;
}

FILE *hashes_write(const struct hashes *hashes, int dir_fd, uint32_t pid) {
    char name[MAX_NAME];
    snprintf(name, sizeof name, "hashes-%u", pid);
    FILE *file = open_file(dir_fd, name, "w");
    if (file != NULL) fwrite(hashes->key, sizeof hashes->key, 1, file);
    return file;
}
