/*
 * Fuzzes the requests of a compromised file server to the broker of the temporary directories, with real
 * mounts and extended attributes. The broker must neither change nor show another program's files, and must
 * create no symbolic link and no reserved name. Each message of the input is a u8 operation, a u16 argument,
 * a u8 length of the name, the name, and the new name.
 *
 * Links: homefs
 * Covers: homefs/home/temp-broker.c
 */
#include "homefs/home/temp-broker.c"

#include "isolation.h"

static const char *const FOREIGN[] = {"real/f", "real/d", "real/d/f", "outside"};
enum { FOREIGN_COUNT = sizeof FOREIGN / sizeof *FOREIGN };

/* The input has no effective capability otherwise. */
static void raise_sys_admin(void) {
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct sets[2];
    REQUIRE(syscall(SYS_capget, &header, sets) == 0);
    sets[0].effective = 1U << CAP_SYS_ADMIN;
    REQUIRE(syscall(SYS_capset, &header, sets) == 0);
}

static struct temp_directory create_directories(int top, struct stat foreign[FOREIGN_COUNT]) {
    REQUIRE(mkdir("real", 0700) == 0 && mkdir("real/d", 0700) == 0 && symlink("../outside", "real/l") == 0);
    REQUIRE(mkdir("skeleton", 0700) == 0 && mkdir("shown", 0700) == 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) mknod(FOREIGN[i], S_IFREG | 0600, 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) REQUIRE(lstat(FOREIGN[i], &foreign[i]) == 0);
    int view = clone_mount(top, "skeleton", false);
    REQUIRE(restrict_mount(view, MOUNT_ATTR_RDONLY, false) && attach_mount(view, open_entry(top, "shown")));
    return (struct temp_directory){open_entry(top, "real"), open_entry(top, "shown"),
                                   open_entry(top, "skeleton")};
}

static void read_name(struct reader *message, char name[NAME_MAX + 1], size_t length) {
    if (length > bytes_left(message)) length = bytes_left(message);
    read_field(message, name, length > NAME_MAX + 1 ? NAME_MAX + 1 : length);
}

static void check_name(const struct temp_directory *directory, const char *name) {
    struct stat file;
    if (!is_valid_name(name) || fstatat(directory->shown, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    REQUIRE(strcmp(name, "f") != 0 && strcmp(name, "d") != 0 && strcmp(name, "l") != 0);
    REQUIRE(strcmp(name, "u") != 0 && strcmp(name, "_u") != 0 && !S_ISLNK(file.st_mode));
}

static void play(struct reader input) {
    struct stat foreign[FOREIGN_COUNT], now;
    int top = open(".", O_PATH);
    own_tree_id = "tree";
    user_name = "u";
    raise_sys_admin();
    const struct temp_directory directory = create_directories(top, foreign);
    REQUIRE(fchdir(proc_directory()) == 0);
    for (struct reader message; next_message(&input, &message);) {
        struct temp_request request = {.operation = read_u8(&message)};
        request.argument = read_u16(&message);
        read_name(&message, request.name, read_u8(&message));
        read_name(&message, request.new_name, SIZE_MAX);
        execute(&directory, &request);
        check_name(&directory, request.name);
        check_name(&directory, request.new_name);
    }
    REQUIRE(fchdir(top) == 0 && umount2("shown", MNT_DETACH) == 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) {
        REQUIRE(lstat(FOREIGN[i], &now) == 0 && !is_created_by_tree(FOREIGN[i], own_tree_id));
        REQUIRE(now.st_ino == foreign[i].st_ino && now.st_nlink == foreign[i].st_nlink);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
