// Tests what a home node stores of a checkpoint from a remote node, whose images the user's CRIU has written.
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { fetchRemoteCheckpoint, acceptCheckpoint } from '../../../../agent/checkpoint/remote-checkpoints';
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
const REMOTE_NODE = 3;
const TEST_USER = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const HOME_FACTS = { pid: PID, owner: { kind: 'user', credentials: TEST_USER } as const, fileServer: 7 };
const REPORTED_DESCRIPTION = {
  tree: { pid: PID, generation: 1, migrationId: 0 },
  processes: [{ pid: PID, uid: TEST_USER.uid, comm: 'job' }],
  user: TEST_USER,
};
const agent = {
  peers: { self: { id: 1 }, name: String },
  files: { find: async () => [{ uid: TEST_USER.uid }], findForRoot: async () => [] },
  fileServers: { hidden: async () => [], findServer: async () => undefined },
} as unknown as AgentContext;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

async function storeCheckpoint(
  filesImage: Buffer = Buffer.alloc(8),
  extraFiles: readonly string[] = [],
  user = TEST_USER,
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
  const result = await acceptCheckpoint(agent, request, HOME_FACTS, REMOTE_NODE, location, {
    round: 0,
    transferToken: '',
    inodes: [],
    userName: 'anna',
    received: manifestOf({ ...REPORTED_DESCRIPTION, user }),
  });
  return result.ok ? readStoredDescription(directory) : result.error;
}

test('refuses a checkpoint with more credentials than the home record has', async () => {
  expect(await storeCheckpoint()).toMatchObject({ user: TEST_USER });
  expect(await storeCheckpoint(undefined, [], { ...TEST_USER, groups: [6] })).toEqual(
    refusalLike('credentials-changed'),
  );
});

test('rejects a checkpoint if the remote node requested no file savepoint', async () => {
  const endCheckpoint = jest.fn();
  const remoteTree = { record: HOME_FACTS };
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
    await fetchRemoteCheckpoint(home, REMOTE_NODE, request, location, { maxBytes: 1, limitReason: '' }),
  ).toMatchObject({
    error: refusalLike('checkpoint-without-savepoint'),
  });
  expect(endCheckpoint).toHaveBeenCalledWith(PID, undefined, true);
});

test('refuses to back up a file that the remote node could not have opened', async () => {
  // A CRIU file_entry that contains a reg_file_entry with the fields flags and name.
  const file = Writer.create().uint32(16).uint32(1).uint32(50).string('/home/anna/.netrc').finish();
  const message = Buffer.from(Writer.create().uint32(26).bytes(file).finish());
  const image = imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]);
  expect(await storeCheckpoint(image)).toEqual(
    refusalLike('open-file-backup-failed', '/home/anna/.netrc', 'no write access'),
  );
});

test.each(['pages-1.img.zst', 'open-0', 'rewritten', 'tree', 'checkpoint.json', 'checksums'])(
  'rejects a file from the remote node that only the home node may add: %s',
  async (name) => {
    await expect(storeCheckpoint(undefined, [name])).rejects.toThrow(`"${name}" is not a CRIU image`);
  },
);
