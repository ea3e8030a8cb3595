// Fuzzes the decisions about valid messages from an untrusted node or a rootless agent: the authorization of
// requests, and the filters for replies and updates. The sender may act only on its own guest, and may report
// only its own processes and its confirmed guest.
//
// Covers: agent/cluster/rpc/peer-authorization.ts agent/cluster/rpc/untrusted-authorization.ts
// Covers: agent/cluster/rpc/untrusted-filter.ts
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../agent/cluster/rpc/member-names';
import {
  callDenialReason,
  taskDenialReason,
  withOwnerIdentity,
} from '../../../agent/cluster/rpc/peer-authorization';
import type { PeerCallName } from '../../../agent/cluster/rpc/peer-client';
import { claimedPids, filterChange, filterReply } from '../../../agent/cluster/rpc/untrusted-filter';
import type { ClusterChange__Output } from '../../../proto';
import { CALL_LIMITS } from '../../../proto/call-limits';
import { homeOf } from '../../../proto/pid';
import { FuzzInput, gatedMessage, GUEST, ROOTLESS, TRUSTED, UNTRUSTED, type FuzzTarget } from '../input';

interface Request {
  readonly pid?: number;
  readonly tree?: { readonly pid: number } | null;
  readonly actor?: { readonly uid: number; readonly userName?: string } | null;
  readonly start?: { readonly pid: number; readonly uid: number } | null;
}

type Row = { readonly pid: number; readonly uid?: number };

interface Reply {
  readonly processes?: readonly Row[];
  readonly jobs?: readonly Row[];
  readonly nodes?: readonly { readonly spans?: readonly Row[] }[];
  readonly entries?: readonly { readonly node: number; readonly migration: Row | null }[];
}

const METHODS = Object.keys(CALL_LIMITS.Peer);
const REPORTS = [
  'ListProcesses',
  'ResolveThreads',
  'History',
  'Log',
  'Jobs',
  'Scheduler',
  'Reserve',
  'Inventory',
];
const GUEST_CALLS = ['TransferLocks', 'TransferSockets', 'Reserve', 'Migrate'];
const ROOT_CALLS = ['Prepare', 'Dump', 'Control', 'Power', 'Terminate', 'Capabilities', 'Checkpoint'];
const nodeOfGuest = (pid: number): number => (pid === GUEST.pid ? GUEST.node : 3);
const ENDPOINTS = { sourceOf: nodeOfGuest, targetOf: nodeOfGuest, remoteNodeOf: nodeOfGuest };
const guestsOf = ({ owner }: ClusterNode): Map<number, typeof GUEST> =>
  new Map(owner === undefined ? [[GUEST.pid, GUEST]] : []);

const isOwner = (actor: Request['actor']): boolean =>
  actor?.uid === ROOTLESS.owner?.uid && actor?.userName === ROOTLESS.owner?.userName;

function playRequest(input: FuzzInput): void {
  const [method, sender] = [input.pick(METHODS), input.pick([UNTRUSTED, ROOTLESS, TRUSTED])];
  const received = gatedMessage<Request>(input, `Peer/${method}`, 'request', sender);
  if (received === undefined) return;
  const request = sender.owner === undefined ? received : withOwnerIdentity(sender.owner, received);
  if (callDenialReason(method, request, sender.id, ENDPOINTS, sender) !== undefined) return;
  if (sender === ROOTLESS && request.actor !== undefined) assert(isOwner(request.actor));
  if (sender !== UNTRUSTED) return;
  assert(!ROOT_CALLS.includes(method));
  if (GUEST_CALLS.includes(method)) assert.equal(request.tree?.pid ?? request.pid, GUEST.pid);
}

function playTask(input: FuzzInput): void {
  const sender = input.pick([UNTRUSTED, TRUSTED]);
  const chunk = gatedMessage<Request>(input, 'TaskHost/Host', 'request', sender);
  if (chunk === undefined || taskDenialReason(chunk, sender.id, ROOTLESS.owner, sender) !== undefined) return;
  assert.equal(sender, TRUSTED);
  if (chunk.start) assert.deepEqual([homeOf(chunk.start.pid), chunk.start.uid], [2, ROOTLESS.owner?.uid]);
}

function checkReply(
  { processes = [], jobs = [], nodes = [], entries = [] }: Reply,
  sender: ClusterNode,
): void {
  for (const { pid, uid } of [...processes, ...nodes.flatMap(({ spans = [] }) => spans)]) {
    if (homeOf(pid) !== sender.id) assert.deepEqual([sender, pid, uid], [UNTRUSTED, GUEST.pid, GUEST.uid]);
    if (sender.owner !== undefined) assert.equal(uid, sender.owner.uid);
  }
  for (const { pid } of [...jobs, ...entries.flatMap(({ migration }) => migration ?? [])])
    assert.equal(homeOf(pid), sender.id);
  assert(nodes.length <= 1 && entries.every(({ node }) => node === sender.id));
}

function playReply(input: FuzzInput): void {
  const [method, sender] = [input.pick(REPORTS) as PeerCallName, input.pick([UNTRUSTED, ROOTLESS])];
  const request = gatedMessage<never>(input, `Peer/${method}`, 'request', TRUSTED);
  const reply = gatedMessage<never>(input, `Peer/${method}`, 'response', sender);
  if (request === undefined || reply === undefined) return;
  assert(claimedPids(method, reply).every(Number.isInteger));
  checkReply(filterReply(method, reply, { sender, request, guests: guestsOf(sender) }) as Reply, sender);
}

function playChange(input: FuzzInput): void {
  const sender = input.pick([UNTRUSTED, ROOTLESS]);
  const change = gatedMessage<ClusterChange__Output>(input, 'Peer/Watch', 'response', sender);
  if (change === undefined) return;
  const { processes, entries, migrations } = filterChange(sender, change, guestsOf(sender));
  checkReply({ processes, entries, jobs: migrations }, sender);
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, ['home', 'move', '1', 'environ', 'threads', 'x'.repeat(4000)]);
  input.pick([playRequest, playTask, playReply, playChange])(input);
};
