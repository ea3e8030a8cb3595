/*
 * krg-account: looks up a user and groups through the name service switch, and runs PAM's account management
 * for the service "krg". The agent (krgd) runs this helper as root before it starts a process for the user,
 * because both steps load modules and can wait for a directory service.
 *
 * Answers an AccountQuery with an AccountReply. Exits with 1 if a lookup fails.
 */
#include "base/agent/control.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <security/pam_appl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char SERVICE[] = "krg";

static char module_message[256];

static void *require_memory(void *memory) {
    if (memory == NULL) die(EXIT_REFUSED, "out of memory");
    return memory;
}

/* Keeps a module's last message, which explains a denial. Nobody can answer a prompt. */
static int converse(int count, const struct pam_message **messages, struct pam_response **responses,
                    void *data) {
    (void)data;
    for (int i = 0; i < count; i++) {
        if (messages[i]->msg_style != PAM_ERROR_MSG && messages[i]->msg_style != PAM_TEXT_INFO)
            return PAM_CONV_ERR;
        snprintf(module_message, sizeof module_message, "%s", messages[i]->msg);
    }
    *responses = calloc((size_t)count, sizeof **responses);
    return *responses == NULL ? PAM_BUF_ERR : PAM_SUCCESS;
}

/* Returns PAM's reason for a denial, or NULL. An expired password denies the account too, as for cron. */
static char *check_account(const char *name) {
    static const struct pam_conv conversation = {.conv = converse};
    pam_handle_t *pam = NULL;
    int result = pam_start(SERVICE, name, &conversation, &pam);
    if (result != PAM_SUCCESS) die(EXIT_REFUSED, "cannot start PAM: %s", pam_strerror(pam, result));
    result = pam_set_item(pam, PAM_TTY, SERVICE); /* the origin, for pam_access and pam_time */
    if (result == PAM_SUCCESS) result = pam_acct_mgmt(pam, 0);
    const char *reason = *module_message != '\0' ? module_message : pam_strerror(pam, result);
    char *denial = result == PAM_SUCCESS ? NULL : require_memory(strndup(reason, strcspn(reason, "\n")));
    pam_end(pam, result);
    return denial;
}

/* Tells a missing entry from a failed lookup, after getpwuid(3) or getgrgid(3) has returned NULL. */
static void require_absence(const char *kind, long id) {
    if (errno != 0 && errno != ENOENT && errno != ESRCH)
        die(EXIT_REFUSED, "cannot look up %s %ld: %m", kind, id);
}

static void name_groups(AccountReply *reply, const gid_t *gids, size_t count) {
    NamedGroup *named = require_memory(calloc(count + 1, sizeof *named));
    reply->groups = require_memory(calloc(count + 1, sizeof *reply->groups));
    for (size_t i = 0; i < count; i++) {
        errno = 0;
        const struct group *group = getgrgid(gids[i]);
        if (group == NULL) {
            require_absence("GID", gids[i]);
            continue;
        }
        *named = *CONTROL(named_group, .gid = gids[i], .name = require_memory(strdup(group->gr_name)));
        reply->groups[reply->n_groups++] = named++;
    }
}

static void look_up_user(AccountReply *reply, uid_t uid) {
    static gid_t groups[NGROUPS_MAX];
    int count = NGROUPS_MAX;
    errno = 0;
    const struct passwd *account = getpwuid(uid);
    if (account == NULL) return require_absence("UID", uid);
    reply->name = require_memory(strdup(account->pw_name));
    if (getgrouplist(reply->name, account->pw_gid, groups, &count) < 0)
        die(EXIT_REFUSED, "%s has too many groups", reply->name);
    reply->memberships = groups;
    reply->n_memberships = (size_t)count;
}

int main(void) {
    AccountReply reply = ACCOUNT_REPLY__INIT;
    program_name = "krg-account";
    const AccountQuery *query = READ_REQUEST(account_query);
    if (query->uid == (uid_t)-1) die(EXIT_USAGE, "%u is not a user ID", query->uid);
    /* A module, or a program that a module starts, may print text, which would corrupt the reply. */
    const int agent = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    if (agent < 0 || dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
        die(EXIT_REFUSED, "cannot copy a descriptor: %m");
    look_up_user(&reply, query->uid);
    if (query->is_names_only) {
        name_groups(&reply, reply.memberships, reply.n_memberships);
        reply.n_memberships = 0;
    } else {
        if (reply.name != NULL) reply.denial = check_account(reply.name);
        name_groups(&reply, query->gids, query->n_gids);
    }
    return send_control(agent, FRAME_HELPER_REPLY, &reply) ? 0 : EXIT_REFUSED;
}
