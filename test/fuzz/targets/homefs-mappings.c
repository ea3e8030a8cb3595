/*
 * Fuzzes the queries of a compromised endpoint to krg-mappings, and the files of /proc that the helper
 * parses, in which a guest or its home node chooses the names. /proc is simulated, and no process is opened.
 * The input is a u8 (odd: the home end), a `struct query`, and one message for each file that the helper
 * reads.
 *
 * Links: homefs
 * Replaces: read_text
 * Covers: sandbox/homefs/common/mapping-helper.c
 */
#include "isolation.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

enum { USER_ID = 1 };

static struct reader files;
static char *line_buffer;

static FILE *open_next_file(void) {
    struct reader text;
    return next_message(&files, &text) ? fmemopen((void *)text.pos, bytes_left(&text), "r") : NULL;
}

long __wrap_read_text(const char *path, char *buffer, size_t size) {
    FILE *file = open_next_file();
    if (file == NULL) return -1;
    const size_t length = fread(buffer, 1, size - 1, file);
    buffer[length] = '\0';
    fclose(file);
    return length;
}

/* The helper never frees its line, and isolation.c does not see the allocations of the C library. */
static ssize_t read_line(char **line, size_t *capacity, FILE *file) {
    const ssize_t length = getline(line, capacity, file);
    line_buffer = *line;
    return length;
}

/* These are macros and not replacements, because libFuzzer needs some of the real functions. */
#define fopen(path, mode) open_next_file()
#define getline read_line
#define opendir(path) opendir(".")
#define statx(directory, path, ...) statx(directory, ".", __VA_ARGS__)
#define setitimer(...) 0
#define syscall(...) open("1", O_WRONLY)
#include "sandbox/homefs/common/mapping-helper.c"

static void play(struct reader input) {
    struct query query = {0};
    const bool is_home = read_u8(&input) % 2 == 1;
    read_field(&input, &query, sizeof query);
    files = input;
    /* Each directory lists one process, thread or descriptor. */
    REQUIRE(mknod("1", S_IFREG | 0600, 0) == 0);
    if (is_home) inspect_local_processes(&query, USER_ID);
    else if (query.type == QUERY_CALL || query.type == QUERY_READER) answer_call_query(&query, USER_ID);
    else answer_remote_end(&query, USER_ID);
    free(line_buffer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
