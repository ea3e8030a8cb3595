// The directories in which a rootless agent (`krgd --user`) and its user's tools find each other. Pure
// functions: the environment is passed as an argument.

/** The environment variables that determine the directories. */
export interface UserEnvironment {
  readonly HOME?: string | undefined;
  readonly XDG_RUNTIME_DIR?: string | undefined;
}

/**
 * Returns the directory for persistent state: the configuration, the keys and the list of cluster members.
 */
export function userDirectory({ HOME = '' }: UserEnvironment): string {
  return `${HOME}/.krg`;
}

/** Returns the directory that contains the agent's socket. */
export function userRunDirectory(environment: UserEnvironment): string {
  const { XDG_RUNTIME_DIR: runtime = '' } = environment;
  return runtime === '' ? `${userDirectory(environment)}/run` : `${runtime}/krg`;
}

/**
 * The places of a root agent's krg.toml: the file that `krgadm init` and `join` write, and the file of a lab
 * node. A machine with neither is not in a cluster. native/commands/common/agent-absence.c has the same list.
 */
export const SYSTEM_CONFIG_FILES = ['/etc/krg/krg.toml', '/run/krg/krg.toml'] as const;
