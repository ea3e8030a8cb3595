/*
 * Fuzzes the archive of temporary files that krg-user-files restores, and its search of a job's CRIU images.
 * The first message of the input is an image. The other messages describe the archive's entries.
 *
 * Links: user-files
 * Replaces: drop_to_user setpriority mmap munmap strndup
 * Covers: user-files/temp-restore.c user-files/image-search.c
 */
#include "isolation.h"
#include "user-files/temp-files.h"
#include "user-files/user-files.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

static const uint32_t MODES[] = {S_IFREG | 0600, S_IFDIR | 0700, S_IFLNK, S_IFIFO, S_IFSOCK, 0};
enum { RAW_BYTES = 6, END_OF_DIRECTORY, ENTRY_KINDS };

void *__real_mmap(void *address, size_t size, int protection, int flags, int fd, off_t offset);
int __real_munmap(void *address, size_t size);

static void *file_copy;

void __wrap_drop_to_user(char *user) {
}

int __wrap_setpriority(int which, id_t who, int priority) {
    return 0;
}

/* Reads a file into an allocation of exactly its size, so that AddressSanitizer checks the bounds. */
void *__wrap_mmap(void *address, size_t size, int protection, int flags, int fd, off_t offset) {
    if (fd < 0) return __real_mmap(address, size, protection, flags, fd, offset);
    REQUIRE(pread(fd, file_copy = malloc(size), size, 0) == (ssize_t)size);
    return file_copy;
}

int __wrap_munmap(void *address, size_t size) {
    return address == file_copy ? 0 : __real_munmap(address, size);
}

/* The program never frees these strings, and isolation.c does not see the allocations within the C library.
 */
char *__wrap_strndup(const char *text, size_t size) {
    size_t length = strnlen(text, size);
    return memcpy(calloc(length + 1, 1), text, length);
}

/* An entry's message is a u8 kind, a u8 length of the name, the name, and the contents. */
static void add_entries(struct ring *archive, struct reader *input, int depth) {
    for (struct reader message; next_message(input, &message);) {
        uint8_t kind = read_u8(&message) % ENTRY_KINDS;
        if (kind == END_OF_DIRECTORY) return;
        if (kind == RAW_BYTES) {
            ring_append(archive, message.pos, bytes_left(&message));
            continue;
        }
        static const char PREFIX[] = INPUT_DIRECTORY "/";
        size_t start = archive->length, prefix_bytes = depth == 0 ? strlen(PREFIX) : 0;
        struct entry entry = {.mode = MODES[kind], .name_bytes = read_u8(&message)};
        entry.name_bytes = (uint32_t)(entry.name_bytes % (bytes_left(&message) + 1) + prefix_bytes);
        ring_append(archive, &entry, sizeof entry);
        ring_append(archive, PREFIX, prefix_bytes);
        ring_append(archive, message.pos, bytes_left(&message));
        if (S_ISDIR(entry.mode)) add_entries(archive, input, depth + 1);
        entry.bytes = archive->length - start - sizeof entry - entry.name_bytes;
        memcpy(archive->data + start, &entry, sizeof entry);
    }
}

static void play(struct reader input) {
    static const char REFERENCES[] = INPUT_DIRECTORY "/a\0" INPUT_DIRECTORY "/part-\0" INPUT_DIRECTORY "/";
    struct ring archive = {0};
    struct reader memory;
    if (!next_message(&input, &memory)) return;
    REQUIRE(mkdir(".images", 0700) == 0 && mkdir(".images/round", 0700) == 0 && mkdir("d", 0700) == 0);
    int image = open(".images/round/pages-1.img", O_WRONLY | O_CREAT, 0600);
    write(image, REFERENCES, sizeof REFERENCES - 1);
    write(image, memory.pos, bytes_left(&memory));
    add_entries(&archive, &input, 0);
    int file = open(".archive", O_RDWR | O_CREAT, 0600);
    write(file, archive.data, archive.length);
    extract_temp_file(file, INPUT_DIRECTORY "/a/b", open(".extracted", O_WRONLY | O_CREAT, 0600));
    restore_temp_files("", ".archive", ".images");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
