// What a home keeps of a save that comes from a machine at which anybody may be root.
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { fetchSave, takeIn } from '../../../../agent/checkpoint/away-saves';
import { imageOf } from '../../../../agent/criu/image-format';
import { readUnitFiles, writeUnitFiles } from '../../../../agent/migration/unit-manifest';
import type { Machine } from '../../../../agent/units/machine';
import type { CheckpointRequest__Output } from '../../../../proto';
import { scratchDirectory } from '../../../helpers/scratch';

jest.mock('../../../../agent/migration/incoming/receive-images', () => ({
  listenForData: async () => ({
    pages: { until: async () => undefined, end: () => undefined },
    port: 1,
    token: '',
  }),
}));

const PID = (1 << 16) + 100;
const HOST = 3;
const ANNA = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const LIMITS = { cpus: 1, memoryBytes: 4096, pids: 9, shared: [] };
const AT_HOME = { user: ANNA, fileServer: 7, ppid: 65_540, limits: LIMITS };
// root opens terminals by their paths where it is begun again
const TOLD = {
  unit: { pid: PID, incarnation: 1, move: 0 },
  members: [{ pid: PID, uid: ANNA.uid, comm: 'job' }],
  terminals: { own: [{ index: 3, path: '/dev/watchdog' }] },
  user: ANNA,
  files: [{ path: '/home/anna/.bashrc', use: 'written' }],
  room: { id: 'of somebody else', home: 2 },
  ppid: 1,
};
const agent = {
  peers: { self: { id: 1 }, isBelieved: (id: number) => id !== HOST, name: String },
  files: { find: async () => [{ uid: ANNA.uid }], findForRoot: async () => [] },
  fileServers: { hidden: async () => [], judgeWriting: async () => () => false },
} as unknown as Machine;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

async function keptFrom(
  node: number,
  open: Buffer = Buffer.alloc(8),
  others: readonly string[] = [],
  atHome: Parameters<typeof takeIn>[2] = AT_HOME,
): Promise<unknown> {
  const base = mkdtempSync(join(scratch.path, 'save-'));
  const [images = '', complete = '', directory = ''] = ['images', 'complete', 'kept'].map((name) =>
    join(base, name),
  );
  mkdirSync(images, { recursive: true });
  writeFileSync(join(images, 'files.img'), open); // CRIU's
  for (const name of others) writeFileSync(join(images, name), '');
  writeUnitFiles(images, TOLD, { mode: 'copy', lazy: [], ahead: 0 }, undefined);
  const request = { pid: PID, kill: false } as CheckpointRequest__Output;
  const place = { version: 1, images, complete, directory };
  const taken = await takeIn(agent, request, atHome, node, place, { round: 0, cameBy: '' });
  return taken.ok ? readUnitFiles(directory).description : taken.error;
}

test('it is begun again as its home knows it, whatever the host has written', async () => {
  expect(await keptFrom(HOST)).toMatchObject({
    user: ANNA,
    limits: LIMITS,
    ppid: AT_HOME.ppid,
    terminals: { own: [] },
    room: null,
    files: [],
  });
  expect(await keptFrom(2)).toMatchObject({ ppid: 1, limits: null, terminals: { own: [{ index: 3 }] } });
});

test('a host with files of its own names none that others are lent, or that are cut back', async () => {
  expect(await keptFrom(HOST, undefined, [], { ...AT_HOME, fileServer: undefined })).toMatchObject({
    files: [],
  });
});

test('it does not count when its host has not had its files marked', async () => {
  const endSaving = jest.fn();
  const away = { user: ANNA, record: { ...AT_HOME, pid: PID } };
  const home = {
    ...agent,
    peers: { ...agent.peers, ask: async () => ({ ok: true, value: { refusal: null } }) },
    awayUnits: { get: () => away, beginSaving: jest.fn(), endSaving, marks: new Map() },
    failpoints: { pass: async () => undefined },
  } as unknown as Machine;
  const request = { pid: PID, kill: false } as CheckpointRequest__Output;
  const at = (name: string): string => join(scratch.path, 'unmarked', name);
  const place = { version: 1, images: at('images'), complete: at('complete'), directory: at('kept') };
  expect(await fetchSave(home, HOST, request, place, { mostBytes: 1, why: '' })).toMatchObject({
    error: { sentence: expect.stringContaining('has not said when it stood still') as string },
  });
  expect(endSaving).toHaveBeenCalledWith(PID, undefined, true);
});

test('no file is copied into it that its host could not have', async () => {
  // file_entry with a reg_file_entry: flags, name
  const file = Writer.create().uint32(16).uint32(1).uint32(50).string('/home/anna/.netrc').finish();
  const message = Buffer.from(Writer.create().uint32(26).bytes(file).finish());
  const image = imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]);
  expect(await keptFrom(HOST, image)).toMatchObject({
    sentence: '/home/anna/.netrc is none that its node could have open',
  });
});

test.each(['pages-1.img.zst', 'open-0', 'rewritten'])(
  'its host does not add what its home adds: %s',
  async (name) => {
    await expect(keptFrom(HOST, undefined, [name])).rejects.toThrow(`${name} is none of CRIU's images`);
  },
);
