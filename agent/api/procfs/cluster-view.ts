// The cluster's /proc as this node shows it: all nodes are asked at once, for a second at most. What a silent
// node said last is shown as such.
import { setImmediate as breathe, setTimeout as delay } from 'node:timers/promises';
import type { ProcFileReply, ProcFileRequest__Output } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { Caller } from '../../platform/native/peer-credentials';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import { ViewClocks } from './clocks';
import { RowDeltaDecoder } from './row-deltas';
import { includesPrivateFiles, permittedKinds, mayReadFile, redactRow } from './access';
import { splitRows } from './row-format';
import { encodeView, type NodePart } from './sections';
import type { NodeView, ViewSource } from './node-view';
import { countCpus } from './totals';

const VIEW_TIMEOUT_MS = 1000; // a node that does not answer in a second is named instead of waited for
const UNRESPONSIVE_TIMEOUT_MS = 100; // one that did not answer is waited for no longer than this until it does
const STALE_VIEW_TTL_MS = 600_000; // what a silent node said last is shown no longer than this
const MAX_KIND_SETS = 8; // different ones at a time, each with all rows of all nodes; as node-view.ts tells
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
  /** By what was asked for, the newest last, and by node. */
  private readonly receiversByKinds = new Map<string, Map<number, RowDeltaDecoder>>();
  private readonly unresponsiveNodes = new Set<number>();
  private readonly clocks = new ViewClocks();
  private currentSnapshot: Promise<unknown> = Promise.resolve();
  private queuedSnapshot: QueuedSnapshot | undefined;

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers'>,
    private readonly source: ViewSource,
  ) {}

  /**
   * The whole view, of after this call. Whoever asks while one is being made shares the one after it with all
   * who did.
   */
  snapshot(requestedKinds: readonly string[], reader: Reader): Promise<Buffer> {
    const kinds = permittedKinds(reader, requestedKinds);
    const shareKey = `${includesPrivateFiles(kinds) ? `${reader.uid}:${reader.gid}` : 'all'} ${[...kinds].sort().join(',')}`;
    if (this.queuedSnapshot?.kinds === shareKey) return this.queuedSnapshot.pendingView;
    const pendingView = this.currentSnapshot.then(() => {
      this.queuedSnapshot = undefined;
      return this.gather(kinds, reader);
    });
    this.queuedSnapshot = { kinds: shareKey, pendingView };
    this.currentSnapshot = pendingView.catch(() => undefined); // whoever waits for it hears why
    return pendingView;
  }

  private async gather(kinds: readonly string[], reader: Reader): Promise<Buffer> {
    const { nodes, self } = this.agent.peers;
    const pendingParts = new Map(
      nodes.filter(({ id }) => id !== self.id).map((node) => [node.id, this.fetchPart(node, kinds)]),
    );
    await breathe(); // the others read while this node does
    const localPart = this.readLocalPart(kinds);
    const parts = (await Promise.all(nodes.map(({ id }) => pendingParts.get(id) ?? localPart))).filter(
      (part) => part !== undefined,
    );
    const redacted = includesPrivateFiles(kinds)
      ? parts.map((part) => ({ ...part, rows: part.rows.map((row) => redactRow(reader, row)) }))
      : parts;
    return encodeView(
      redacted,
      self.id,
      { uptimeMs: readUptimeMs() + this.clocks.aheadMs, nowMs: Date.now() },
      (node) => Math.round(this.clocks.shiftMs(node) / TICK_MS),
    );
  }

  private async readLocalPart(kinds: readonly string[]): Promise<NodePart> {
    return toNodePart(this.agent.peers.self, await this.source.snapshot(kinds), false);
  }

  private async fetchPart(node: ClusterNode, kinds: readonly string[]): Promise<NodePart | undefined> {
    const fresh = this.fetchView(node, kinds);
    const reply = this.unresponsiveNodes.has(node.id)
      ? await Promise.race([fresh, delay(UNRESPONSIVE_TIMEOUT_MS, undefined, { ref: false })])
      : await fresh;
    if (reply !== undefined) return toNodePart(node, reply, false);
    const cached = this.lastViews.get(node.id);
    if (cached !== undefined && performance.now() - cached.atMs < STALE_VIEW_TTL_MS)
      return toNodePart(node, cached.nodeView, true);
    this.lastViews.delete(node.id);
    return toNodePart(node, { rows: [], uptimeMs: 0, machine: new Map() }, true);
  }

  // What it says is remembered also when nobody waits for it any more.
  private async fetchView(node: ClusterNode, kinds: readonly string[]): Promise<NodeView | undefined> {
    const sentMs = readUptimeMs();
    const receiver = this.receiverFor(node.id, kinds);
    const { series, generation } = receiver;
    const answer = await this.agent.peers.call(
      node.id,
      'ProcView',
      { kinds: [...kinds], series, generation },
      VIEW_TIMEOUT_MS,
    );
    if (!answer.ok) return void this.unresponsiveNodes.add(node.id);
    this.unresponsiveNodes.delete(node.id);
    this.clocks.recordSample(node.id, answer.value.uptimeMs, sentMs, readUptimeMs());
    receiver.apply({ ...answer.value, rows: splitRows(answer.value.rows) });
    const machine = new Map(answer.value.machine.map(({ name, text }) => [name, text.toString('latin1')]));
    const nodeView = { rows: receiver.currentRows(), uptimeMs: answer.value.uptimeMs, machine };
    this.lastViews.set(node.id, { nodeView, atMs: performance.now() });
    return nodeView;
  }

  private receiverFor(node: number, kinds: readonly string[]): RowDeltaDecoder {
    const kindsKey = [...kinds].sort().join(',');
    const receiversByNode = this.receiversByKinds.get(kindsKey) ?? new Map<number, RowDeltaDecoder>();
    this.receiversByKinds.delete(kindsKey);
    this.receiversByKinds.set(kindsKey, receiversByNode);
    const [oldest = ''] = this.receiversByKinds.keys();
    if (this.receiversByKinds.size > MAX_KIND_SETS) this.receiversByKinds.delete(oldest);
    const receiver = receiversByNode.get(node) ?? new RowDeltaDecoder();
    receiversByNode.set(node, receiver);
    return receiver;
  }

  /** One file of one process, from the node that shows it, as far as this reader may have it. */
  async readFile(node: number, request: ProcFileRequest__Output, reader: Reader): Promise<ProcFileReply> {
    const reply = await this.fetchFile(node, request);
    const { error = 0, uid = 0, gid = 0 } = reply;
    return error !== 0 || mayReadFile(reader, request.name, { uid, gid })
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
