// The data that `krgadm doctor` exchanges with its helper program (agent/api/doctor/doctor-main.ts).
import type { AddressReply__Output } from './generated/krg/AddressReply';
import type { AuthorityReply__Output } from './generated/krg/AuthorityReply';
import type { NodeStatus__Output } from './generated/krg/NodeStatus';
import type { Result } from './errors';

/** `skipped` means that the check could not run, and the message says why. Only `failure` is an error. */
export type Level = 'ok' | 'warning' | 'failure' | 'skipped';

/** One result of a check. A check has several findings if it found several problems. */
export interface Finding {
  /** The stable name of the check, such as `clock`. */
  readonly check: string;
  readonly level: Level;
  readonly message: string;
  /** What to do. Present for every warning and failure. Lines after the first are commands. */
  readonly fix?: string;
  /** The names of all other nodes that the finding concerns. The message may name only the first few. */
  readonly nodes?: readonly string[];
}

/** What the command has learned from the local agent. */
export interface DoctorRequest {
  /** Examine the caller's rootless agent instead of the machine's root agent. */
  readonly isRootless: boolean;
  /** The configuration file of the running agent. */
  readonly configFile?: string | undefined;
  /** The ID of the running agent's node, or 0 if the agent did not answer. */
  readonly nodeId: number;
  /** The nodes as the running agent sees them, or the reason why the agent did not answer. */
  readonly agent: Result<readonly NodeStatus__Output[]>;
  /** The node's current address, or undefined if the agent did not answer. */
  readonly address?: AddressReply__Output | undefined;
  /** The state of the certificate authority. Undefined with static membership, or without an answer. */
  readonly authority?: AuthorityReply__Output | undefined;
}
