/*
 * Fuzzes a home node's reports of changed files, and the requests to krg-replayer, which repeats the changes
 * for inotify. Real files stand for the FUSE mount. No report may make the replayer use a name that leaves
 * its directory. Each message of the input starts with a u8 from `enum event`.
 *
 * Links: homefs
 * Replaces: dry_run open_by_handle_at
 * Covers: sandbox/homefs/remote/change-events.c sandbox/homefs/remote/replayer.c
 */
#include "isolation.h"

#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* The mount point of the only FUSE connection is the input's directory. */
static const char *redirect(const char *path) {
    return strcmp(path, "/0") == 0 ? INPUT_DIRECTORY : path;
}
#define statx(directory, path, ...) statx(directory, redirect(path), __VA_ARGS__)
#define chdir(path) chdir(redirect(path))
#include "sandbox/homefs/remote/change-events.c"
#include "sandbox/homefs/remote/replayer.c"

enum event {
    EVENT_CHANGE, /* from the home node: a `struct change` */
    EVENT_STEP,   /* from a compromised endpoint: a `struct replay_step`, padded with its last byte */
};

/* The files by node ID. Unlike a path, a handle still works after a rename or an unlink. */
static const char *const NODES[] = {"", ".", "2", "3", "2/f", "f"};
enum { NODE_COUNT = sizeof NODES / sizeof *NODES };
static int nodes[NODE_COUNT];

int __wrap_open_by_handle_at(int mount, struct file_handle *handle, int flags) {
    const uint32_t id = ((const uint32_t *)handle->f_handle)[1];
    return dup(id < NODE_COUNT ? nodes[id] : -1);
}

static void check_place(const struct place *place) {
    REQUIRE(place->node.id < MAX_NODES && place->name[NAME_MAX] == '\0');
    REQUIRE(place->node.id == 0 || (strchr(place->name, '/') == NULL && strcmp(place->name, "..") != 0));
}

int __wrap_dry_run(struct replay_step *step, uint32_t at_place, uint32_t at_other) {
    check_place(&step->place);
    check_place(&step->other);
    return replay(step);
}

static void play_change(struct reader *message) {
    struct fuse_out_header *head = malloc(sizeof *head + bytes_left(message));
    head->len = sizeof *head + bytes_left(message);
    read_field(message, head + 1, bytes_left(message));
    queue_change(head);
}

static void play_step(struct reader *message, uint32_t device) {
    struct replay_step step;
    memset(&step, message->end[-1], sizeof step);
    read_field(message, &step, bytes_left(message) % (sizeof step + 1));
    step.device ^= device; /* the number differs between runs */
    replay(&step);
}

static void play(struct reader input) {
    struct stat root;
    REQUIRE(mkdir("2", 0700) == 0 && mkdir("3", 0700) == 0 && stat(".", &root) == 0);
    REQUIRE(mknod("2/f", S_IFREG | 0600, 0) == 0 && mknod("f", S_IFREG | 0600, 0) == 0);
    for (int id = 0; id < NODE_COUNT; id++) nodes[id] = open(NODES[id], O_PATH);
    const uint32_t device = minor(root.st_dev);
    const struct watch watches[] = {{{2}, device, IN_ALL_EVENTS},
                                    {{2}, device + 1, IN_ATTRIB},
                                    {{3}, device, IN_MOVED_TO},
                                    {{4}, device, IN_ALL_EVENTS}};
    list = (struct watch_list){watches, sizeof watches / sizeof *watches};
    for (struct reader message; next_message(&input, &message);) {
        if (read_u8(&message) == EVENT_STEP) play_step(&message, device);
        else play_change(&message);
    }
    replay_queue(queue);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
