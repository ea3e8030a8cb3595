// Fuzzes the description of a process tree that root will start: the manifest of a migration, and the launch
// specification of a remote exec. An accepted description must have the owner of the home node's record. Root's
// helpers must receive only numbers and keywords.
//
// Covers: agent/migration/common/recorded-credentials.ts agent/migration/target/socket-syntax.ts
// Covers: agent/platform/native/stream-positions.ts proto/owner.ts
// Explores: agent/migration/common/tree-manifest.ts proto/capability-cgroup.ts
// Explores: agent/platform/wire/control.ts
import assert from 'node:assert/strict';
import { Root } from 'protobufjs/light';
import { assertRecordedCredentials } from '../../../agent/migration/common/recorded-credentials';
import { ManifestReceiver } from '../../../agent/migration/common/tree-manifest';
import { startLaunch } from '../../../agent/migration/target/shim';
import { assertSocketSyntax } from '../../../agent/migration/target/socket-syntax';
import { encodeFrame, FRAME } from '../../../agent/platform/wire/frames';
import { decodeControl } from '../../../agent/platform/wire/control';
import { readStreamPositions } from '../../../agent/platform/native/stream-positions';
import {
  ownerOf,
  RefusalError,
  type TransferEnd__Output,
  type TreeDescription__Output,
} from '../../../proto';
import { DEFINITIONS } from '../../../proto/generated/control';
import { FuzzInput, gatedMessage, GUEST, WORKER, unlessRejected, type FuzzTarget } from '../input';

const WORDS = [
  ...['copy', '10.0.0.1:80', '[::1]:1', '6.1=1', ',', '\n', '/dev/ptmx'],
  ...['e0.p0.d0.i0.l0', '.f1', '.a1', '@1.1'],
];
const CONTROL = Root.fromJSON(DEFINITIONS).resolveAll();
// The errors of protobufjs and of encodeControl().
const MALFORMED_CONTROL =
  /out of range|missing required|^Error: (invalid (wire|varint|tag|length|end group|stream state)|illegal tag|max|cannot encode)/;
const USER = { uid: GUEST.uid, gid: GUEST.gid, groups: [5], bounding: 0 };
const RECORD = { pid: GUEST.pid, owner: { kind: 'user', credentials: USER } } as const;

function checkDescription(description: TreeDescription__Output): void {
  try {
    assertRecordedCredentials(description, RECORD);
  } catch (error) {
    return assert(error instanceof RefusalError, error as Error);
  }
  assert.equal(ownerOf(description).kind, 'user');
  assert.equal(description.user?.uid, USER.uid);
}

function checkSockets(description: TreeDescription__Output): void {
  unlessRejected(/socket address or option is malformed/, () => {
    assertSocketSyntax(description);
    for (const { local, remote } of description.sockets)
      assert.match(local + remote, /^[\da-f.:[\]]{0,106}$/);
    for (const { options } of description.socketOptions) assert.match(options, /^[\d.=,-]{1,2560}$/);
  });
}

function playManifest(input: FuzzInput): void {
  const receiver = new ManifestReceiver();
  const requests = input.list(() =>
    gatedMessage<TransferEnd__Output>(input, 'Peer/FinishTransfer', 'request', WORKER),
  );
  unlessRejected(/invalid length|more than \d+ frames|invalid stream state|the manifest lacks/, () =>
    requests.forEach((request) => request && receiver.add(request)),
  );
  if (receiver.manifest === undefined) return;
  checkDescription(receiver.manifest.description);
  checkSockets(receiver.manifest.description);
}

function playStreams(input: FuzzInput): void {
  const type = CONTROL.lookupType('ChannelState');
  const states = Buffer.concat(
    input.list(() => encodeFrame(FRAME.state, Buffer.concat([input.message(type), input.bytes()]))),
  );
  const positions = unlessRejected(MALFORMED_CONTROL, () => readStreamPositions(states)) ?? [];
  assert(positions.length <= states.length / 4);
  for (const { inputBytes, outputBytes } of positions) assert(inputBytes >= 0 && outputBytes >= 0);
}

function playLaunch(input: FuzzInput): void {
  const specification = Buffer.concat([
    input.message(CONTROL.lookupType('LaunchSpecification')),
    input.rest(),
  ]);
  const send = (type: number, payload: Buffer): void => {
    if (type !== FRAME.start) return assert.equal(type, FRAME.program);
    const { root, pids, privileged } = decodeControl('ShimStart', payload);
    assert.deepEqual([root, pids], [GUEST.pid, [GUEST.pid]]);
    assert.doesNotMatch(JSON.stringify(privileged), /"Buffer"|:"(?![A-Z_]+")/);
  };
  unlessRejected(MALFORMED_CONTROL, () => startLaunch({ send } as never, GUEST.pid, specification));
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, WORDS);
  input.pick([playManifest, playStreams, playLaunch])(input);
};
