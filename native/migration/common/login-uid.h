/*
 * Sets the audit login UID of a process that root starts for a user. The agent is a system service and has no
 * login UID, and the kernel lets such a process choose any login UID once. getlogin(3) reports the login UID,
 * and pam_wheel trusts getlogin(3), so a user who could choose the value could pass for an administrator.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Gives the calling thread the login UID `uid`; UINT32_MAX means none. Call as root, before entering a
 * sandbox. Succeeds if the thread has that value already, or if the kernel has no login UIDs. Returns false
 * with errno.
 */
bool set_login_uid(uint32_t uid);
