// The facts that `krgadm doctor` gathers (gather-machine.ts, gather-peers.ts) and that the checks turn into
// findings (machine-checks.ts, peer-checks.ts). Checks are pure functions of these facts.
import type { CriuRange } from '../../../proto/criu-versions';
import type { ConnectionFailure } from '../../../proto/connection-failure';
import type { DoctorRequest, Finding } from '../../../proto/doctor-report';
import type { Refusal } from '../../../proto/errors';
import type { Config } from '../../platform/config/config';
import type { FlockDetection } from '../../platform/linux/guest-namespace';

/** A user, or a group with its GID in `uid`. */
export interface Account {
  readonly uid: number;
  readonly name: string;
}

export interface Accounts {
  readonly users: Account[];
  readonly groups: Account[];
}

/** An account or a subordinate range that has an ID which krg reserves. */
export interface IdConflict {
  readonly type: 'UID' | 'GID';
  /** For a range, the first reserved ID in the range. */
  readonly id: number;
  /** The name of the user or group, or the owner of the range. */
  readonly owner: string;
  readonly isSubordinate: boolean;
}

/** The validity period of a certificate, as Unix times in milliseconds. */
export interface Validity {
  readonly fromMs: number;
  readonly toMs: number;
}

export type ConfigFacts = { readonly file: string } & (
  | { readonly state: 'missing' | 'denied' }
  | { readonly state: 'invalid'; readonly error: Refusal }
  | { readonly state: 'valid'; readonly value: Config }
);

export interface PortFacts {
  readonly role: 'agent' | 'join';
  readonly port: number;
  readonly listener: 'none' | 'krg' | 'other' | 'unknown';
  /** The listening program, such as `nginx (PID 812)`, if the caller may see the program. */
  readonly program?: string | undefined;
}

export interface DiskFacts {
  readonly path: string;
  readonly freeBytes: number;
}

export interface MachineFacts extends DoctorRequest {
  readonly nowMs: number;
  readonly isRoot: boolean;
  /** False for a worker and for any rootless agent. */
  readonly isTrusted: boolean;
  readonly hasSystemd: boolean;
  /** The installed version of krg. The running agent may be older. */
  readonly version: string;
  readonly kernel: {
    readonly release: string;
    readonly canCheckpoint: boolean;
    readonly missingDevices: readonly string[];
    readonly flockDetection: FlockDetection;
  };
  readonly criu: {
    readonly command: string;
    readonly problem: Refusal | undefined;
    readonly version: string;
    /** The versions that krg was tested with. */
    readonly range: CriuRange;
    /** False if the agent has recorded no self-test, and the caller cannot run one. */
    readonly isSelfTested: boolean;
  };
  /** Undefined if cgroup v2 is not mounted. */
  readonly cgroups: { readonly mount: string; readonly isWritable: boolean } | undefined;
  readonly config: ConfigFacts;
  readonly ports: readonly PortFacts[];
  /** Undefined without a valid configuration, and an error message if the files cannot be used. */
  readonly certificates: { readonly node: Validity; readonly authority: Validity } | string | undefined;
  readonly disks: readonly DiskFacts[];
  readonly accounts: Accounts;
  /** Undefined if the name service did not answer. */
  readonly idConflicts: readonly IdConflict[] | undefined;
}

/** The validated reply of another node. */
export interface PeerAnswer extends Accounts {
  readonly version: string;
  /** The node's `NODE_PROTOCOL`. */
  readonly protocol: number;
  /** The node's clock minus this machine's clock. The true value is within `uncertaintyMs`. */
  readonly skewMs: number;
  readonly uncertaintyMs: number;
  /** Why the node cannot connect to this machine, or undefined if the node can. */
  readonly returnFailure: ConnectionFailure | undefined;
}

/** Why a node that completed the TLS handshake gave no answer. */
export type CallFailure = 'rejected' | 'no-answer' | 'invalid-answer';

/** The result of examining another node. Either `failure` or `answer` is set. */
export interface PeerFacts {
  readonly name: string;
  readonly address: string;
  readonly port: number;
  readonly failure?: ConnectionFailure | CallFailure;
  readonly certificate?: Validity;
  readonly answer?: PeerAnswer;
}

export interface Facts extends MachineFacts {
  readonly peers: readonly PeerFacts[];
}

/** A check returns at least one finding, or none if the check does not apply to this machine. */
export type Check = (facts: Facts) => Outcome[];

/** A finding without the name of its check. */
export type Outcome = Omit<Finding, 'check'>;

export const passed = (message: string): Outcome => ({ level: 'ok', message });
export const skipped = (message: string): Outcome => ({ level: 'skipped', message });
export const warning = (message: string, fix: string): Outcome => ({ level: 'warning', message, fix });
export const failed = (message: string, fix: string): Outcome => ({ level: 'failure', message, fix });

/** Turns a refusal into a failure. A refusal's message is the cause, a period, and then the next step. */
export function failedWith({ message }: Refusal): Outcome {
  const [, cause = message, fix = ''] = /^([^]*?)\. ([A-Z][^]*)$/.exec(message) ?? [];
  return failed(cause, fix);
}
