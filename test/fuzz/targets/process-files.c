/*
 * Fuzzes the code that presents other nodes' processes as files: the entries of krg-procfs, and the snapshot
 * of krg-proc-view. The first message of the input is a process's descriptor list, and the rest of the input
 * is a view, as in process-view.c. The snapshot may create no file outside its directory.
 *
 * Links: procfs
 * Replaces: live_view live_view_with live_descriptors live_age_ms
 * Covers: commands/procfs/descriptors.c commands/procfs/entries.c commands/procfs/paths.c
 * commands/cluster-proc/tree.c
 */
#include "commands/cluster-proc/tree.h"
#include "commands/procfs/procfs.h"
#include "isolation.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static struct view view;
static struct descriptor_list descriptors;

const struct view *__wrap_live_view(long max_age_ms) {
    return &view;
}

const struct view *__wrap_live_view_with(unsigned kind) {
    return &view;
}

const struct descriptor_list *__wrap_live_descriptors(const struct view_row *row, uint32_t *uid,
                                                      uint32_t *gid) {
    *uid = row->uid;
    *gid = row->gid;
    return &descriptors;
}

long __wrap_live_age_ms(void) {
    return 0;
}

/* Lists, looks up and reads every entry, as `grep -r` would. The kernel knows an entry only by its number. */
static void visit(uint64_t number) {
    static char buffer[4096], copy[4096];
    const struct node node = node_of(number);
    struct fuse_attr attributes;
    struct node child;
    const char *text;
    size_t length;
    char name[256];
    if (describe_node(node, &attributes) != 0) return;
    if (S_ISLNK(attributes.mode)) read_node_link(node, 1000, buffer, sizeof buffer);
    if (S_ISREG(attributes.mode) && read_node(node, buffer, sizeof buffer, &text, &length) == 0) {
        REQUIRE(text != buffer || length <= sizeof buffer);
        memcpy(copy, text, length < sizeof copy ? length : sizeof copy);
    }
    if (!S_ISDIR(attributes.mode)) return;
    for (uint64_t cookie = 0; next_entry(node, &cookie, name, sizeof name, &child);) {
        REQUIRE(name[0] != '\0' && strchr(name, '/') == NULL && strcmp(name, "..") != 0);
        if (find_entry(node, name, &child) == 0) visit(node_number(child));
    }
}

static void write_snapshot(void) {
    const struct view_self self = {view.row_count == 0 ? 0 : view.rows[0].pid, "ps", (char *[]){"ps", NULL}};
    REQUIRE(mkdir("outside", 0755) == 0 && mkdir("outside/snapshot", 0755) == 0);
    int directory = open("outside/snapshot", O_RDONLY);
    REQUIRE(write_fixed_entries(directory) == 0);
    write_tree(directory, &view, &self,
               (struct tree_options){.local = true, .memory = true, .threads = true});
    REQUIRE(rename("outside/snapshot", "snapshot") == 0 && rmdir("outside") == 0);
}

static void play(struct reader input) {
    struct reader list;
    if (!next_message(&input, &list)) return;
    REQUIRE(parse_descriptors(&descriptors, list.pos, bytes_left(&list)));
    if (!view_parse(&view, input.pos, bytes_left(&input))) return;
    visit(node_number((struct node){.kind = NODE_DIRECTORY}));
    write_snapshot();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
