/*
 * Fuzzes the requests of a compromised file server to the broker of the temporary directories, with real
 * mounts and extended attributes. The broker must neither change nor show another program's files, and must
 * create no symbolic link and no reserved name. Each message of the input is a u8 operation, a u8 directory,
 * a u16 argument, a u8 length of the name, the name, and the new name.
 *
 * Links: homefs
 * Replaces: open_mount_point
 * Covers: homefs/home/temp-broker.c
 */
#include "homefs/home/temp-broker.c"

#include "isolation.h"

/* Not a request: another of the user's programs removes one of the tree's entries from the real directory. */
enum { REMOVE_ELSEWHERE = TEMP_LINK + 1 };

/* The view has /tmp, but no /var/tmp. The real files are below the input's working directory. */
static const char *const DIRECTORIES[] = {"tmp",     "tmp/d",    "tmp/e",        "var",
                                          "var/tmp", "skeleton", "skeleton/tmp", "view"};

/* The view shows r and the directory e, which are exports, but the broker must leave both alone. */
static const char *const FOREIGN[] = {"tmp/f", "tmp/d", "tmp/d/f", "tmp/r", "tmp/e", "var/tmp/f", "outside"};
enum { FOREIGN_COUNT = sizeof FOREIGN / sizeof *FOREIGN };

static int top;

int __real_open_mount_point(int directory, const char *path);

int __wrap_open_mount_point(int directory, const char *path) {
    return path[0] == '/' ? __real_open_mount_point(top, path + 1) : __real_open_mount_point(directory, path);
}

/* The input has no effective capability otherwise. */
static void raise_sys_admin(void) {
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct sets[2];
    REQUIRE(syscall(SYS_capget, &header, sets) == 0);
    sets[0].effective = 1U << CAP_SYS_ADMIN;
    REQUIRE(syscall(SYS_capset, &header, sets) == 0);
}

static void bind_mount(const char *source, const char *target, unsigned attributes) {
    int mount = clone_mount(top, source, false);
    REQUIRE(restrict_mount(mount, attributes, false) && attach_mount(mount, open_entry(top, target)));
}

/* The file w is a writable export, and therefore counts as the tree's own. */
static void create_files(struct stat foreign[FOREIGN_COUNT]) {
    for (size_t i = 0; i < sizeof DIRECTORIES / sizeof *DIRECTORIES; i++)
        REQUIRE(mkdir(DIRECTORIES[i], 0700) == 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) mknod(FOREIGN[i], S_IFREG | 0600, 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) REQUIRE(lstat(FOREIGN[i], &foreign[i]) == 0);
    REQUIRE(symlink("../outside", "tmp/l") == 0 && mknod("tmp/w", S_IFREG | 0600, 0) == 0);
    REQUIRE(mknod("skeleton/tmp/r", S_IFREG, 0) == 0 && mknod("skeleton/tmp/w", S_IFREG, 0) == 0 &&
            mkdir("skeleton/tmp/e", 0) == 0);
    bind_mount("skeleton", "view", MOUNT_ATTR_RDONLY);
    bind_mount("tmp/r", "view/tmp/r", MOUNT_ATTR_RDONLY);
    bind_mount("tmp/w", "view/tmp/w", 0);
    bind_mount("tmp/e", "view/tmp/e", 0);
}

static void read_name(struct reader *message, char name[NAME_MAX + 1], size_t length) {
    if (length > bytes_left(message)) length = bytes_left(message);
    read_field(message, name, length > NAME_MAX + 1 ? NAME_MAX + 1 : length);
}

static void check_name(int shown, const char *name) {
    struct stat file;
    if (!is_valid_name(name) || fstatat(shown, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    REQUIRE(strcmp(name, "f") != 0 && strcmp(name, "d") != 0 && strcmp(name, "l") != 0);
    REQUIRE(strcmp(name, "u") != 0 && strcmp(name, "_u") != 0 && !S_ISLNK(file.st_mode));
}

static void remove_elsewhere(int real, const char *name) {
    int entry = is_valid_name(name) ? open_entry(real, name) : -1;
    if (entry >= 0 && has_mark(entry) && unlinkat(real, name, 0) != 0) unlinkat(real, name, AT_REMOVEDIR);
    close_if_open(entry);
}

static void play(struct reader input) {
    struct stat foreign[FOREIGN_COUNT], now;
    top = open(".", O_PATH);
    own_tree_id = "tree";
    user_name = "u";
    raise_sys_admin();
    create_files(foreign);
    const int view = open_entry(top, "view"), skeleton = open_entry(top, "skeleton");
    const int real = open_entry(top, "tmp"), shown = open_entry(view, "tmp");
    REQUIRE(fchdir(proc_directory()) == 0);
    for (struct reader message; next_message(&input, &message);) {
        struct temp_request request = {.operation = read_u8(&message)};
        request.directory = read_u8(&message);
        request.argument = read_u16(&message);
        read_name(&message, request.name, read_u8(&message));
        read_name(&message, request.new_name, SIZE_MAX);
        if (request.operation == REMOVE_ELSEWHERE) remove_elsewhere(real, request.name);
        else handle_request(view, skeleton, &request);
        check_name(shown, request.name);
        check_name(shown, request.new_name);
    }
    REQUIRE(fchdir(top) == 0 && umount2("view", MNT_DETACH) == 0);
    for (int i = 0; i < FOREIGN_COUNT; i++) {
        REQUIRE(lstat(FOREIGN[i], &now) == 0 && !is_created_by_tree(FOREIGN[i], own_tree_id));
        REQUIRE(now.st_ino == foreign[i].st_ino && now.st_nlink == foreign[i].st_nlink);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
