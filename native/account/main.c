/*
 * krg-account UID [GID...]: looks up a user and groups through the name service switch, and runs PAM's
 * account management for the service "krg". The agent (krgd) runs this helper as root before it starts a
 * process for the user, because both steps load modules and can wait for a directory service.
 *
 * Prints these lines, and exits with 1 if a lookup fails:
 *
 *   user NAME        unless the UID has no account
 *   member GID       for each group of the account
 *   denied MESSAGE   if PAM rejects the account
 *   group GID NAME   for each given GID that has a name
 *
 * krg-account --names UID skips PAM, and prints only the "user" line and a "group" line for each of the
 * account's groups.
 */
#include "lib/errors.h"
#include "lib/text-files.h"

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <security/pam_appl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char SERVICE[] = "krg";

static char module_message[256];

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

/* An expired password denies the account too, as it does for cron. */
static void check_account(const char *name) {
    static const struct pam_conv conversation = {.conv = converse};
    pam_handle_t *pam = NULL;
    int result = pam_start(SERVICE, name, &conversation, &pam);
    if (result != PAM_SUCCESS) die(EXIT_REFUSED, "cannot start PAM: %s", pam_strerror(pam, result));
    result = pam_set_item(pam, PAM_TTY, SERVICE); /* the origin, for pam_access and pam_time */
    if (result == PAM_SUCCESS) result = pam_acct_mgmt(pam, 0);
    const char *reason = *module_message != '\0' ? module_message : pam_strerror(pam, result);
    if (result != PAM_SUCCESS) printf("denied %.*s\n", (int)strcspn(reason, "\n"), reason);
    pam_end(pam, result);
}

/* Tells a missing entry from a failed lookup, after getpwuid(3) or getgrgid(3) has returned NULL. */
static void require_absence(const char *kind, long id) {
    if (errno != 0 && errno != ENOENT && errno != ESRCH)
        die(EXIT_REFUSED, "cannot look up %s %ld: %m", kind, id);
}

static void print_group(long gid) {
    errno = 0;
    const struct group *group = getgrgid((gid_t)gid);
    if (group == NULL) require_absence("GID", gid);
    else printf("group %ld %s\n", gid, group->gr_name);
}

static void print_account(long uid, bool names_only) {
    static gid_t groups[NGROUPS_MAX];
    char name[LOGIN_NAME_MAX];
    int count = NGROUPS_MAX;
    errno = 0;
    const struct passwd *account = getpwuid((uid_t)uid);
    if (account == NULL) {
        require_absence("UID", uid);
        return;
    }
    snprintf(name, sizeof name, "%s", account->pw_name);
    printf("user %s\n", name);
    if (getgrouplist(name, account->pw_gid, groups, &count) < 0)
        die(EXIT_REFUSED, "%s has too many groups", name);
    for (int i = 0; i < count; i++) {
        if (names_only) print_group(groups[i]);
        else printf("member %u\n", groups[i]);
    }
    if (!names_only) check_account(name);
}

static long parse_id(const char *text) {
    long id;
    if (!parse_number(text, 0, UINT_MAX - 1, &id)) die(EXIT_USAGE, "%s is not a user or group ID", text);
    return id;
}

int main(int argc, char **argv) {
    program_name = "krg-account";
    if (argc < 2) die(EXIT_USAGE, "usage: krg-account UID [GID...] | --names UID (internal to krgd)");
    bool names_only = argc == 3 && strcmp(argv[1], "--names") == 0;
    int uid_index = names_only ? 2 : 1;
    print_account(parse_id(argv[uid_index]), names_only);
    for (int i = uid_index + 1; i < argc; i++) print_group(parse_id(argv[i]));
    return fflush(stdout) == 0 ? 0 : EXIT_REFUSED;
}
