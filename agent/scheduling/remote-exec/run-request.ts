// What krgrun asks for, read from its line, and who says where that begins. Pure.
import { ok, refuse, refused, withContext, type Result } from '../../../proto';
import type { CapabilityName } from '../../../proto/capabilities';
import { mayRunOn, formatNodeSets, withNodes, type NodeSets } from '../../../proto/node-sets';
import { parseNodeList } from '../../../proto/node-list';
import type { Peers } from '../../cluster/rpc/peers';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import type { NodeLocalResources } from '../../platform/daemon/record-store';

// distant: a program that krg-exec-watch made krgrun, with a place already
const PLACEMENTS = ['node', 'best', 'auto', 'home', 'distant'] as const;

export interface RunRequest extends NodeLocalResources {
  readonly pid: number;
  /** Number of its descriptor for this connection. */
  readonly connection: number;
  readonly locked: boolean;
  /** Beside those that all get: it is to be saved while it runs, and begun again, and its output is to wait for that. */
  readonly capabilities: readonly CapabilityName[];
  readonly filtered: boolean;
  /** Where it wants to begin. */
  readonly placement: (typeof PLACEMENTS)[number];
  /** Of `node`: which. */
  readonly node: string;
  /** As they were typed; empty: as before. */
  readonly allow: string;
  readonly deny: string;
}

/** Reads the fields of a line such as `run pid=65602 wish=best`. */
export function parseRunRequest(fields: ReadonlyMap<string, string>): RunRequest {
  return {
    pid: Number(fields.get('pid')),
    connection: Number(fields.get('fd') ?? -1),
    locked: fields.get('lock') === '1',
    capabilities: [
      ...(fields.get('survive') === '1' ? (['SURVIVE'] as const) : []),
      ...(fields.get('held') === '1' ? (['HOLD_OUTPUT'] as const) : []),
    ],
    filtered: fields.get('filter') === '1',
    placement: PLACEMENTS.find((candidate) => candidate === fields.get('placement')) ?? 'home',
    node: fields.get('node') ?? '',
    nodeFiles: fields.get('files') === 'node',
    nodeNetwork: fields.get('network') === 'node',
    allow: fields.get('allow') ?? '',
    deny: fields.get('deny') ?? '',
  };
}

/**
 * The node sets it shall have: those it has inherited, but for what was typed. An unknown node is bad input,
 * with those that are known.
 */
export function requestedNodeSets(
  { allow, deny }: Pick<RunRequest, 'allow' | 'deny'>,
  inherited: NodeSets,
  nodes: readonly ClusterNode[],
): Result<NodeSets> {
  const typed = [
    ['allow', allow],
    ['deny', deny],
  ] as const;
  return typed.reduce<Result<NodeSets>>((result, [setName, text]) => {
    if (!result.ok || text === '') return result;
    const spec = nodeSpec(setName, text, nodes);
    return spec.ok
      ? withNodes(
          result.value,
          setName,
          spec.value,
          nodes.map(({ id }) => id),
        )
      : spec;
  }, ok(inherited));
}

function nodeSpec(setName: 'allow' | 'deny', text: string, nodes: readonly ClusterNode[]): Result<string> {
  if (text === (setName === 'allow' ? 'all' : 'none')) return ok(text);
  const list = parseNodeList(text, nodes);
  return list.ok
    ? ok(list.value.map(({ id }) => id).join(','))
    : refused({ ...withContext(`--${setName} ${text}`, list.error), kind: 'bad-input' });
}

/**
 * Who says where a program begins: nobody (it begins here), its user, a reservation made when it was executed,
 * or the scheduler, as for the wish `best` or `auto`.
 */
export function choosePlacementSource(
  placement: RunRequest['placement'],
  situation: {
    /** Its node sets let it run on this node. */
    readonly mayRunHere: boolean;
    /** What lives in a body was born with it: where it goes is decided for the body. */
    readonly isInGuest: boolean;
    /** What a job starts is saved with it, and stays with it. */
    readonly isInJob: boolean;
    /** What it starts finds places of its own, from here. */
    readonly isLauncher: boolean;
  },
): 'nobody' | 'user' | 'reserved' | 'best' | 'auto' {
  if (placement === 'home' || placement === 'node') return 'user';
  if (placement === 'distant') return 'reserved';
  if (!situation.mayRunHere) return 'best'; // also while nothing is born away by itself
  return situation.isInGuest || (placement === 'auto' && (situation.isInJob || situation.isLauncher))
    ? 'nobody'
    : placement;
}

/**
 * Why it cannot begin on a node that was named, though its sets are against it. What was typed in one command
 * contradicts itself.
 */
export function checkNamedNodeAllowed(
  { placement, allow, deny }: RunRequest,
  sets: NodeSets,
  node: ClusterNode,
  peers: Pick<Peers, 'name'>,
): Result<undefined> {
  if (mayRunOn(sets, node.id)) return ok(undefined);
  const isTyped = allow !== '' || deny !== '';
  const option = placement === 'home' ? '--home' : `--node ${node.name}`;
  const values = { option, node: node.name, nodeSets: formatNodeSets(sets, (id) => peers.name(id)) ?? '' };
  return isTyped
    ? refuse('placement-contradicts-node-sets', values)
    : refuse('placement-denied-by-node-sets', values);
}
