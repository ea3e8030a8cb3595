// Fuzzes the agent's readers and editors of CRIU's images, log and responses. A user can
// choose all of these. A malformed image may cause only a decoding error, an edit may not inflate an image,
// and root may reopen a file only with the access that the process had.
//
// Covers: agent/platform/criu/image-format.ts agent/platform/criu/images.ts agent/platform/criu/image-pipes.ts
// Covers: agent/platform/criu/image-ghosts.ts agent/platform/criu/image-locks.ts
// Covers: agent/platform/criu/image-pagemaps.ts agent/platform/criu/image-registers.ts
// Covers: agent/platform/criu/image-root-opened.ts agent/platform/criu/image-sessions.ts
// Covers: agent/platform/criu/image-signals.ts agent/platform/criu/image-sockets.ts
// Covers: agent/platform/criu/image-timers.ts
// Explores: agent/platform/criu/unprivileged-images.ts agent/platform/criu/rpc.ts agent/platform/criu/criu.ts
import assert from 'node:assert/strict';
import { firstError } from '../../../agent/platform/criu/criu';
import { entriesOf } from '../../../agent/platform/criu/image-format';
import { ghostsIn, withNewNames } from '../../../agent/platform/criu/image-ghosts';
import { withFileLocks } from '../../../agent/platform/criu/image-locks';
import { withEagerPages } from '../../../agent/platform/criu/image-pagemaps';
import { namedPipes, withoutContents, withRenamedPipes } from '../../../agent/platform/criu/image-pipes';
import { withRegisters } from '../../../agent/platform/criu/image-registers';
import { withInheritedFiles, type InheritedFile } from '../../../agent/platform/criu/image-root-opened';
import { withShimSession } from '../../../agent/platform/criu/image-sessions';
import {
  interruptionOf,
  pendingSignals,
  withSignalsAssigned,
} from '../../../agent/platform/criu/image-signals';
import {
  settingsOfSockets,
  withoutAcceptedNames,
  withoutServices,
} from '../../../agent/platform/criu/image-sockets';
import { hasPosixTimers, withDueTimers, withRelativeTimers } from '../../../agent/platform/criu/image-timers';
import { withZombieStatus } from '../../../agent/platform/criu/image-zombies';
import {
  appendedEnds,
  sizesOfTerminals,
  withNamedFiles,
  withoutForeignSessions,
  withoutSizes,
} from '../../../agent/platform/criu/images';
import { dumpedBytesOf } from '../../../agent/platform/criu/pre-dump';
import { decodeCriuResponse } from '../../../agent/platform/criu/rpc';
import {
  withFullBoundingSet,
  withGroups,
  withoutSeccompFilter,
} from '../../../agent/platform/criu/unprivileged-images';
import { buildImage, LOG, MALFORMED } from '../criu-image';
import { assertPrintable, FuzzInput, unlessRejected, type FuzzTarget, type Mark } from '../input';
import { NumberSet } from '../../../proto/number-set';

const WORDS = [
  '/log',
  '/tmp/',
  'file[1]',
  '\x02\0\0\0',
  '\x02\0\0\xc0',
  'Error (',
  '): ',
  '(0.1) ',
  '1:',
  '\n',
];
const MAX_LOG_BYTES = 4 << 20;
const ONE = new Set([1]);
const PIPES = ['pipe:[1]', 'file[1]', '/log'].map((key) => ({ kind: 'pipe', key, restoreKey: 'pipe:[2]' }));
const LOCK = { pid: 1, fd: 1, kind: 'FLOCK', write: true, start: 0, length: 0 };
const O_ACCMODE = 3;
const O_PATH = 0o10000000;

const messagesOf = (image: Buffer): Buffer[] => entriesOf(image).map(({ message }) => message);

function inheritLog(image: Buffer): Buffer {
  const inherited: InheritedFile[] = [];
  const edited = withInheritedFiles(image, [LOG], new Set([2]), inherited);
  for (const { path, flags } of inherited)
    assert(path === LOG.path && ((flags & O_ACCMODE) === 0 || (flags & O_PATH) !== 0));
  return edited;
}

function patchRegisters(image: Buffer): Buffer {
  return withRegisters(image, ({ ip, origAx }) => ({ ip: BigInt.asUintN(64, ip - 2n), ax: origAx }));
}

function readSignals(core: Buffer): unknown {
  const thread = { core, blocked: 0n };
  return [
    pendingSignals(core),
    interruptionOf(thread, thread),
    interruptionOf({ ...thread }, thread),
    withSignalsAssigned([thread, { ...thread }]),
  ];
}

const OPERATIONS: readonly ((image: Buffer) => unknown)[] = [
  ...[appendedEnds, sizesOfTerminals, ghostsIn, dumpedBytesOf, withEagerPages, inheritLog],
  ...[withoutAcceptedNames, withRelativeTimers, withFullBoundingSet, withoutSeccompFilter, patchRegisters],
  (image) => settingsOfSockets(image, ['unix[0]', 'unix[1]']),
  (image) => withoutForeignSessions(image, ONE),
  (image) => withNamedFiles(image, new Map([['file[1]', '/named']])),
  (image) => withoutSizes(image, false),
  (image) => withNewNames(image, new Map([[1, 1]]), '/var/tmp/'),
  (image) => withFileLocks(image, (pid) => pid === 1, [LOCK, LOCK]),
  (image) => namedPipes(image, new Set(['file[1]'])),
  (image) => withRenamedPipes(image, PIPES as never),
  (image) => withoutContents(image, new NumberSet([1, 2]), new NumberSet([1])),
  (image) => withShimSession(image, 7),
  (image) => withZombieStatus(image, 9),
  (image) => withoutServices(image, ONE),
  (image) => withDueTimers(image, 0xffffn),
  (image) => withGroups(image, [1]),
  (image) => messagesOf(image).map(readSignals),
  (image) => messagesOf(image).map(hasPosixTimers),
  (image) => messagesOf(image).map(decodeCriuResponse),
];

function playImage(input: FuzzInput, mark: Mark): void {
  const image = Buffer.concat([buildImage(input, mark), input.rest()]);
  for (const operate of OPERATIONS) {
    const result = unlessRejected(MALFORMED, () => operate(image));
    if (Buffer.isBuffer(result)) assert(result.length <= 64 + 24 * image.length);
  }
}

function playLog(input: FuzzInput): void {
  const line = firstError(input.longText(MAX_LOG_BYTES)) ?? '';
  assert(line.length <= 300);
  assertPrintable(line);
}

export const fuzz: FuzzTarget = (data, mark) => {
  const input = new FuzzInput(data, WORDS);
  input.pick([playImage, playLog])(input, mark);
};
