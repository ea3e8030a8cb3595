/*
 * Fuzzes the requests of a compromised worker to the root broker of `krg-pages fetch`. The broker may open
 * only root's own files in the image directory, and the files of the guest's cgroup. Each message of the
 * input is a u8 operation, a u8 option and the path.
 *
 * Links: pages
 * Replaces: fstat fstatfs
 * Covers: migration/pages/fetch-broker.c
 */
#include "migration/pages/fetch-broker.c"

#include "isolation.h"

#include <stdio.h>

static const char *const DIRECTORIES[] = {"images", "images/d", "1.2", "1.3", "1.2/x"};
static const char *const PROTECTED[] = {"secret",          "images/foreign",    "images/d/file",
                                        "1.3/cgroup.kill", "1.3/cgroup.events", "1.2/x/cgroup.kill"};
enum { PROTECTED_COUNT = sizeof PROTECTED / sizeof *PROTECTED };

static ino_t protected_inodes[PROTECTED_COUNT];

int __real_fstat(int fd, struct stat *status);

/* The input runs without root, so the broker sees every file as root's, except for images/foreign. */
int __wrap_fstat(int fd, struct stat *status) {
    int result = __real_fstat(fd, status);
    if (result == 0 && status->st_ino != protected_inodes[1]) status->st_uid = 0;
    return result;
}

int __wrap_fstatfs(int fd, struct statfs *file_system) {
    file_system->f_type = CGROUP2_SUPER_MAGIC;
    return 0;
}

static ino_t create_file(const char *path) {
    struct stat status;
    int fd = open(path, O_WRONLY | O_CREAT, 0600);
    REQUIRE(write(fd, "x", 1) == 1 && fstat(fd, &status) == 0 && close(fd) == 0);
    return status.st_ino;
}

static void create_files(void) {
    for (size_t i = 0; i < sizeof DIRECTORIES / sizeof *DIRECTORIES; i++) mkdir(DIRECTORIES[i], 0700);
    for (int i = 0; i < PROTECTED_COUNT; i++) protected_inodes[i] = create_file(PROTECTED[i]);
    create_file("images/own");
    create_file("1.2/cgroup.kill");
    create_file("1.2/cgroup.events");
    REQUIRE(symlink("../secret", "images/soft") == 0 && link("secret", "images/hard") == 0);
    REQUIRE(symlink("../1.3", "images/1.2") == 0 && mkfifo("images/fifo", 0600) == 0);
}

static void check_opened(int fd, const struct request *request, int images) {
    struct stat opened, entry;
    REQUIRE(fstat(fd, &opened) == 0 && S_ISREG(opened.st_mode));
    for (int i = 0; i < PROTECTED_COUNT; i++) REQUIRE(opened.st_ino != protected_inodes[i]);
    if (request->operation != OPEN_IMAGE) return;
    REQUIRE(strchr(request->path, '/') == NULL);
    REQUIRE(fstatat(images, request->path, &entry, AT_SYMLINK_NOFOLLOW) == 0 &&
            entry.st_ino == opened.st_ino);
}

static void play(struct reader input) {
    struct stat status;
    create_files();
    int images = open("images", O_RDONLY), attached = socket(AF_UNIX, SOCK_STREAM, 0);
    for (struct reader message; next_message(&input, &message);) {
        struct request request = {.operation = read_u8(&message)};
        int opened = -1;
        request.option = read_u8(&message);
        read_field(&message, request.path,
                   bytes_left(&message) < sizeof request.path ? bytes_left(&message) : sizeof request.path);
        int error = perform(&request, attached, images, "1.2.3", &opened);
        REQUIRE(error == 0 || opened < 0);
        if (opened >= 0) check_opened(opened, &request, images);
        close(opened);
    }
    for (int i = 0; i < PROTECTED_COUNT; i++)
        REQUIRE(stat(PROTECTED[i], &status) == 0 && status.st_size == 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    created_files = 0;
    return run_isolated(play, data, size);
}
