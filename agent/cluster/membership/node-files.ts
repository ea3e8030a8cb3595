// The files that make a machine a node: krg.toml, its keys, and what it knows of the cluster at first.
// krg.toml is written last, so that a machine that has it has all.
import { existsSync, mkdirSync, rmSync, readFileSync } from 'node:fs';
import { X509Certificate } from 'node:crypto';
import { dirname, join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import { userDirectory, type UserEnvironment } from '../../../proto/user-directory';
import type { Config } from '../../platform/config/config';
import { replaceFile } from '../../platform/daemon/replace-file';
import { defaults } from '../../platform/config/defaults';
import { renderInitialConfig } from '../../platform/config/template';

/** Where a node has what makes it one. */
export interface NodePaths {
  readonly config: string;
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  /** Until the answer is there: asked for again with the same key, the authority gives the same answer. */
  readonly joiningKey: string;
  readonly authorityKey: string;
  readonly lib: string;
  /** Without it the node is a user's, who needs no root to have it (krgd --user). */
  readonly isSystemWide: boolean;
}

const pathsIn = (directory: string, lib: string, isSystemWide: boolean): NodePaths => ({
  config: join(directory, 'krg.toml'),
  ca: join(directory, 'tls/ca.pem'),
  cert: join(directory, 'tls/cert.pem'),
  key: join(directory, 'tls/key.pem'),
  joiningKey: join(directory, 'tls/joining.pem'),
  authorityKey: join(directory, 'authority/key.pem'),
  lib,
  isSystemWide,
});

/** Where a machine becomes a node. */
export const systemPaths = pathsIn('/etc/krg', defaults.paths.lib, true);

/** Where a user makes it one of his own. */
export function rootlessPaths(environment: UserEnvironment): NodePaths {
  return pathsIn(userDirectory(environment), userDirectory(environment), false);
}

/**
 * How the names of authorities begin whose nodes are all agents without root. No machine joins them: machines
 * believe each other about who is root.
 */
export const ROOTLESS_AUTHORITY_PREFIX = 'krg-user';

/** Whether a cluster has no machines: all its nodes are agents without root, of one user. */
export function isRootlessAuthority(caPem: string): boolean {
  return new X509Certificate(caPem).subject.startsWith(`CN=${ROOTLESS_AUTHORITY_PREFIX} `);
}

/** What is written besides the configuration. */
export interface NodeSecrets {
  readonly caPem: string;
  readonly certPem: string;
  readonly keyPem: string;
  readonly authorityKeyPem?: string;
}

/** Why this machine cannot become a node; undefined when it can. */
export function checkCanBecomeNode({ config, isSystemWide }: NodePaths): Refusal | undefined {
  if (isSystemWide && process.getuid?.() !== 0) return refusal('node-setup-needs-root');
  if (!existsSync(config)) return undefined;
  return refusal('already-a-node', { config });
}

/** Makes this machine the node, as far as files go. What an earlier cluster has left is taken away. */
export function writeNode(
  paths: NodePaths,
  node: Config['node'],
  { caPem, certPem, keyPem, authorityKeyPem }: NodeSecrets,
): void {
  for (const stale of ['members', 'removed', 'authority', 'identity'])
    rmSync(join(paths.lib, stale), { recursive: true, force: true });
  rmSync(dirname(paths.authorityKey), { recursive: true, force: true });
  mkdirSync(paths.lib, { recursive: true, mode: 0o700 });
  writePrivateFile(paths.ca, caPem);
  writePrivateFile(paths.cert, certPem);
  writePrivateFile(paths.key, keyPem);
  if (authorityKeyPem !== undefined) writePrivateFile(paths.authorityKey, authorityKeyPem);
  const { ca, cert, key, authorityKey } = paths;
  const tls = { ca, cert, key, ...(authorityKeyPem === undefined ? {} : { authority_key: authorityKey }) };
  writePrivateFile(paths.config, renderInitialConfig({ node, tls }, paths.isSystemWide));
  rmSync(paths.joiningKey, { force: true });
}

/** The text of a file; undefined when there is none. */
export function readIfExists(file: string): string | undefined {
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}

/** For its owner alone, whole or not at all, and there after a loss of power. */
export function writePrivateFile(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  replaceFile(file, text, { sync: true });
}
