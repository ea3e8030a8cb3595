// The group whose members may use krg, according to the default of `access.users` in krg.toml.

export const USER_GROUP = 'krg';

/**
 * The command that creates the group, unless the group exists. The GID is the same on all nodes, because a node
 * refuses a process that has a GID which denotes another group there.
 */
export const CREATE_USER_GROUP = ['groupadd', '--force', '--system', '--gid', '65525', USER_GROUP] as const;

/** Returns the shell command with which an administrator adds a user to the group. */
export function admissionCommand(user: string, hasGroup: boolean): string {
  const add = `sudo usermod -aG ${USER_GROUP} ${user}`;
  return hasGroup ? add : `sudo ${CREATE_USER_GROUP.join(' ')} && ${add}`;
}
