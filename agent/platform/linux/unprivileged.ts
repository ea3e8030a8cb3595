// The command line before a program of the distribution that is to have hardly any rights.

const NOBODY = '65534';

/**
 * Words that become the command after them: as `user`, a name or a number, without groups and without any capability but
 * those that are `kept`.
 */
export function dropPrivilegesPrefix(user = NOBODY, keptCapabilities: readonly string[] = []): string[] {
  const capabilities = ['-all', ...keptCapabilities.map((name) => `+${name}`)].join(',');
  return [
    ...['setpriv', '--reuid', user, '--regid', NOBODY, '--clear-groups', '--no-new-privs', '--reset-env'],
    ...[`--inh-caps=${capabilities}`, `--ambient-caps=${capabilities}`],
  ];
}
