// Locates and writes the files that make a machine a node: krg.toml, the keys and the certificates. Used by
// `krgadm init` and `krgadm join`. krg.toml is written last, so its presence means that the setup is
// complete.
import { existsSync, mkdirSync, rmSync, readFileSync } from 'node:fs';
import { X509Certificate } from 'node:crypto';
import { dirname, join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import { userDirectory, type UserEnvironment } from '../../../proto/user-directory';
import type { Config } from '../../platform/config/config';
import { FORMER_CONFIG_MARKER } from '../../platform/daemon/formats';
import { replaceFile } from '../../platform/daemon/replace-file';
import { defaults } from '../../platform/config/defaults';
import { renderInitialConfig } from '../../platform/config/template';
import { ROSTER_DIRECTORIES } from '../rpc/roster';

/** The paths of a node's configuration, keys and persistent state. */
export interface NodePaths {
  readonly config: string;
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  /**
   * Holds the private key while a join is in progress. A retry with the same key gets the same certificate
   * from the certificate authority.
   */
  readonly joiningKey: string;
  readonly authorityKey: string;
  readonly lib: string;
  /** True for the machine's root agent; false for a user's rootless agent (`krgd --user`). */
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

/** The paths for the machine's root agent. */
export const systemPaths = pathsIn('/etc/krg', defaults.paths.lib, true);

/** Returns the paths for a user's rootless agent. */
export function rootlessPaths(environment: UserEnvironment): NodePaths {
  return pathsIn(userDirectory(environment), userDirectory(environment), false);
}

/**
 * The name prefix of a certificate authority whose cluster consists only of rootless agents. A root agent
 * must never join such a cluster, because root agents trust their peers' claims about who is root.
 */
export const ROOTLESS_AUTHORITY_PREFIX = 'krg-user';

/** Returns whether the CA belongs to a cluster that consists only of one user's rootless agents. */
export function isRootlessAuthority(caPem: string): boolean {
  return new X509Certificate(caPem).subject.startsWith(`CN=${ROOTLESS_AUTHORITY_PREFIX} `);
}

/** The certificates, keys and users of a new node. Only the CA node has `authorityKeyPem`. */
export interface NodeSetup {
  readonly caPem: string;
  readonly certPem: string;
  readonly keyPem: string;
  readonly authorityKeyPem?: string;
  /** The value of `access.users`, which a rootless agent does not have. */
  readonly users: readonly string[];
}

/**
 * Returns a refusal if the configuration file already exists, if the machine still has the CA key of an
 * earlier cluster, or if a user other than root is setting up the machine's root agent. Otherwise returns
 * undefined.
 */
export function checkCanBecomeNode({ config, authorityKey, isSystemWide }: NodePaths): Refusal | undefined {
  if (isSystemWide && process.getuid?.() !== 0) return refusal('node-setup-needs-root');
  if (existsSync(config)) return refusal('already-a-node', { config });
  return existsSync(authorityKey) ? refusal('ca-key-kept', { file: authorityKey }) : undefined;
}

/** Writes a new node's keys and configuration, after deleting any state from a previous cluster. */
export function writeNode(
  paths: NodePaths,
  node: Config['node'],
  { caPem, certPem, keyPem, authorityKeyPem, users }: NodeSetup,
): void {
  for (const stale of [...ROSTER_DIRECTORIES, 'authority', 'identity', 'own-address', FORMER_CONFIG_MARKER])
    rmSync(join(paths.lib, stale), { recursive: true, force: true });
  mkdirSync(paths.lib, { recursive: true, mode: 0o700 });
  writePrivateFile(paths.ca, caPem);
  writePrivateFile(paths.cert, certPem);
  writePrivateFile(paths.key, keyPem);
  if (authorityKeyPem !== undefined) writePrivateFile(paths.authorityKey, authorityKeyPem);
  const { ca, cert, key, authorityKey } = paths;
  const tls = { ca, cert, key, ...(authorityKeyPem === undefined ? {} : { authority_key: authorityKey }) };
  writePrivateFile(paths.config, renderInitialConfig({ node, tls }, paths.isSystemWide, users));
  rmSync(paths.joiningKey, { force: true });
}

/** Returns the file's text, or undefined if the file does not exist. */
export function readIfExists(file: string): string | undefined {
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}

/** Writes a file atomically and durably, readable only by its owner. */
export function writePrivateFile(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  replaceFile(file, text, { sync: true });
}
