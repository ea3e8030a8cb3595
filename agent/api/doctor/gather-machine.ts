// Gathers the facts about this machine for `krgadm doctor`, with the caller's own credentials. Changes
// nothing, and needs no running agent.
import { X509Certificate } from 'node:crypto';
import { accessSync, constants, existsSync, readFileSync, statfsSync } from 'node:fs';
import { release } from 'node:os';
import { dirname } from 'node:path';
import { createSecureContext } from 'node:tls';
import type { DoctorRequest } from '../../../proto/doctor-report';
import { refusal } from '../../../proto/errors';
import { SYSTEM_CONFIG_FILES, userDirectory } from '../../../proto/user-directory';
import { Identity } from '../../cluster/rpc/identity';
import { commonNameIn, isFullNode, memberOf } from '../../cluster/rpc/member-names';
import { isCertificateOf, probe } from '../../cluster/rpc/probe';
import { parseConfig, withUserPaths, type Config } from '../../platform/config/config';
import { defaults } from '../../platform/config/defaults';
import { agentVersion } from '../../platform/daemon/version';
import { readFlockDetection } from '../../platform/linux/guest-namespace';
import { findListeningProgram, isPortTaken } from '../../platform/linux/listening-port';
import { findCgroup2Mount } from '../../platform/linux/proc/proc';
import { readAccounts } from './accounts';
import type { ConfigFacts, DiskFacts, MachineFacts, PortFacts, Validity } from './facts';
import { gatherCriu } from './gather-criu';
import { readIdConflicts } from './reserved-ids';

const REQUIRED_DEVICES = ['/dev/fuse', '/dev/net/tun']; // for homefs and the network proxy

/** Returns the validity period of a certificate. */
export function validityOf({ validFrom, validTo }: X509Certificate): Validity {
  return { fromMs: Date.parse(validFrom), toMs: Date.parse(validTo) };
}

/**
 * Reads the configuration that the running agent uses, or else the one that a starting agent would use. The
 * address that the agent has announced replaces `node.address`.
 */
export function readConfig({ isRootless, configFile, address }: DoctorRequest): ConfigFacts {
  const candidates = isRootless ? [`${userDirectory(process.env)}/krg.toml`] : SYSTEM_CONFIG_FILES;
  const file = configFile ?? candidates.find((path) => existsSync(path)) ?? candidates[0];
  try {
    const config = parseConfig(readFileSync(file, 'utf8'), file);
    if (!config.ok) return { file, state: 'invalid', error: config.error };
    const value = isRootless ? withUserPaths(config.value, process.env) : config.value;
    const node = address === undefined ? value.node : { ...value.node, address: address.address };
    return { file, state: 'valid', value: { ...value, node } };
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return { file, state: 'missing' };
    if (code === 'EACCES' && !isRootless) return { file, state: 'denied' };
    return { file, state: 'invalid', error: refusal('config-unreadable', { file, error: message }) };
  }
}

/** Loads this node's certificate and key. Returns an error message if the agent could not use the files. */
export function readIdentity(config: Config): Identity | string {
  try {
    const identity = new Identity(config);
    createSecureContext({ ca: identity.ca, cert: identity.cert, key: identity.key }); // checks the key
    return isCertificateOf(
      { id: config.node.id, tenure: identity.tenure },
      identity.certificate,
      new X509Certificate(identity.ca),
    )
      ? identity
      : `${identity.files.cert} was not issued to node ${config.node.id} by the authority in ${config.tls.ca}`;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Gathers everything except the facts about other nodes. */
export async function gatherMachine(
  request: DoctorRequest,
  config: ConfigFacts,
  identity: Identity | string | undefined,
): Promise<MachineFacts> {
  const { criu, paths } = config.state === 'valid' ? config.value : defaults;
  return {
    ...request,
    nowMs: Date.now(),
    isRoot: process.geteuid?.() === 0,
    isTrusted: !request.isRootless && typeof identity === 'object' && isFullNode(identity.kind),
    hasSystemd: existsSync('/run/systemd/system'),
    version: agentVersion(),
    kernel: {
      release: release(),
      canCheckpoint: existsSync('/proc/sys/kernel/ns_last_pid'), // needs CONFIG_CHECKPOINT_RESTORE
      missingDevices: REQUIRED_DEVICES.filter((device) => !existsSync(device)),
      flockDetection: readFlockDetection(paths.run),
    },
    criu: await gatherCriu({ criu, paths }, !request.isRootless && process.geteuid?.() === 0),
    cgroups: readCgroups(),
    config,
    certificates:
      typeof identity === 'object'
        ? { node: validityOf(identity.certificate), authority: validityOf(new X509Certificate(identity.ca)) }
        : identity,
    disks: readDisks([paths.run, paths.lib]),
    accounts: readAccounts(),
    idConflicts: request.isRootless ? [] : await readIdConflicts(),
    ports: await readPorts(config, request),
  };
}

function readCgroups(): MachineFacts['cgroups'] {
  const mount = findCgroup2Mount();
  if (mount === undefined) return undefined;
  try {
    accessSync(mount, constants.W_OK);
    return { mount, isWritable: true };
  } catch {
    return { mount, isWritable: false };
  }
}

// A directory that does not exist yet is measured at its nearest ancestor.
function readDisks(paths: readonly string[]): DiskFacts[] {
  const freeBytesAt = (path: string): number => {
    try {
      const { bavail, bsize } = statfsSync(path);
      return bavail * bsize;
    } catch {
      return path === '/' ? 0 : freeBytesAt(dirname(path));
    }
  };
  return paths.map((path) => ({ path, freeBytes: freeBytesAt(path) }));
}

// Before `krgadm init`, examines the default ports. Only the node that runs the CA has a join port.
function readPorts(config: ConfigFacts, { authority }: DoctorRequest): Promise<PortFacts[]> {
  if (config.state === 'denied' || config.state === 'invalid') return Promise.resolve([]);
  const value = config.state === 'valid' ? config.value : undefined;
  const { address, port } = value?.node ?? { address: '0.0.0.0', port: defaults.node.port };
  const hasJoinPort = value === undefined || authority?.isLocal === true;
  return Promise.all([
    readPort('agent', address, port),
    ...(hasJoinPort ? [readPort('join', address, port + 1)] : []),
  ]);
}

async function readPort(role: PortFacts['role'], address: string, port: number): Promise<PortFacts> {
  if (!(await isPortTaken(address, port))) return { role, port, listener: 'none' };
  const { socket, failure } = await probe(address, port);
  const subject = socket?.getPeerX509Certificate()?.subject ?? '';
  socket?.destroy();
  if (memberOf(commonNameIn(subject)) !== undefined) return { role, port, listener: 'krg' };
  const program = findListeningProgram(port);
  // Users cannot see root's programs, so they recognize a krg-dispatch without an agent by its refusal.
  if (failure === 'refused' && program === undefined) return { role, port, listener: 'none' };
  const isInconclusive = failure === 'timeout' || failure === 'silent';
  return { role, port, listener: isInconclusive ? 'unknown' : 'other', program };
}
