// Reads a krgsh command line: its own form, that of rsh and ssh, and the fan-out of bpsh. Pure; the nodes are
// passed in.
import { ok, legacyRefuse, type Refused, type Result } from '../../proto/errors';
import { parseNode, parseNodeList, type NamedNode } from '../../proto/node-list';

/** A node as people may name it: by id, name or address. */
export interface AddressedNode extends NamedNode {
  /** Without port. */
  readonly address: string;
}

/** The node of the caller, or the one where a command runs. */
type Owner = 'home' | 'node';

/** Whose files a command sees, and whose network it has. */
export interface Whose {
  readonly files: Owner;
  readonly network: Owner;
}

export type KrgshRequest =
  | { readonly form: 'help' | 'version' }
  /**
   * A command, or a shell where it is empty, on one node or wherever there is room. `isRemote`: the words are
   * joined and a shell reads them, as rsh has it.
   */
  | (Whose & {
      readonly form: 'one';
      readonly node: AddressedNode | undefined;
      readonly isRemote: boolean;
      readonly command: readonly string[];
    })
  | (Whose & {
      readonly form: 'many';
      readonly nodes: readonly AddressedNode[] | 'all';
      readonly isPrefixed: boolean;
      readonly isSequential: boolean;
      readonly command: readonly string[];
    });

/**
 * Of ssh and rsh: taken, and without a meaning between nodes that trust each other. With a value: the next
 * word.
 */
const IGNORED = /^-[xXqtTvfKCYaAGgkMNyV4612]+$/;
const IGNORED_WITH_VALUE = /^-[lpoiFceEbBDIJLmOQRSwW]$/;

interface Read {
  node?: string;
  files?: Owner;
  network?: Owner;
  isAll: boolean;
  isPrefixed: boolean;
  isSequential: boolean;
}

/** What is asked for, or what is wrong with it. */
export function parseKrgsh(argv: readonly string[], nodes: readonly AddressedNode[]): Result<KrgshRequest> {
  if (/^(-h|--help)$/.test(argv[0] ?? '')) return ok({ form: 'help' });
  if (argv[0] === '--version') return ok({ form: 'version' });
  const words = [...argv];
  const read: Read = { isAll: false, isPrefixed: false, isSequential: false };
  const wrong = takeOptions(words, read, nodes);
  if (wrong !== undefined) return wrong;
  if (read.isAll) return many('all', read, words);
  if (read.node !== undefined) return oneOrMany(read.node, read, words, nodes, false);
  const [first = ''] = words;
  if (!isNodes(first, nodes)) return anywhere(read, words);
  words.shift();
  read.node = first;
  const after = takeOptions(words, read, nodes);
  return after ?? oneOrMany(first, read, words, nodes, true);
}

function anywhere(
  { isPrefixed, isSequential, files, network }: Read,
  command: readonly string[],
): Result<KrgshRequest> {
  if (isPrefixed || isSequential)
    return legacyRefuse('bad-input', '-p and -s are about several nodes; name them, or -a for all');
  if (files === 'node' || network === 'node')
    return legacyRefuse(
      'bad-input',
      `--${files === 'node' ? 'files' : 'network'} node is about a node; name one`,
    );
  return ok({ form: 'one', node: undefined, isRemote: false, files: 'home', network: 'home', command });
}

// As with ssh: whatever files it sees, what is started on a node is heard there.
function whoseOf({ files = 'node', network = 'node' }: Read): Result<Whose> {
  return files === 'node' && network === 'home'
    ? legacyRefuse(
        'bad-input',
        '--network home wants --files home: what sees the files of a node has its network',
      )
    : ok({ files, network });
}

// Options before the node, and after it as rsh takes them.
function takeOptions(words: string[], read: Read, nodes: readonly AddressedNode[]): Refused | undefined {
  while (words[0]?.startsWith('-') === true && words[0] !== '-') {
    const word = words.shift() ?? '';
    if (word === '--') return undefined;
    const refused = takeOption(word, words, read, nodes);
    if (refused !== undefined) return refused;
  }
  return undefined;
}

function takeOption(
  word: string,
  words: string[],
  read: Read,
  nodes: readonly AddressedNode[],
): Refused | undefined {
  switch (word) {
    case '-a':
      read.isAll = true;
      break;
    case '-s':
      read.isSequential = true;
      break;
    case '-p':
      takePrefix(words, read, nodes);
      break;
    case '-n':
      return takeNode(words, read, nodes);
    case '--files':
      return takeOwner(words, read, 'files');
    case '--network':
      return takeOwner(words, read, 'network');
    default:
      return takeForeign(word, words);
  }
  return undefined;
}

function takeOwner(words: string[], read: Read, what: keyof Whose): Refused | undefined {
  const owner = words.shift();
  if (owner !== 'home' && owner !== 'node')
    return legacyRefuse('bad-input', `--${what} wants home or node: whose ${what} the command has`);
  read[what] = owner;
  return undefined;
}

// ssh's -n has no value, and is followed by the node all the same.
function takeNode(words: string[], read: Read, nodes: readonly AddressedNode[]): Refused | undefined {
  const [next] = words;
  if (read.node !== undefined || next === undefined || next.startsWith('-')) return undefined;
  if (!isNodes(next, nodes))
    return legacyRefuse('bad-input', `-n ${next}: there is no such node; krgadm nodes lists them`);
  read.node = words.shift() ?? '';
  return undefined;
}

function takeForeign(word: string, words: string[]): Refused | undefined {
  if (IGNORED_WITH_VALUE.test(word)) words.shift();
  else if (!IGNORED.test(word) && !/^-[lpo]./.test(word))
    return legacyRefuse('bad-input', `${word} is no option of krgsh; see krgsh --help`);
  return undefined;
}

// ssh's -p names a port, behind which a node comes; ours has no value.
function takePrefix(words: string[], read: Read, nodes: readonly AddressedNode[]): void {
  const [first = '', second = ''] = words;
  if (/^\d+$/.test(first) && (isNodes(second, nodes) || !isNodes(first, nodes))) words.shift();
  else read.isPrefixed = true;
}

function isNodes(word: string, nodes: readonly AddressedNode[]): boolean {
  return word !== '' && findNodes(word, nodes).ok;
}

function findNodes(word: string, nodes: readonly AddressedNode[]): Result<readonly AddressedNode[]> {
  const plain = word.replace(/^[^@]+@/, ''); // user@node
  const byAddress = nodes.find(({ address }) => address === plain);
  if (byAddress !== undefined) return ok([byAddress]);
  const one = parseNode(plain, nodes);
  return one.ok ? ok([one.value]) : parseNodeList(plain, nodes);
}

function oneOrMany(
  text: string,
  read: Read,
  command: readonly string[],
  nodes: readonly AddressedNode[],
  isRemote: boolean,
): Result<KrgshRequest> {
  const found = findNodes(text, nodes);
  if (!found.ok) return found;
  const [node] = found.value;
  if (found.value.length > 1 || read.isPrefixed || read.isSequential) return many(found.value, read, command);
  const whose = whoseOf(read);
  return whose.ok
    ? ok({ form: 'one', node, isRemote: isRemote || command.length === 1, ...whose.value, command })
    : whose;
}

function many(
  nodes: readonly AddressedNode[] | 'all',
  read: Read,
  command: readonly string[],
): Result<KrgshRequest> {
  const { isPrefixed, isSequential } = read;
  if (command.length === 0)
    return legacyRefuse(
      'bad-input',
      'a command is missing: on several nodes at once krgsh runs commands, not shells',
    );
  const whose = whoseOf(read);
  return whose.ok ? ok({ form: 'many', nodes, isPrefixed, isSequential, ...whose.value, command }) : whose;
}
