// Tests the argument parser of krgsh, the ssh-like command that runs a shell or a command on one or more
// nodes.
import { parseKrgsh, type KrgshRequest } from '../../../../../cli/standalone/shell/krgsh-arguments';
import { quote } from '../../../../../cli/standalone/shell-plan';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const nodes = [
  { id: 1, name: 'n1', address: '10.0.0.1' },
  { id: 2, name: 'n2', address: '10.0.0.2' },
  { id: 3, name: 'fast', address: '10.0.0.3' },
];
const [n1, n2, fast] = nodes;

test.each<[string[], KrgshRequest]>([
  [[], { form: 'one', node: undefined, isRemote: false, files: 'home', network: 'home', command: [] }],
  [['-n', '2'], { form: 'one', node: n2, isRemote: false, files: 'node', network: 'node', command: [] }],
  [
    ['-n', 'fast', 'awk', '{ print }'],
    {
      form: 'one',
      node: fast,
      isRemote: false,
      files: 'node',
      network: 'node',
      command: ['awk', '{ print }'],
    },
  ],
  [
    ['-n', 'fast', 'cd x; make'],
    { form: 'one', node: fast, isRemote: true, files: 'node', network: 'node', command: ['cd x; make'] },
  ],
  [
    ['make', '-j4'],
    {
      form: 'one',
      node: undefined,
      isRemote: false,
      files: 'home',
      network: 'home',
      command: ['make', '-j4'],
    },
  ],
  [['--', 'n2'], { form: 'one', node: n2, isRemote: true, files: 'node', network: 'node', command: [] }],
  [
    ['n2', 'uptime', '-p'],
    { form: 'one', node: n2, isRemote: true, files: 'node', network: 'node', command: ['uptime', '-p'] },
  ],
  [
    ['10.0.0.3', 'uptime'],
    { form: 'one', node: fast, isRemote: true, files: 'node', network: 'node', command: ['uptime'] },
  ],
  [
    ['root@n2', 'uptime'],
    { form: 'one', node: n2, isRemote: true, files: 'node', network: 'node', command: ['uptime'] },
  ],
  [
    [
      '-x',
      '-q',
      '-l',
      'ann',
      '-t',
      '-p',
      '22',
      '-o',
      'BatchMode=yes',
      '-oStrictHostKeyChecking=no',
      'n2',
      'uptime',
    ],
    { form: 'one', node: n2, isRemote: true, files: 'node', network: 'node', command: ['uptime'] },
  ],
  [
    ['n2', '-l', 'ann', '-n', 'uptime'],
    { form: 'one', node: n2, isRemote: true, files: 'node', network: 'node', command: ['uptime'] },
  ],
  [
    ['-a', 'uptime'],
    {
      form: 'many',
      nodes: 'all',
      isPrefixed: false,
      isSequential: false,
      files: 'node',
      network: 'node',
      command: ['uptime'],
    },
  ],
  [
    ['-a', '-p', '-s', 'uptime', '-p'],
    {
      form: 'many',
      nodes: 'all',
      isPrefixed: true,
      isSequential: true,
      files: 'node',
      network: 'node',
      command: ['uptime', '-p'],
    },
  ],
  [
    ['1-2', 'uptime'],
    {
      form: 'many',
      nodes: [n1, n2],
      isPrefixed: false,
      isSequential: false,
      files: 'node',
      network: 'node',
      command: ['uptime'],
    } as KrgshRequest,
  ],
  [
    ['-p', '2', 'uptime'],
    {
      form: 'many',
      nodes: [n2],
      isPrefixed: true,
      isSequential: false,
      files: 'node',
      network: 'node',
      command: ['uptime'],
    } as KrgshRequest,
  ],
  [
    ['--files', 'home', 'n2', './ring'],
    { form: 'one', node: n2, isRemote: true, files: 'home', network: 'node', command: ['./ring'] },
  ],
  [
    ['n2', '--files', 'home', '-x', './ring'],
    { form: 'one', node: n2, isRemote: true, files: 'home', network: 'node', command: ['./ring'] },
  ],
  [
    ['--files', 'home', '--network', 'home', 'n2', 'ping'],
    { form: 'one', node: n2, isRemote: true, files: 'home', network: 'home', command: ['ping'] },
  ],
])('parses krgsh %j', (argv, request) => {
  expect(parseKrgsh(argv, nodes)).toEqual({ ok: true, value: request });
});

test.each([
  [['-n', 'n9', 'true'], refusalLike('unknown-node-argument', 'n9')],
  [['-a'], refusalLike('shell-on-several-nodes')],
  [['-p', 'true'], refusalLike('options-need-node-list')],
  [['--files', 'node', 'true'], refusalLike('option-needs-node', '--files node')],
  [['--files', 'n2', 'true'], refusalLike('invalid-resource-source', '--files')],
  [['--network', 'node', 'true'], refusalLike('option-needs-node', '--network node')],
  [['--network', 'n2', 'true'], refusalLike('invalid-resource-source', '--network')],
  ...[['n2'], ['-a']].map((where): [string[], object] => [
    [...where, '--network', 'home', 'true'],
    refusalLike('home-network-needs-home-files'),
  ]),
  [['--nosuch', 'true'], refusalLike('unrecognized-option', '--nosuch', 'krgsh --help')],
])('rejects krgsh %j', (argv, expected) => {
  expect(parseKrgsh(argv, nodes)).toMatchObject({ ok: false, error: expected });
});

test('quotes any string as a single shell word', () => {
  expect(['plain-1.2', '', 'a b', "it's", '$(x)'].map(quote)).toEqual([
    'plain-1.2',
    "''",
    "'a b'",
    `'it'\\''s'`,
    "'$(x)'",
  ]);
});

test.each(['fast', '3', '10.0.0.3'])('ignores a rootless agent that claims the address %s', (address) => {
  const impostor = { id: 4, name: 'n4', address, admission: 'tasks' };
  expect(parseKrgsh([address, 'ls'], [impostor, ...nodes])).toMatchObject({ value: { node: fast } });
});

test('refuses -p before a node ID if a worker is named like the command', () => {
  const impostor = { id: 4, name: 'time', address: '10.0.0.4', worker: true };
  const parse = (...argv: string[]): unknown => parseKrgsh(argv, [...nodes, impostor]);
  expect(parse('-p', '2', 'time', 'make')).toMatchObject({ error: { code: 'ambiguous-port-argument' } });
  expect(parse('-p', '-n', '2', 'time', 'make')).toMatchObject({ value: { nodes: [n2] } });
  expect(parse('-p', '22', 'time', 'make')).toMatchObject({ value: { node: impostor } });
});
