// Parses the command line of krgsh, which runs a shell or a command on cluster nodes. krgsh accepts its own
// syntax, the syntax of rsh and ssh, and the multi-node syntax of BProc's bpsh. This module does no I/O; the
// caller supplies the node list.
import { ok, refuse, type Refused, type Result } from '../../../proto/errors';
import {
  findByAddress,
  isFullNode,
  type NodeWithAddress,
  parseNode,
  parseNodeList,
  type NamedNode,
} from '../../../proto/node-list';

/** A node that the user can specify by ID, name or address. */
export interface AddressedNode extends NamedNode, NodeWithAddress {
  /** The address without a port. */
  readonly address: string;
}

/** `home` is the caller's node, and `node` is the node where the command runs. */
type ResourceSource = 'home' | 'node';

/** Selects the nodes whose files and network a command uses. */
export interface ResourceSources {
  readonly files: ResourceSource;
  readonly network: ResourceSource;
}

export type KrgshRequest =
  /**
   * Runs a command, or a login shell if `command` is empty, on one node. If `node` is undefined, the
   * scheduler chooses the node for a command, and a login shell stays on the caller's node. With `isRemote`,
   * the arguments are joined and interpreted by a shell, as with rsh.
   */
  | (ResourceSources & {
      readonly form: 'one';
      readonly node: AddressedNode | undefined;
      readonly isRemote: boolean;
      readonly command: readonly string[];
    })
  | (ResourceSources & {
      readonly form: 'many';
      readonly nodes: readonly AddressedNode[] | 'all';
      readonly isPrefixed: boolean;
      readonly isSequential: boolean;
      readonly command: readonly string[];
    });

/**
 * Options of ssh and rsh that are accepted and ignored, because they have no meaning between nodes that trust
 * each other. The options in `IGNORED_WITH_VALUE` also consume the next argument.
 */
const IGNORED = /^-[xXqtTvfKCYaAGgkMNyV4612]+$/;
const IGNORED_WITH_VALUE = /^-[lpoiFceEbBDIJLmOQRSwW]$/;

interface ParsedOptions {
  node?: string;
  files?: ResourceSource;
  network?: ResourceSource;
  isAll: boolean;
  isPrefixed: boolean;
  isSequential: boolean;
}

/** Parses krgsh's arguments. An invalid command line yields a refusal. */
export function parseKrgsh(argv: readonly string[], nodes: readonly AddressedNode[]): Result<KrgshRequest> {
  const args = [...argv];
  const parsed: ParsedOptions = { isAll: false, isPrefixed: false, isSequential: false };
  const refusal = takeOptions(args, parsed, nodes);
  if (refusal !== undefined) return refusal;
  if (parsed.isAll) return multiNodeRequest('all', parsed, args);
  if (parsed.node !== undefined) return nodeRequest(parsed.node, parsed, args, nodes, false);
  const [first = ''] = args;
  if (!isNodes(first, nodes)) return anyNodeRequest(parsed, args);
  args.shift();
  parsed.node = first;
  const after = takeOptions(args, parsed, nodes);
  return after ?? nodeRequest(first, parsed, args, nodes, true);
}

function anyNodeRequest(
  { isPrefixed, isSequential, files, network }: ParsedOptions,
  command: readonly string[],
): Result<KrgshRequest> {
  if (isPrefixed || isSequential) return refuse('options-need-node-list');
  if (files === 'node' || network === 'node')
    return refuse('option-needs-node', { option: `--${files === 'node' ? 'files' : 'network'} node` });
  return ok({ form: 'one', node: undefined, isRemote: false, files: 'home', network: 'home', command });
}

// Applies the defaults. As with ssh, a command uses the network of the node where it runs, and so listens on
// that node's addresses, even with `--files home`.
function resolveSources({ files = 'node', network = 'node' }: ParsedOptions): Result<ResourceSources> {
  return files === 'node' && network === 'home'
    ? refuse('home-network-needs-home-files')
    : ok({ files, network });
}

// Consumes the leading options. Called both before and after the node argument, because rsh accepts options
// in both places.
function takeOptions(
  args: string[],
  parsed: ParsedOptions,
  nodes: readonly AddressedNode[],
): Refused | undefined {
  while (args[0]?.startsWith('-') === true && args[0] !== '-') {
    const arg = args.shift() ?? '';
    if (arg === '--') return undefined;
    const refused = takeOption(arg, args, parsed, nodes);
    if (refused !== undefined) return refused;
  }
  return undefined;
}

function takeOption(
  arg: string,
  args: string[],
  parsed: ParsedOptions,
  nodes: readonly AddressedNode[],
): Refused | undefined {
  switch (arg) {
    case '-a':
      parsed.isAll = true;
      break;
    case '-s':
      parsed.isSequential = true;
      break;
    case '-p':
      return takePrefix(args, parsed, nodes);
    case '-n':
      return takeNode(args, parsed, nodes);
    case '--files':
      return takeSource(args, parsed, 'files');
    case '--network':
      return takeSource(args, parsed, 'network');
    default:
      return skipSshOption(arg, args);
  }
  return undefined;
}

function takeSource(
  args: string[],
  parsed: ParsedOptions,
  resource: keyof ResourceSources,
): Refused | undefined {
  const source = args.shift();
  if (source !== 'home' && source !== 'node')
    return refuse('invalid-resource-source', { option: `--${resource}` });
  parsed[resource] = source;
  return undefined;
}

// Handles -n. In krgsh, -n takes a node as its value. In ssh, -n takes no value, but the node usually follows
// anyway.
function takeNode(
  args: string[],
  parsed: ParsedOptions,
  nodes: readonly AddressedNode[],
): Refused | undefined {
  const [next] = args;
  if (parsed.node !== undefined || next === undefined || next.startsWith('-')) return undefined;
  if (!isNodes(next, nodes)) return refuse('unknown-node-argument', { node: next });
  parsed.node = args.shift() ?? '';
  return undefined;
}

function skipSshOption(arg: string, args: string[]): Refused | undefined {
  if (IGNORED_WITH_VALUE.test(arg)) args.shift();
  else if (!IGNORED.test(arg) && !/^-[lpo]./.test(arg))
    return refuse('unrecognized-option', { option: arg, command: 'krgsh' });
  return undefined;
}

// Handles -p, which is ambiguous. In ssh, -p takes a port number, which the node follows. In krgsh, -p takes
// no value and prefixes the output with node names. If both readings are possible, only a full node selects
// that of ssh, because a worker or a rootless agent could name itself after a command.
function takePrefix(
  args: string[],
  parsed: ParsedOptions,
  nodes: readonly AddressedNode[],
): Refused | undefined {
  const [first = '', second = ''] = args;
  if (!/^\d+$/.test(first)) parsed.isPrefixed = true;
  else if (!isNodes(first, nodes) || isNodes(second, nodes.filter(isFullNode))) args.shift();
  else if (isNodes(second, nodes)) return refuse('ambiguous-port-argument', { number: first, name: second });
  else parsed.isPrefixed = true;
  return undefined;
}

function isNodes(arg: string, nodes: readonly AddressedNode[]): boolean {
  return arg !== '' && findNodes(arg, nodes).ok;
}

function findNodes(arg: string, nodes: readonly AddressedNode[]): Result<readonly AddressedNode[]> {
  const plain = arg.replace(/^[^@]+@/, ''); // user@node
  const byAddress = findByAddress(plain, nodes);
  if (byAddress !== undefined) return ok([byAddress]);
  const single = parseNode(plain, nodes);
  return single.ok ? ok([single.value]) : parseNodeList(plain, nodes);
}

function nodeRequest(
  text: string,
  parsed: ParsedOptions,
  command: readonly string[],
  nodes: readonly AddressedNode[],
  isRemote: boolean,
): Result<KrgshRequest> {
  const found = findNodes(text, nodes);
  if (!found.ok) return found;
  const [node] = found.value;
  if (found.value.length > 1 || parsed.isPrefixed || parsed.isSequential)
    return multiNodeRequest(found.value, parsed, command);
  const sources = resolveSources(parsed);
  return sources.ok
    ? ok({ form: 'one', node, isRemote: isRemote || command.length === 1, ...sources.value, command })
    : sources;
}

function multiNodeRequest(
  nodes: readonly AddressedNode[] | 'all',
  parsed: ParsedOptions,
  command: readonly string[],
): Result<KrgshRequest> {
  const { isPrefixed, isSequential } = parsed;
  if (command.length === 0) return refuse('shell-on-several-nodes');
  const sources = resolveSources(parsed);
  return sources.ok
    ? ok({ form: 'many', nodes, isPrefixed, isSequential, ...sources.value, command })
    : sources;
}
