// Builds the cluster-wide /proc (the "view") for readers on this node. All nodes are queried concurrently,
// for at most one second. A node that does not reply is shown with its last rows, marked as stale. A "row" is
// the encoded data of one process; "kinds" are the optional items, mostly file names, that a reader requests.
import { setImmediate as breathe, setTimeout as delay } from 'node:timers/promises';
import type { ProcFileReply, ProcFileRequest__Output, ProcViewReply__Output } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { Caller } from '../../platform/native/peer-credentials';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import { ViewClocks } from './clocks';
import { KEY_BYTES, RowDeltaDecoder } from './row-deltas';
import {
  includesPrivateFiles,
  isPrivateKind,
  isRowOf,
  permittedKinds,
  mayReadFile,
  redactRow,
} from './access';
import { splitRows } from './row-format';
import { encodeView, type NodePart } from './sections';
import type { NodeView, ViewSource } from './node-view';
import { countCpus } from './totals';
import { maskCharacters } from '../../../proto/printable';

const VIEW_TIMEOUT_MS = 1000; // a slower node is shown as stale
const UNRESPONSIVE_TIMEOUT_MS = 100; // used after a failed call, until the node replies again
const STALE_VIEW_TTL_MS = 600_000; // how long an unreachable node's last rows are shown
// How many different sets of kinds are cached, each with all rows of all nodes. Matches MAX_ACTIVE_SERIES in
// node-view.ts.
const MAX_KIND_SETS = 8;
const MAX_ROWS = 65_536; // processes and threads of one node
const NO_READER = { uid: -1, gid: -1 }; // owns no process
const EACCES = 13;
const EHOSTUNREACH = 113;

type Reader = Pick<Caller, 'uid' | 'gid'>;

interface CachedView {
  readonly nodeView: NodeView;
  readonly atMs: number;
}

interface QueuedSnapshot {
  readonly kinds: string;
  readonly pendingView: Promise<Buffer>;
}

export class ClusterView {
  private readonly lastViews = new Map<number, CachedView>();
  /** Delta decoders by set of kinds (most recently used last), and then by node ID. */
  private readonly receiversByKinds = new Map<string, Map<number, RowDeltaDecoder>>();
  private readonly unresponsiveNodes = new Set<number>();
  /** The unresponsive nodes to which a call is in progress. */
  private readonly probedNodes = new Set<number>();
  private readonly clocks = new ViewClocks();
  private currentSnapshot: Promise<unknown> = Promise.resolve();
  private queuedSnapshot: QueuedSnapshot | undefined;

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers'>,
    private readonly source: ViewSource,
    private readonly userNameOf: (uid: number) => Promise<string>,
  ) {
    agent.peers.on('removed', ({ id }) => this.forgetNode(id));
  }

  /**
   * Returns the encoded view of the whole cluster, read after this call began. Callers that arrive while a
   * snapshot is in progress share the next snapshot, provided that they request the same kinds and may see
   * the same data.
   *
   * @param isOwnOnly whether to omit the processes of other users
   */
  snapshot(requestedKinds: readonly string[], reader: Reader, isOwnOnly = false): Promise<Buffer> {
    const kinds = permittedKinds(reader, requestedKinds);
    const audience = isOwnOnly || includesPrivateFiles(kinds) ? `${reader.uid}:${reader.gid}` : 'all';
    const shareKey = `${audience} ${isOwnOnly} ${kinds.toSorted().join(',')}`;
    if (this.queuedSnapshot?.kinds === shareKey) return this.queuedSnapshot.pendingView;
    const pendingView = this.currentSnapshot.then(() => {
      this.queuedSnapshot = undefined;
      return this.gather(kinds, reader, isOwnOnly);
    });
    this.queuedSnapshot = { kinds: shareKey, pendingView };
    // the callers get the error through pendingView
    this.currentSnapshot = pendingView.catch(() => undefined);
    return pendingView;
  }

  private async gather(kinds: readonly string[], reader: Reader, isOwnOnly: boolean): Promise<Buffer> {
    const { nodes, self } = this.agent.peers;
    const pendingParts = new Map(
      nodes.filter(({ id }) => id !== self.id).map((node) => [node.id, this.fetchPart(node, kinds)]),
    );
    const pendingReaders = (includesPrivateFiles(kinds) ? nodes : []).map(
      async ({ id }) => [id, (await this.isSameUserOn(id, reader)) ? reader : NO_READER] as const,
    );
    await breathe(); // send the calls first, so that all nodes read in parallel
    const localPart = this.readLocalPart(kinds);
    const reported = await Promise.all(nodes.map(({ id }) => pendingParts.get(id) ?? localPart));
    const parts = reported.filter((part) => part !== undefined);
    const readers = new Map(await Promise.all(pendingReaders));
    // Cached rows were fetched for an earlier reader, possibly root, so every reply is redacted.
    const redacted = parts.map((part) => {
      const partReader = part.isStale && reader.uid !== 0 ? NO_READER : (readers.get(part.id) ?? NO_READER);
      const rows = isOwnOnly ? part.rows.filter((row) => isRowOf(reader, row)) : part.rows;
      return { ...part, rows: rows.map((row) => redactRow(partReader, row)) };
    });
    return encodeView(
      redacted,
      self.id,
      { uptimeMs: readUptimeMs() + this.clocks.aheadMs, nowMs: Date.now() },
      (node) => Math.round(this.clocks.shiftMs(node) / TICK_MS),
    );
  }

  /** Returns whether the reader's UID denotes the same user on a node. False if a lookup or the call fails. */
  async isSameUserOn(node: number, { uid, gid }: Reader): Promise<boolean> {
    const { peers } = this.agent;
    if (uid === 0 || node === peers.self.id) return true;
    if (!peers.nodes.some(({ id }) => id === node)) return false;
    const timeoutMs = this.unresponsiveNodes.has(node) ? UNRESPONSIVE_TIMEOUT_MS : VIEW_TIMEOUT_MS;
    const userName = await this.userNameOf(uid).catch(() => undefined);
    if (userName === undefined) return false;
    const actor = { uid, gid, userName };
    return refusalOfResult(await peers.call(node, 'CheckActor', { actor }, timeoutMs)) === undefined;
  }

  private async readLocalPart(kinds: readonly string[]): Promise<NodePart> {
    return toNodePart(this.agent.peers.self, await this.source.snapshot(kinds), false);
  }

  private async fetchPart(node: ClusterNode, kinds: readonly string[]): Promise<NodePart | undefined> {
    const reply = await (this.unresponsiveNodes.has(node.id)
      ? this.probe(node, kinds)
      : this.fetchView(node, kinds));
    if (reply !== undefined) return toNodePart(node, reply, false);
    const cached = this.lastViews.get(node.id);
    if (cached !== undefined && performance.now() - cached.atMs < STALE_VIEW_TTL_MS)
      return toNodePart(node, cached.nodeView, true);
    if (cached !== undefined) this.forgetNode(node.id);
    return toNodePart(node, { rows: [], uptimeMs: 0, machine: new Map() }, true);
  }

  // Waits only briefly for a node whose last call has failed. The node may be overloaded, and so gets one call at a time.
  private async probe(node: ClusterNode, kinds: readonly string[]): Promise<NodeView | undefined> {
    if (this.probedNodes.has(node.id)) return undefined;
    this.probedNodes.add(node.id);
    const fresh = this.fetchView(node, kinds).finally(() => this.probedNodes.delete(node.id));
    return Promise.race([fresh, delay(UNRESPONSIVE_TIMEOUT_MS, undefined, { ref: false })]);
  }

  // Fetches one node's rows. The reply is cached even if it arrives after the caller has stopped waiting.
  private async fetchView(node: ClusterNode, kinds: readonly string[]): Promise<NodeView | undefined> {
    const sentMs = readUptimeMs();
    const receiver = this.receiverFor(node, kinds);
    const { series, generation } = receiver;
    const answer = await this.agent.peers.call(
      node.id,
      'ProcView',
      { kinds: [...kinds], series, generation },
      VIEW_TIMEOUT_MS,
    );
    const receivedMs = readUptimeMs();
    const nodeView = answer.ok ? decodeView(receiver, answer.value) : undefined;
    if (nodeView === undefined) return void this.unresponsiveNodes.add(node.id);
    this.unresponsiveNodes.delete(node.id);
    this.clocks.recordSample(node, nodeView.uptimeMs, sentMs, receivedMs);
    this.lastViews.set(node.id, { nodeView, atMs: performance.now() });
    return nodeView;
  }

  private receiverFor({ id }: ClusterNode, kinds: readonly string[]): RowDeltaDecoder {
    const kindsKey = kinds.toSorted().join(',');
    const receiversByNode = this.receiversByKinds.get(kindsKey) ?? new Map<number, RowDeltaDecoder>();
    this.receiversByKinds.delete(kindsKey);
    this.receiversByKinds.set(kindsKey, receiversByNode);
    const [oldest = ''] = this.receiversByKinds.keys();
    if (this.receiversByKinds.size > MAX_KIND_SETS) this.receiversByKinds.delete(oldest);
    const receiver = receiversByNode.get(id) ?? new RowDeltaDecoder();
    receiversByNode.set(id, receiver);
    return receiver;
  }

  private forgetNode(node: number): void {
    this.lastViews.delete(node);
    for (const receiversByNode of this.receiversByKinds.values()) receiversByNode.delete(node);
  }

  /**
   * Reads one /proc file of one process from the node that lists the process. The reply's `error` is EACCES
   * if the reader may not read the file, or EHOSTUNREACH if the node does not reply.
   */
  async readFile(node: number, request: ProcFileRequest__Output, reader: Reader): Promise<ProcFileReply> {
    const reply = await this.fetchFile(node, request);
    const { error = 0, uid = 0, gid = 0 } = reply;
    const mayRead = async (): Promise<boolean> =>
      mayReadFile(reader, request.name, { uid, gid }) &&
      (!isPrivateKind(request.name) || this.isSameUserOn(node, reader));
    return error !== 0 || (await mayRead())
      ? reply
      : { error: EACCES, uid: 0, gid: 0, text: Buffer.alloc(0) };
  }

  private async fetchFile(node: number, request: ProcFileRequest__Output): Promise<ProcFileReply> {
    const { self, nodes } = this.agent.peers;
    if (node === self.id) return this.source.readFile(request);
    const unreachableReply = { error: EHOSTUNREACH, uid: 0, gid: 0, text: Buffer.alloc(0) };
    const clusterNode = nodes.find(({ id }) => id === node);
    if (clusterNode === undefined) return unreachableReply;
    const answer = await this.agent.peers.call(node, 'ProcFile', request, VIEW_TIMEOUT_MS);
    return answer.ok ? answer.value : unreachableReply;
  }
}

// Applies a node's delta, and returns the node's whole view. Returns undefined if the delta is invalid.
function decodeView(receiver: RowDeltaDecoder, reply: ProcViewReply__Output): NodeView | undefined {
  const changed = reply.present.length > MAX_ROWS * KEY_BYTES ? undefined : splitRows(reply.rows, MAX_ROWS);
  if (changed === undefined) return undefined;
  receiver.apply({ ...reply, rows: changed });
  const machine = new Map(reply.machine.map(({ name, text }) => [name, machineText(text)]));
  return { rows: receiver.currentRows(), uptimeMs: reply.uptimeMs, machine };
}

// The kernel writes only printable ASCII, tabs and newlines into the machine-wide files.
function machineText(bytes: Buffer): string {
  return maskCharacters(bytes.toString('latin1'), /[^\t\n -~]/g);
}

function toNodePart(node: ClusterNode, { rows, machine }: NodeView, isStale: boolean): NodePart {
  return {
    id: node.id,
    name: node.name,
    isStale,
    rows,
    texts: machine,
    cpus: countCpus(machine.get('stat') ?? ''),
  };
}
