// What processes in a node find in their environment.
import { delimiter } from 'node:path';
import { treeFile } from './layout';

/**
 * What an init of a real machine would have, and our own switches; not whatever the starting terminal had.
 */
const INHERITED_ENV = /^(HOME|LANG|LC_\w+|TZ|KRG\w*|CRIU_FAULT)$/;
/** That of a machine without krg's tree. */
export const PLAIN_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** For a node's first process and its agent. */
export function nodeEnvironment(): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => INHERITED_ENV.test(name));
  return { ...Object.fromEntries(inherited), PATH: nodePath() };
}

/**
 * The caller's search path with this tree's commands first, so that krgps in a node is the one being tried.
 */
export function nodePath(): string {
  return [treeFile('bin'), process.env['PATH'] ?? PLAIN_PATH].join(delimiter);
}
