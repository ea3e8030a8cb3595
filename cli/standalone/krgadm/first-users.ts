// Decides who may use a new cluster, and creates the group through which the administrator admits more users.
// Used by `krgadm init`, `join` and `install`.
import { spawnSync } from 'node:child_process';
import { ok, refuse, type Result } from '../../../proto/errors';
import { admissionCommand, CREATE_USER_GROUP, USER_GROUP } from '../../../proto/user-group';

const GROUP_ENTRY = `@${USER_GROUP}`;

/**
 * Returns the value of `access.users` for a new cluster: the entries of `--users`, or else the user who ran
 * sudo and the group.
 */
export function chooseUsers(option: string | undefined, environment: NodeJS.ProcessEnv): Result<string[]> {
  if (option === undefined) {
    const founder = environment['SUDO_USER'] || environment['DOAS_USER'] || 'root';
    return ok(founder === 'root' ? [GROUP_ENTRY] : [founder, GROUP_ENTRY]);
  }
  const entries = option.split(',').map((entry) => entry.trim());
  const invalid = entries.find((entry) => !/^(\*|@?[^\s:@*%][^\s:*]*)$/.test(entry));
  return invalid === undefined
    ? ok(entries)
    : refuse('invalid-user-list', { entry: JSON.stringify(invalid) });
}

/** Creates the group, and returns whether the group exists afterward. A minimal system has no groupadd. */
export function createUserGroup(): boolean {
  const [command, ...args] = CREATE_USER_GROUP;
  const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
  return spawnSync(command, args, { stdio: 'ignore', env }).status === 0;
}

/** Says who may use krg with this value of `access.users`, and how to admit another user. */
export function describeUsers(users: readonly string[], hasGroup: boolean): string {
  if (users.includes('*')) return 'Every user may use krg.';
  const names = users.map((entry) => (entry.startsWith('@') ? `the group ${entry.slice(1)}` : entry));
  const allowed = `Only ${new Intl.ListFormat('en').format(['root', ...names])} may use krg.`;
  return users.includes(GROUP_ENTRY)
    ? `${allowed} To admit another user, run this on each node where they log in:\n\n  ${admissionCommand('USER', hasGroup)}`
    : `${allowed} The setting is access.users in /etc/krg/krg.toml.`;
}
