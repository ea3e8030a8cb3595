// Tests what a home node stores of a checkpoint that comes from an untrusted node. Anybody may be root on
// such a node, so the home node must not rely on the checkpoint's contents.
import { mkdirSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { fetchRemoteCheckpoint, acceptCheckpoint } from '../../../../agent/checkpoint/remote-checkpoints';
import { MANIFEST_FILE } from '../../../../agent/checkpoint/store';
import { imageOf } from '../../../../agent/platform/criu/image-format';
import { readStoredDescription } from '../../../../agent/migration/common/tree-manifest';
import type { AgentContext } from '../../../../agent/context';
import type { CheckpointRequest__Output } from '../../../../proto';
import { scratchDirectory } from '../../../helpers/scratch';
import { manifestOf } from '../../../helpers/tree-manifest';
import { refusalLike } from '../../../helpers/refusal-matchers';

jest.mock('../../../../agent/migration/target/receive-images', () => ({
  listenForData: async () => ({
    pages: { until: async () => undefined, end: () => undefined },
    token: '',
  }),
}));

const PID = (1 << 16) + 100;
const UNTRUSTED_NODE = 3;
const TEST_USER = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const LIMITS = { cpus: 1, memoryBytes: 4096, pids: 9, shared: [] };
const HOME_FACTS = {
  ...{ pid: PID, pids: [PID], node: 1, owner: { kind: 'user', credentials: TEST_USER } as const },
  ppid: 65_540,
  limits: LIMITS,
};
const SERVED_HOME_FACTS = { ...HOME_FACTS, fileServer: 7 };
// A forged description. The terminal path is dangerous, because root opens terminals by path on the node that
// restarts the process.
const REPORTED_DESCRIPTION = {
  tree: { pid: PID, generation: 1, migrationId: 0 },
  processes: [{ pid: PID, uid: TEST_USER.uid, comm: 'job' }],
  terminals: { internal: [{ index: 3, path: '/dev/watchdog' }] },
  user: TEST_USER,
  files: [{ path: '/home/anna/.bashrc', use: 'written' }],
  sandbox: { id: 'of somebody else', home: 2 },
  ppid: 1,
};
const agent = {
  peers: { self: { id: 1 }, isTrusted: (id: number) => id !== UNTRUSTED_NODE, name: String },
  files: { find: async () => [{ uid: TEST_USER.uid }], findForRoot: async () => [] },
  fileServers: { hidden: async () => [], createWriteCheck: async () => () => false },
} as unknown as AgentContext;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

async function storeCheckpointFrom(
  node: number,
  filesImage: Buffer = Buffer.alloc(8),
  extraFiles: readonly string[] = [],
  homeFacts: Parameters<typeof acceptCheckpoint>[2] = SERVED_HOME_FACTS,
): Promise<unknown> {
  const tempDir = mkdtempSync(join(scratch.path, 'save-'));
  const [images = '', complete = '', directory = ''] = ['images', 'complete', 'kept'].map((name) =>
    join(tempDir, name),
  );
  mkdirSync(images, { recursive: true });
  writeFileSync(join(images, 'files.img'), filesImage); // normally written by CRIU
  for (const name of extraFiles) writeFileSync(join(images, name), '');
  const request = { pid: PID, kill: false } as CheckpointRequest__Output;
  const location = { version: 1, images, complete, directory };
  const result = await acceptCheckpoint(agent, request, homeFacts, node, location, {
    round: 0,
    transferToken: '',
    inodes: [],
    userName: 'anna',
    received: manifestOf(REPORTED_DESCRIPTION),
  });
  return result.ok ? readStoredDescription(directory) : result.error;
}

test("replaces an untrusted node's description with the facts that the home node knows", async () => {
  expect(await storeCheckpointFrom(UNTRUSTED_NODE)).toMatchObject({
    user: TEST_USER,
    limits: LIMITS,
    ppid: HOME_FACTS.ppid,
    terminals: { internal: [] },
    sandbox: null,
    files: [],
  });
  expect(await storeCheckpointFrom(2)).toMatchObject({
    ppid: 1,
    limits: null,
    terminals: { internal: [{ index: 3 }] },
  });
});

describe("the size of a tainted checkpoint's manifest", () => {
  const taint = { node: 'n3', exportedPaths: [], locked: false, nodes: { allow: [], deny: [] } };
  async function manifestBytes(reported: object): Promise<number> {
    const images = mkdtempSync(join(scratch.path, 'images-'));
    const paths = { version: 1, images, complete: `${images}.complete`, directory: `${images}.kept` };
    const received = manifestOf({ ...REPORTED_DESCRIPTION, ...reported });
    const [request, facts] = [{ pid: PID } as never, { ...HOME_FACTS, taint } as never];
    const accepted = await acceptCheckpoint(agent, request, facts, UNTRUSTED_NODE, paths, {
      round: 0,
      transferToken: '',
      inodes: [],
      userName: 'anna',
      received,
    });
    if (!accepted.ok) throw new Error(accepted.error.code);
    return statSync(join(paths.directory, MANIFEST_FILE)).size;
  }

  test('does not grow with the reported texts, channels and sockets', async () => {
    const long = 'x'.repeat(20_000);
    const reported = {
      processes: [{ pid: PID, args: [long], capabilities: long }],
      channels: [{ pid: PID, fd: 1, key: long }],
      sockets: new Array(1000).fill({ pid: PID, state: 'lost' }),
      criuVersion: long,
    };
    expect(await manifestBytes(reported)).toBeLessThan(8000);
  });

  test('is bounded by a limit on the processes', async () => {
    const processes = new Array(4097).fill({ pid: PID });
    await expect(manifestBytes({ processes })).rejects.toThrow('tainted-tree-too-large');
  });
});

test('drops the file list of an untrusted node without homefs, so that no listed file is exported or truncated', async () => {
  expect(await storeCheckpointFrom(UNTRUSTED_NODE, undefined, [], HOME_FACTS)).toMatchObject({
    files: [],
  });
});

test('rejects a checkpoint if the remote node requested no file savepoint', async () => {
  const endCheckpoint = jest.fn();
  const remoteTree = { record: SERVED_HOME_FACTS };
  const home = {
    ...agent,
    peers: { ...agent.peers, call: async () => ({ ok: true, value: { refusal: null } }) },
    remoteTrees: {
      get: () => remoteTree,
      beginCheckpoint: jest.fn(),
      endCheckpoint,
      savepointCallbacks: new Map(),
      checkpointManifests: new Map(),
    },
    failpoints: { trigger: async () => undefined },
  } as unknown as AgentContext;
  const request = { pid: PID, kill: false } as CheckpointRequest__Output;
  const pathOf = (name: string): string => join(scratch.path, 'unmarked', name);
  const location = {
    version: 1,
    images: pathOf('images'),
    complete: pathOf('complete'),
    directory: pathOf('kept'),
  };
  expect(
    await fetchRemoteCheckpoint(home, UNTRUSTED_NODE, request, location, { maxBytes: 1, limitReason: '' }),
  ).toMatchObject({
    error: refusalLike('checkpoint-without-savepoint'),
  });
  expect(endCheckpoint).toHaveBeenCalledWith(PID, undefined, true);
});

test('refuses to back up a file that the untrusted node could not have opened', async () => {
  // A CRIU file_entry that contains a reg_file_entry with the fields flags and name.
  const file = Writer.create().uint32(16).uint32(1).uint32(50).string('/home/anna/.netrc').finish();
  const message = Buffer.from(Writer.create().uint32(26).bytes(file).finish());
  const image = imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]);
  expect(await storeCheckpointFrom(UNTRUSTED_NODE, image)).toEqual(
    refusalLike('open-file-backup-failed', '/home/anna/.netrc', 'no write access'),
  );
});

test.each(['pages-1.img.zst', 'open-0', 'rewritten', 'tree', 'checkpoint.json', 'checksums'])(
  'rejects a file from the remote node that only the home node may add: %s',
  async (name) => {
    await expect(storeCheckpointFrom(UNTRUSTED_NODE, undefined, [name])).rejects.toThrow(
      `"${name}" is not a CRIU image`,
    );
  },
);
