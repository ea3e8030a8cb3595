/* Sets up the parts of the undo log, and rolls a tree back through them. See undo-log.h. */
#include "sandbox/homefs/home/undo-log.h"

#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/dry-run.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/rollback.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/undo-store.h"

bool init_undo_log(int temp_directory) {
    /* The order of these calls is part of the format on disk. */
    init_savepoints();
    init_name_log();
    init_content_log(temp_directory);
    init_saved_nodes();
    return seal_undo_store();
}

static void roll_back_tree(struct rollback *rollback) {
    bool is_complete = is_log_complete(rollback->tree_pid, rollback->savepoint);
    rollback->outcome = is_complete ? ROLLBACK_OUTCOME__ROLLED_BACK : ROLLBACK_OUTCOME__LOG_INCOMPLETE;
    if (!is_complete || !check_contents(rollback) || !check_names(rollback)) return;
    /* Contents come first, because a removed file is recreated from its restored contents. */
    if (roll_back_contents(rollback)) roll_back_names(rollback);
}

RollbackResult run_rollback(const Rollback *request) {
    static struct rollback rollback;
    RollbackResult result = ROLLBACK_RESULT__INIT;
    rollback = (struct rollback){.tree_pid = request->tree->pid,
                                 .savepoint = request->tree->savepoint,
                                 .is_dry_run = request->is_dry_run,
                                 .departed_ms = request->has_left_at_ms ? request->left_at_ms : UINT64_MAX};
    begin_forecast(request->forecast);
    roll_back_tree(&rollback);
    result.forecast = own_forecast();
    result.has_forecast = request->is_dry_run || result.forecast.len > 0;
    result.outcome = rollback.outcome;
    result.path = rollback.path;
    return result;
}
