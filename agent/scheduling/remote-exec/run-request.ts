// Interprets the request that krgrun sends before executing a command, and determines who chooses the node
// on which the command starts. Pure functions, used by run-server.ts.
import { ok, refuse, refused, withContext, type Result } from '../../../proto';
import type { CapabilityName } from '../../../proto/capabilities';
import { mayRunOn, formatNodeSets, withNodes, type NodeSets } from '../../../proto/node-sets';
import { parseNodeList } from '../../../proto/node-list';
import type { Peers } from '../../cluster/rpc/peers';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { type RunOptions } from '../../platform/wire/control';
import type { NodeLocalResources } from '../../platform/daemon/record-store';

// `distant` marks a process that krg-exec-watch has redirected into krgrun, for which a node is already
// reserved.
const PLACEMENTS = ['node', 'best', 'auto', 'home', 'distant'] as const;

export interface RunRequest extends NodeLocalResources {
  readonly pid: number;
  /** krgrun's descriptor number for the connection to the agent. */
  readonly connection: number;
  /** Whether `--lock` was given, which forbids the program to migrate once it has started. */
  readonly locked: boolean;
  /**
   * Capabilities beyond those that krgrun always grants. `SURVIVE` requests periodic checkpoints and a
   * restart after a failure. `HOLD_OUTPUT` delays output until a checkpoint covers the output.
   */
  readonly capabilities: readonly CapabilityName[];
  /** Whether krgrun has installed its seccomp filter, which blocks io_uring and Landlock. */
  readonly filtered: boolean;
  /** How to choose the node on which the program starts. */
  readonly placement: (typeof PLACEMENTS)[number];
  /** The node's name or ID, if `placement` is `node`. */
  readonly node: string;
  /** The arguments of `--allow` and `--deny` as typed. An empty value keeps the inherited set. */
  readonly allow: string;
  readonly deny: string;
  /** The command's file name if `--queue` was given, and the value of `--memory`. */
  readonly queuedCommand?: string | undefined;
  readonly memoryBytes?: number | undefined;
  /** For the job history; see `RunOptions`. */
  readonly command?: string | undefined;
  readonly arguments?: string | undefined;
  readonly waitMs?: number | undefined;
  readonly isTimed?: boolean | undefined;
  /** The arguments of `--label`. */
  readonly labels: readonly string[];
  /** The value of `--gpus`, unless that value is 0, which requests the capability `NO_GPU` instead. */
  readonly gpus?: number | undefined;
}

/** Converts krgrun's options to a request. */
export function parseRunRequest({
  survive,
  holdOutput,
  placement,
  labels,
  gpus,
  ...rest
}: RunOptions): RunRequest {
  return {
    ...rest,
    labels: labels?.split(',') ?? [],
    gpus: gpus === 0 ? undefined : gpus,
    capabilities: [
      ...(gpus === 0 ? (['NO_GPU'] as const) : []),
      ...(survive ? (['SURVIVE'] as const) : []),
      ...(holdOutput ? (['HOLD_OUTPUT'] as const) : []),
    ],
    placement: PLACEMENTS.find((candidate) => candidate === placement) ?? 'home',
  };
}

/**
 * Returns the program's node sets (allow and deny lists): the inherited sets, overridden by `--allow` and
 * `--deny`. An unknown node yields a refusal of kind `bad-input` that lists the known nodes.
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
 * Returns who chooses the node on which a program starts.
 * - `nobody`: the program starts on this node.
 * - `user`: the user has named the node.
 * - `reserved`: a node was reserved when the exec was intercepted.
 * - `best`, `auto`: the scheduler chooses, in that mode.
 */
export function choosePlacementSource(
  placement: RunRequest['placement'],
  situation: {
    /** Whether the program's node sets allow this node. */
    readonly mayRunHere: boolean;
    /**
     * Whether krgrun runs inside a guest (a migrated tree). The program then belongs to that tree and
     * migrates with the tree.
     */
    readonly isInGuest: boolean;
    /**
     * Whether krgrun runs inside a checkpointed job. A job's children are checkpointed with the job, and must
     * stay with the job.
     */
    readonly isInJob: boolean;
    /**
     * Whether the program is a launcher such as `make`, which stays here while its children are placed
     * individually.
     */
    readonly isLauncher: boolean;
  },
): 'nobody' | 'user' | 'reserved' | 'best' | 'auto' {
  if (placement === 'home' || placement === 'node') return 'user';
  if (placement === 'distant') return 'reserved';
  if (!situation.mayRunHere) return 'best'; // even while automatic placement is off
  return situation.isInGuest || (placement === 'auto' && (situation.isInJob || situation.isLauncher))
    ? 'nobody'
    : placement;
}

/**
 * Refuses a node that the user named if the program's node sets exclude that node. The refusal is of kind
 * `bad-input` if the command line has `--allow` or `--deny`, and otherwise of kind `not-permitted`.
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
