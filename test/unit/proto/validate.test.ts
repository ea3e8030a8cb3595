// Tests the validation of RPC messages, which runs before any handler. Malformed messages must be rejected,
// and unusual but legitimate messages must pass.
import { protoSchema } from '../../../proto';
import { DISPLAY_TEXTS, FIELD_RULES, LIST_LENGTHS } from '../../../proto/field-rules';
import { validateMessage, requestTypes } from '../../../proto/validate';

const tree = { pid: 131_172, generation: 1, migrationId: 12 };

test.each<[string, object, string | undefined]>([
  ['TreeRef', tree, undefined],
  ['AttributeChanges', { nice: -20, limits: [{ resource: 15, soft: -1 }] }, undefined],
  [
    'ControlRequest',
    { action: 'kill', targets: Array(4097).fill({ kind: 'process', id: 1 }) },
    'targets has too many entries',
  ],
  ['AttributeChanges', { policy: 0x40000001 }, 'policy is not between 0 and 7'],
  ['AttributeChanges', { limits: [{ resource: 16 }] }, 'limits.resource is not between 0 and 15'],
  ['TreeRef', { ...tree, pid: 2 ** 30 }, 'pid is not a valid PID'],
  ['TreeRef', { ...tree, migrationId: NaN }, 'migrationId is not a valid migration ID'],
  ['TreeRef', { ...tree, migrationId: 0.5 }, 'migrationId is not a valid migration ID'],
  [
    'PrepareRequest',
    {
      description: {
        tree,
        processes: [{ pid: 131_172, args: ['a', ''] }],
        files: [{ path: '/a', inode: 2 ** 64 }], // some file systems use inode numbers this large
      },
      limitRunnable: Infinity,
    },
    undefined,
  ],
  [
    'PrepareRequest',
    { description: { tree, processes: [{ pid: 131_172, args: ['a\0b'] }] } },
    'description.processes.args contains a NUL character',
  ],
  [
    'PrepareRequest',
    { description: { tree, criuVersion: 'x'.repeat(131_073) } },
    'description.criuVersion is too long',
  ],
  ['PrepareRequest', { limitRunnable: NaN }, 'limitRunnable is not a finite number'],
  ['TaskStart', { environment: { A: 'a', 'B\0': '' } }, 'environment contains a NUL character'],
  ['TaskStart', { environment: { A: 'a'.repeat(131_073) } }, 'environment is too long'],
  ['TaskStart', { directory: 'a\ud800' }, 'directory is not valid Unicode'],
  ['StealRequest', { cpus: Infinity }, 'cpus is not a finite number'],
  ['StealRequest', { from: 256 }, 'from is not a valid node ID'],
  ['ListRequest', { pids: new Array(65_537).fill(1) }, 'pids has too many entries'],
  // The second PID is the alias of a process that started before krg.
  ['ListRequest', { pids: [1, 63 * 2 ** 22 + 1] }, undefined],
  // A UID can exceed the range of PIDs.
  ['ControlRequest', { action: 'kill', targets: [{ kind: 'user', id: 2 ** 32 - 2 }] }, undefined],
  ['TransferLocksRequest', { treePids: [2 ** 30] }, 'treePids is not a valid PID'],
  ['TreeDescription', { shimPid: 2 ** 30 }, 'shimPid is not a valid PID'],
  ['Process', { treeRoot: 2 ** 30 }, 'treeRoot is not a valid PID'],
  ['Process', { comm: '../\x1b[2J\n\udcff', args: ['', '\t'], state: 'S<sl+', tty: 'pts/1' }, undefined],
  ['LogEntry', { kind: '\x1b[2J' }, 'kind is not a valid identifier'],
  ['LogEntry', { timeMs: 2 ** 60 }, 'timeMs is not between 0 and 8640000000000000'],
  ['ImageChunk', { file: '..' }, 'file is not a valid identifier'],
  ['ProcViewReply', { machine: [{ name: '../stat', text: [] }] }, 'machine names an unknown file'],
  ['Process', { load: 1e308 }, 'load is too large'],
  ['ClusterChange', { processes: [{ demand: NaN }] }, 'processes.demand is not a finite number'],
  ['Empty', {}, undefined],
])('validates %s %j with the result %j', (type, message, expectedError) => {
  expect(validateMessage(type, message)).toBe(expectedError);
});

test('knows the request type of every RPC', () => {
  expect(Object.keys(requestTypes('Peer')).length).toBeGreaterThan(30);
  expect(requestTypes('Local')['Migrate']).toBe('MigrateRequest');
});

test('has rules only for fields that exist, so that a renamed field does not lose its rule', () => {
  const keys = [...Object.keys(FIELD_RULES), ...Object.keys(LIST_LENGTHS), ...DISPLAY_TEXTS];
  expect(keys.filter((key) => protoSchema.lookup(key) === null)).toEqual([]);
});

// The name appears in process lists, whose size has a limit.
test("limits a task's file name to the lengths that the kernel allows", () => {
  const errorOf = (file: string): string | undefined => validateMessage('TaskStart', { file });
  expect(errorOf(`/${'n'.repeat(255)}`.repeat(15))).toBeUndefined();
  expect(errorOf('n'.repeat(256))).toMatch(/is too long/);
  expect(errorOf('n/'.repeat(2049))).toMatch(/is too long/);
});
