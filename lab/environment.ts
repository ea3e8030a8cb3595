// Builds the environment variables for processes in the virtual nodes of a lab (krglab).
import { delimiter } from 'node:path';
import { treeFile } from './layout';

/**
 * The variables that a node inherits: those that the init of a real machine would have, and krg's own. The
 * rest of the caller's environment is dropped.
 */
const INHERITED_ENV = /^(HOME|LANG|LC_\w+|TZ|KRG\w*|CRIU_FAULT)$/;
/** The default PATH, for nodes that do not use this krg source tree. */
export const PLAIN_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** Returns the environment of a node's init process and agent. */
export function nodeEnvironment(): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => INHERITED_ENV.test(name));
  return { ...Object.fromEntries(inherited), PATH: nodePath() };
}

/**
 * Returns the caller's PATH with this source tree's commands first, so that commands such as krgps in a node
 * are the versions under test. The C programs precede their launcher in bin/, so that they start without a
 * shell, as they do in an installation.
 */
export function nodePath(): string {
  return [treeFile('native/build/bin'), treeFile('bin'), process.env['PATH'] ?? PLAIN_PATH].join(delimiter);
}
