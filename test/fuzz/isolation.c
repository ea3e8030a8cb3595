/* Confines an input and undoes its effects; see isolation.h. instrumented.mk lists the wrapped functions. */
#include "isolation.h"

#include "base/privileges/privileges.h"
#include "base/system/errors.h"

#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <poll.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* For functions that the sanitizers' runtime can call before it has mapped the shadow memory. */
#define UNSANITIZED __attribute__((no_sanitize("address", "undefined")))
#define JAIL "/run"

enum { NOBODY = 65534, PAGE_BYTES = 4096, MAX_BLOCKS = 1 << 16, MAX_MAPPINGS = 32, LOW_DESCRIPTORS = 64 };

extern char program_data_start[], program_data_end[], program_bss_start[], program_bss_end[];
void *__real_malloc(size_t), *__real_calloc(size_t, size_t), *__real_realloc(void *, size_t),
    __real_free(void *);
_Noreturn void __real_exit(int), __real__exit(int);
ProtobufCMessage *__real_protobuf_c_message_unpack(const ProtobufCMessageDescriptor *, ProtobufCAllocator *,
                                                   size_t, const uint8_t *);
void __real_protobuf_c_message_free_unpacked(ProtobufCMessage *, ProtobufCAllocator *);

static bool is_playing;
static jmp_buf input_end;
static int real_root, real_cwd, proc;
static char *initial_data;
static void *blocks[MAX_BLOCKS];
static struct {
    void *memory;
    size_t size;
} mappings[MAX_MAPPINGS];
static size_t block_count, mapping_count;

void abort_setup(const char *step) {
    perror(step);
    abort();
}

/* ---- memory ---- */

UNSANITIZED static void *track(void *block) {
    if (is_playing && block != NULL && block_count < MAX_BLOCKS) blocks[block_count++] = block;
    return block;
}

UNSANITIZED static void untrack(void *block) {
    for (size_t i = block_count; i-- > 0;) {
        if (blocks[i] != block) continue;
        blocks[i] = blocks[--block_count];
        return;
    }
}

UNSANITIZED void *__wrap_malloc(size_t size) {
    return track(__real_malloc(size));
}

UNSANITIZED void *__wrap_calloc(size_t count, size_t size) {
    return track(__real_calloc(count, size));
}

UNSANITIZED void *__wrap_realloc(void *block, size_t size) {
    untrack(block);
    return track(__real_realloc(block, size));
}

UNSANITIZED void __wrap_free(void *block) {
    untrack(block);
    __real_free(block);
}

static void *allocate_field(void *unused, size_t size) {
    return __wrap_malloc(size);
}

static void free_field(void *unused, void *block) {
    __wrap_free(block);
}

/* The calls of malloc(3) within a shared library are not wrapped. */
static ProtobufCAllocator allocator = {.alloc = allocate_field, .free = free_field};

ProtobufCMessage *__wrap_protobuf_c_message_unpack(const ProtobufCMessageDescriptor *descriptor,
                                                   ProtobufCAllocator *unused, size_t size,
                                                   const uint8_t *data) {
    return __real_protobuf_c_message_unpack(descriptor, &allocator, size, data);
}

void __wrap_protobuf_c_message_free_unpacked(ProtobufCMessage *message, ProtobufCAllocator *unused) {
    __real_protobuf_c_message_free_unpacked(message, &allocator);
}

void *map_for_input(size_t size) {
    size_t usable = (size + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
    char *memory =
        mmap(NULL, usable + PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    REQUIRE(mapping_count < MAX_MAPPINGS && mprotect(memory, usable, PROT_READ | PROT_WRITE) == 0);
    mappings[mapping_count].memory = memory;
    mappings[mapping_count++].size = usable + PAGE_BYTES;
    return memory;
}

/* Unlike memcpy(3) and memset(3), these functions may cross the red zones between global variables. */
static void copy_unchecked(void *to, const void *from, size_t size) {
    __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(size) : : "memory");
}

static void clear_unchecked(void *to, size_t size) {
    __asm__ volatile("rep stosb" : "+D"(to), "+c"(size) : "a"(0) : "memory");
}

static void reset_memory(void) {
    while (block_count > 0) __real_free(blocks[--block_count]);
    for (; mapping_count > 0; mapping_count--)
        munmap(mappings[mapping_count - 1].memory, mappings[mapping_count - 1].size);
    copy_unchecked(program_data_start, initial_data, (size_t)(program_data_end - program_data_start));
    clear_unchecked(program_bss_start, (size_t)(program_bss_end - program_bss_start));
}

/* ---- files and credentials ---- */

static void prepare(void) {
    size_t size = (size_t)(program_data_end - program_data_start);
    copy_unchecked(initial_data = malloc(size), program_data_start, size);
    enter_private_directory(JAIL);
    REQUIRE(chmod(JAIL, 0755) == 0 && mkdir(JAIL "/dev", 0755) == 0 && mkdir(JAIL "/dev/pts", 0755) == 0);
    REQUIRE(chmod(JAIL "/dev", 0755) == 0 &&
            mount("fuzz", JAIL "/dev/pts", "devpts", 0, "ptmxmode=0666") == 0);
    real_root = open("/", O_RDONLY);
    real_cwd = open(".", O_RDONLY);
    proc = open("/proc", O_RDONLY);
    REQUIRE(real_root >= 0 && real_cwd >= 0 && proc >= 0 && setgroups(0, NULL) == 0);
}

int proc_directory(void) {
    return proc;
}

/*
 * The capabilities stay permitted, but are effective only for root. Raw system calls change only this thread,
 * and leave libFuzzer's thread alone.
 */
static void become(uid_t id) {
    REQUIRE(prctl(PR_SET_KEEPCAPS, 1) == 0 && keep_capabilities(UINT64_MAX));
    REQUIRE(syscall(SYS_setresgid, id, id, id) == 0 && syscall(SYS_setresuid, id, id, id) == 0);
}

static void enter_jail(void) {
    REQUIRE(chroot(JAIL) == 0 && mkdir(INPUT_DIRECTORY, 0755) == 0 && chdir(INPUT_DIRECTORY) == 0);
    REQUIRE(chown(".", NOBODY, NOBODY) == 0);
    become(NOBODY);
    is_playing = true;
}

static int remove_file(const char *path, const struct stat *file, int type, struct FTW *position) {
    return remove(path);
}

static void leave_jail(void) {
    is_playing = false;
    become(0);
    REQUIRE(chdir("/") == 0 && nftw(INPUT_DIRECTORY, remove_file, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) == 0);
    REQUIRE(fchdir(real_root) == 0 && chroot(".") == 0 && fchdir(real_cwd) == 0);
}

/*
 * Called when a sanitizer prints. A report needs the symbolizer, and libFuzzer then saves the input. After a
 * mere warning, the input continues, and must stay confined.
 */
UNSANITIZED void __sanitizer_on_print(const char *text) {
    if (is_playing && (strstr(text, "ERROR") || strstr(text, "runtime error") || strstr(text, "#0 ")))
        leave_jail();
}

UNSANITIZED void __wrap_exit(int status) {
    if (is_playing) longjmp(input_end, 1);
    __real_exit(status);
}

UNSANITIZED void __wrap__exit(int status) {
    if (is_playing) longjmp(input_end, 1);
    __real__exit(status);
}

static void discard_message(const char *message, bool is_fatal) {
}

int run_isolated(void (*play)(struct reader input), const uint8_t *data, size_t size) {
    struct pollfd before[LOW_DESCRIPTORS];
    if (initial_data == NULL) prepare();
    for (int fd = 0; fd < LOW_DESCRIPTORS; fd++) before[fd] = (struct pollfd){.fd = fd};
    poll(before, LOW_DESCRIPTORS, 0);
    mode_t mask = umask(0);
    error_writer = discard_message;
    enter_jail();
    if (setjmp(input_end) == 0) play(make_reader(data, size));
    for (int fd = 0; fd < LOW_DESCRIPTORS; fd++)
        if (before[fd].revents == POLLNVAL) close(fd);
    close_range(LOW_DESCRIPTORS, ~0U, 0);
    leave_jail();
    umask(mask);
    reset_memory();
    return 0;
}
