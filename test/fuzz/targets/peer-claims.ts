// Fuzzes the decisions about valid messages from a worker or a rootless agent: the authorization of requests, and the
// filters for a rootless agent's replies and updates. A rootless agent may act and report only for its owner.
//
// Covers: agent/cluster/rpc/peer-authorization.ts agent/cluster/rpc/rootless-filter.ts
import assert from 'node:assert/strict';
import {
  callDenialReason,
  taskDenialReason,
  withOwnerIdentity,
} from '../../../agent/cluster/rpc/peer-authorization';
import type { PeerCallName } from '../../../agent/cluster/rpc/peer-client';
import { filterChange, filterReply } from '../../../agent/cluster/rpc/rootless-filter';
import type { ClusterChange__Output } from '../../../proto';
import { CALL_LIMITS } from '../../../proto/call-limits';
import { homeOf } from '../../../proto/pid';
import { FuzzInput, gatedMessage, GUEST, ROOTLESS, FULL_NODE, WORKER, type FuzzTarget } from '../input';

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
const ROOT_CALLS = ['Prepare', 'Dump', 'Power', 'Terminate'];
const nodeOfGuest = (pid: number): number => (pid === GUEST.pid ? GUEST.node : 3);
const ENDPOINTS = { sourceOf: nodeOfGuest, targetOf: nodeOfGuest, remoteNodeOf: nodeOfGuest };
const AGENT = { ...ROOTLESS, owner: ROOTLESS.owner! };

const isOwner = (actor: Request['actor']): boolean =>
  actor?.uid === ROOTLESS.owner?.uid && actor?.userName === ROOTLESS.owner?.userName;

function playRequest(input: FuzzInput): void {
  const [method, sender] = [input.pick(METHODS), input.pick([WORKER, ROOTLESS, FULL_NODE])];
  const received = gatedMessage<Request>(input, `Peer/${method}`, 'request', sender);
  if (received === undefined) return;
  const request = sender.owner === undefined ? received : withOwnerIdentity(sender.owner, received);
  if (callDenialReason(method, request, sender.id, ENDPOINTS, sender) !== undefined) return;
  if (sender === ROOTLESS && request.actor !== undefined) assert(isOwner(request.actor));
  if (sender !== WORKER) return;
  assert(!ROOT_CALLS.includes(method));
}

function playTask(input: FuzzInput): void {
  const sender = input.pick([WORKER, FULL_NODE]);
  const chunk = gatedMessage<Request>(input, 'TaskHost/Host', 'request', sender);
  if (chunk === undefined || taskDenialReason(chunk, sender.id, ROOTLESS.owner, sender) !== undefined) return;
  assert.equal(sender, FULL_NODE);
  if (chunk.start) assert.deepEqual([homeOf(chunk.start.pid), chunk.start.uid], [2, ROOTLESS.owner?.uid]);
}

function checkReply({ processes = [], jobs = [], nodes = [], entries = [] }: Reply): void {
  for (const { pid, uid } of [...processes, ...nodes.flatMap(({ spans = [] }) => spans)]) {
    assert.deepEqual([homeOf(pid), uid], [AGENT.id, AGENT.owner.uid]);
  }
  for (const { pid } of [...jobs, ...entries.flatMap(({ migration }) => migration ?? [])])
    assert.equal(homeOf(pid), AGENT.id);
  assert(nodes.length <= 1 && entries.every(({ node }) => node === AGENT.id));
}

function playReply(input: FuzzInput): void {
  const [method, sender] = [input.pick(REPORTS) as PeerCallName, AGENT];
  const request = gatedMessage<never>(input, `Peer/${method}`, 'request', FULL_NODE);
  const reply = gatedMessage<never>(input, `Peer/${method}`, 'response', sender);
  if (request === undefined || reply === undefined) return;
  checkReply(filterReply(method, reply, sender, request) as Reply);
}

function playChange(input: FuzzInput): void {
  const sender = AGENT;
  const change = gatedMessage<ClusterChange__Output>(input, 'Peer/Watch', 'response', sender);
  if (change === undefined) return;
  const { processes, entries, migrations } = filterChange(sender, change);
  checkReply({ processes, entries, jobs: migrations });
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, ['home', 'move', '1', 'environ', 'threads', 'x'.repeat(4000)]);
  input.pick([playRequest, playTask, playReply, playChange])(input);
};
