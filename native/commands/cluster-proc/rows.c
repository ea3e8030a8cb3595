/*
 * Parses a "view": the local agent's snapshot of all processes in the cluster, with one row per process or
 * thread. Also looks up rows by PID and formats the /proc/PID files from a row. Used by krg-proc-view and
 * krg-procfs. The wire format is defined in proto/native/control.proto and agent/api/procfs/row-format.ts.
 *
 * Rows and file names originate on other nodes. The parser drops an invalid row or file
 * and keeps the rest, so that one node cannot hide the processes of the others.
 */
#include "commands/cluster-proc/rows.h"

#include "base/agent/control.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MAX_TEXT_PATH_BYTES = 255 };

/*
 * The read permissions match the kernel's /proc, except that the kernel lets other users read 0 from
 * `wchan`. Mode 0777 marks a symbolic link.
 */
const struct view_file view_files[PART_COUNT - PART_FILES] = {
    {"wchan", 0400},     {"cgroup", 0444},    {"loginuid", 0444},      {"sessionid", 0444},
    {"limits", 0444},    {"oom_score", 0444}, {"oom_score_adj", 0444}, {"oom_adj", 0444},
    {"schedstat", 0444}, {"autogroup", 0444}, {"cpuset", 0444},        {"environ", 0400},
    {"io", 0400},        {"exe", 0777},       {"cwd", 0777},           {"root", 0777},
};

static double read_double(struct reader *reader) {
    double value = 0;
    read_field(reader, &value, sizeof value);
    return value;
}

static struct slice read_slice(struct reader *reader, uint32_t length) {
    return (struct slice){(const char *)read_bytes(reader, length), length};
}

static bool read_parts(struct view_row *row, struct reader *reader) {
    while (reader->ok && bytes_left(reader) > 0) {
        uint8_t part = read_u8(reader);
        struct slice slice = read_slice(reader, read_u32(reader));
        if (part > 0 && part < PART_COUNT) row->parts[part] = slice;
    }
    return reader->ok;
}

static bool add_row(struct view *view, const struct view_row *row, size_t *capacity) {
    if (view->row_count == *capacity) {
        *capacity = *capacity == 0 ? 1024 : 2 * *capacity;
        struct view_row *rows = realloc(view->rows, *capacity * sizeof *rows);
        if (rows == NULL) return false;
        view->rows = rows;
    }
    view->rows[view->row_count++] = *row;
    return true;
}

static bool is_valid_row(const struct view_row *row) {
    for (unsigned part = PART_HEAD; part <= PART_TAIL; part++)
        if (row->parts[part].length > MAX_STAT_PART_BYTES) return false;
    return row->pid > 0 && row->pid < VIEW_PID_LIMIT && row->tgid > 0 && row->tgid < VIEW_PID_LIMIT;
}

/* Returns false if the row is invalid. */
static bool read_row(struct view_row *row, const struct view_node *node, struct reader *fields) {
    *row = (struct view_row){.node = node};
    for (unsigned part = PART_HEAD; part < PART_FILES; part++) row->parts[part].text = "";
    row->pid = read_u32(fields);
    row->tgid = read_u32(fields);
    row->uid = read_u32(fields);
    row->gid = read_u32(fields);
    row->start = read_double(fields) + node->start_time_offset;
    row->processor = read_u32(fields) + node->cpu_base;
    return read_parts(row, fields) && is_valid_row(row);
}

/* Returns false if memory is exhausted. */
static bool read_rows(struct view *view, const struct view_node *node, struct reader *reader,
                      size_t *capacity) {
    while (reader->ok && bytes_left(reader) > 0) {
        struct view_row row;
        /* A row's length field includes its own four bytes. */
        struct reader fields = read_block(reader, read_u32(reader) - sizeof(uint32_t));
        if (fields.ok && read_row(&row, node, &fields) && !add_row(view, &row, capacity)) return false;
    }
    return true;
}

static struct slice to_slice(ProtobufCBinaryData bytes) {
    return (struct slice){bytes.len == 0 ? "" : (const char *)bytes.data, (uint32_t)bytes.len};
}

static bool read_node(struct view *view, const NodeRows *from, size_t *capacity) {
    if (view->node_count == MAX_NODES) return false;
    struct view_node *node = &view->nodes[view->node_count++];
    *node = (struct view_node){.id = from->id,
                               .unresponsive = from->is_stale,
                               .start_time_offset = from->shift_ticks,
                               .cpu_base = from->cpu_base};
    copy_slice(to_slice(from->name), node->name, sizeof node->name);
    struct reader reader = make_reader((const unsigned char *)to_slice(from->rows).text, from->rows.len);
    return read_rows(view, node, &reader, capacity);
}

/* Removes `prefix` from the start of `slice`. Returns false if the slice does not start with the prefix. */
static bool skip_prefix(struct slice *slice, const char *prefix) {
    uint32_t length = (uint32_t)strlen(prefix);
    if (slice->length < length || memcmp(slice->text, prefix, length) != 0) return false;
    *slice = (struct slice){slice->text + length, slice->length - length};
    return true;
}

/* Removes "NAME/" from the start of `path`. Node names follow agent/cluster/rpc/member-certificate.ts. */
static bool skip_node_name(struct slice *path) {
    if (path->length == 0 || !isalnum((unsigned char)*path->text)) return false;
    while (path->length > 0 && (isalnum((unsigned char)*path->text) || memchr("_.-", *path->text, 3) != NULL))
        *path = (struct slice){path->text + 1, path->length - 1};
    return skip_prefix(path, "/");
}

/* Accepts FILE, local/FILE and nodes/NAME/FILE for the files in agent/platform/linux/proc/view-files.ts. */
static bool is_valid_text_path(struct slice path) {
    static const char *const FILES[] = {"stat", "meminfo", "loadavg", "uptime", "cpuinfo", "vmstat"};
    if (path.length > MAX_TEXT_PATH_BYTES) return false;
    if (!skip_prefix(&path, "local/") && skip_prefix(&path, "nodes/") && !skip_node_name(&path)) return false;
    for (size_t i = 0; i < sizeof FILES / sizeof *FILES; i++)
        if (path.length == strlen(FILES[i]) && memcmp(path.text, FILES[i], path.length) == 0) return true;
    return false;
}

static bool read_message(struct view *view, const ProcView *message) {
    size_t capacity = 0;
    for (size_t i = 0; i < message->n_nodes; i++)
        if (!read_node(view, message->nodes[i], &capacity)) return false;
    for (size_t i = 0; i < message->n_files && view->text_count < MAX_TEXTS; i++) {
        const struct view_text file = {to_slice(message->files[i]->path), to_slice(message->files[i]->text)};
        if (is_valid_text_path(file.path)) view->texts[view->text_count++] = file;
    }
    return true;
}

/*
 * Sorts by process (tgid), with the main thread before the other threads. If two rows have the same PID, the
 * row from a responsive node comes first.
 */
static int compare_rows(const void *left_row, const void *right_row) {
    const struct view_row *left = left_row, *right = right_row;
    if (left->tgid != right->tgid) return left->tgid < right->tgid ? -1 : 1;
    bool left_thread = left->pid != left->tgid, right_thread = right->pid != right->tgid;
    if (left_thread != right_thread) return left_thread ? 1 : -1;
    if (left->pid != right->pid) return left->pid < right->pid ? -1 : 1;
    return (int)left->node->unresponsive - (int)right->node->unresponsive;
}

/*
 * Keeps the first of several sorted rows with the same PID. Two nodes can both report a migrating process,
 * because the nodes are not queried at exactly the same moment.
 */
static void drop_duplicates(struct view *view) {
    size_t unique_count = 0;
    for (size_t i = 0; i < view->row_count; i++) {
        struct view_row *last = unique_count == 0 ? NULL : &view->rows[unique_count - 1];
        if (last != NULL && last->pid == view->rows[i].pid && last->tgid == view->rows[i].tgid) continue;
        view->rows[unique_count++] = view->rows[i];
    }
    view->row_count = unique_count;
}

bool view_parse(struct view *view, const unsigned char *bytes, size_t size) {
    memset(view, 0, sizeof *view);
    view->message = proc_view__unpack(NULL, size, bytes);
    if (view->message == NULL || !read_message(view, view->message)) {
        view_free(view);
        return false;
    }
    if (view->row_count > 0) qsort(view->rows, view->row_count, sizeof *view->rows, compare_rows);
    drop_duplicates(view);
    return true;
}

void view_free(struct view *view) {
    free(view->rows);
    free_control(view->message);
    memset(view, 0, sizeof *view);
}

size_t view_lower_bound(const struct view *view, uint32_t pid) {
    size_t low = 0, high = view->row_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (view->rows[middle].tgid < pid) low = middle + 1;
        else high = middle;
    }
    return low;
}

const struct view_row *view_find(const struct view *view, uint32_t pid, uint32_t tid) {
    for (size_t i = view_lower_bound(view, pid); i < view->row_count && view->rows[i].tgid == pid; i++)
        if (view->rows[i].pid == tid) return &view->rows[i];
    return NULL;
}

const struct slice *view_text_at(const struct view *view, const char *path) {
    size_t length = strlen(path);
    for (size_t i = 0; i < view->text_count; i++)
        if (view->texts[i].path.length == length && memcmp(view->texts[i].path.text, path, length) == 0)
            return &view->texts[i].text;
    return NULL;
}

/* Formatting of a process's /proc files from its row. */

static const char UNRESPONSIVE_STATE = '?'; /* not a state letter that the kernel uses */
static const unsigned long PAGE_KIB = 4;

static size_t clamp_length(int count, size_t size) {
    if (count < 0) return 0;
    return (size_t)count < size ? (size_t)count : size - 1;
}

size_t copy_slice(struct slice slice, char *text, size_t size) {
    size_t length = slice.length < size ? slice.length : size - 1;
    memcpy(text, slice.text, length);
    text[length] = '\0';
    return length;
}

static const char *find_last(const struct slice *slice, char character) {
    return memrchr(slice->text, character, slice->length);
}

struct slice view_name(const struct view_row *row) {
    const struct slice *head = &row->parts[PART_HEAD];
    const char *open = memchr(head->text, '(', head->length), *close = find_last(head, ')');
    if (open == NULL || close == NULL || close < open) return (struct slice){"", 0};
    return (struct slice){open + 1, (uint32_t)(close - open - 1)};
}

size_t view_stat(const struct view_row *row, char *text, size_t size) {
    const struct slice *head = &row->parts[PART_HEAD], *middle = &row->parts[PART_MIDDLE],
                       *tail = &row->parts[PART_TAIL];
    size_t count =
        clamp_length(snprintf(text, size, "%.*s %.0f %.*s %u%s%.*s\n", (int)head->length, head->text,
                              row->start < 0 ? 0 : row->start, (int)middle->length, middle->text,
                              row->processor, tail->length > 0 ? " " : "", (int)tail->length, tail->text),
                     size);
    const char *close = row->node->unresponsive ? find_last(head, ')') : NULL;
    size_t state_at = close == NULL ? SIZE_MAX : (size_t)(close - head->text) + 2;
    if (state_at < head->length && state_at < count) text[state_at] = UNRESPONSIVE_STATE;
    return count;
}

/* Returns a kB field of the row's status file, converted to pages, or 0 if the field is missing. */
static unsigned long status_pages(const struct view_row *row, const char *name) {
    const struct slice *status = &row->parts[PART_STATUS];
    const char *found = memmem(status->text, status->length, name, strlen(name));
    if (found == NULL) return 0;
    char number[32];
    const char *value = found + strlen(name);
    copy_slice((struct slice){value, (uint32_t)(status->text + status->length - value)}, number,
               sizeof number);
    return strtoul(number, NULL, 10) / PAGE_KIB;
}

size_t view_statm(const struct view_row *row, char *text, size_t size) {
    return clamp_length(snprintf(text, size, "%lu %lu %lu %lu 0 %lu 0\n", status_pages(row, "\nVmSize:"),
                                 status_pages(row, "\nVmRSS:"),
                                 status_pages(row, "\nRssFile:") + status_pages(row, "\nRssShmem:"),
                                 status_pages(row, "\nVmExe:"),
                                 status_pages(row, "\nVmData:") + status_pages(row, "\nVmStk:")),
                        size);
}

size_t view_comm(const struct view_row *row, char *text, size_t size) {
    struct slice name = view_name(row);
    return clamp_length(snprintf(text, size, "%.*s\n", (int)name.length, name.text), size);
}

size_t view_status(const struct view_row *row, char state, char *text, size_t size) {
    const struct slice *status = &row->parts[PART_STATUS];
    size_t length = status->length < size ? status->length : size;
    memcpy(text, status->text, length);
    if (state == 0 && row->node->unresponsive) state = UNRESPONSIVE_STATE;
    char *found = memmem(text, length, "\nState:\t", 8);
    if (state != 0 && found != NULL && (size_t)(found - text) + 8 < length) found[8] = state;
    return length;
}

size_t view_cmdline(const struct view_row *row, char *text, size_t size) {
    const struct slice *arguments = &row->parts[PART_CMDLINE];
    if (arguments->length == 0) return 0;
    size_t prefix_length =
        row->node->unresponsive ? clamp_length(snprintf(text, size, "[%s?]", row->node->name), size) + 1 : 0;
    size_t count = arguments->length < size - prefix_length ? arguments->length : size - prefix_length;
    memcpy(text + prefix_length, arguments->text, count);
    return prefix_length + count;
}

size_t view_uptime(const struct slice *uptime, double elapsed_s, char *text, size_t size) {
    char line[128], *idle;
    copy_slice(*uptime, line, sizeof line);
    double up_s = strtod(line, &idle);
    return clamp_length(snprintf(text, size, "%.2f%s", up_s + elapsed_s, idle), size);
}
