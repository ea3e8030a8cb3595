// Builds the setpriv(1) command prefix with which the agent runs a system program with minimal privileges.

const NOGROUP = '65534';

/**
 * Returns a prefix that runs the following command as `user` (a name or a UID), without supplementary groups,
 * and with only the Linux capabilities in `keptCapabilities`.
 */
export function dropPrivilegesPrefix(user: string, keptCapabilities: readonly string[] = []): string[] {
  const capabilities = ['-all', ...keptCapabilities.map((name) => `+${name}`)].join(',');
  return [
    ...['setpriv', '--reuid', user, '--regid', NOGROUP, '--clear-groups', '--no-new-privs', '--reset-env'],
    ...[`--inh-caps=${capabilities}`, `--ambient-caps=${capabilities}`],
  ];
}
