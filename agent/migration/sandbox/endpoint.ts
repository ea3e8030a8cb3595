// One end of the way to a home's files or to its network: krg-homefs, krg-netproxy (docs/native-protocol.md), which outlive
// the agent.
import { bytesOf } from '../../../proto/byte-text';
import { join } from 'node:path';
import { startDaemon } from '../../platform/linux/child-process';
import { FRAME, type Frame } from '../../platform/native/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';

/**
 * How long a home waits for a place for a program, in ms: a slow machine makes one in its own time. One that is silent
 * ends the call much sooner, for its connection is asked as well (cluster/peer-client.ts).
 */
export const PREPARE_TIMEOUT_MS = 30_000;
const ENDPOINT_START_TIMEOUT_MS = PREPARE_TIMEOUT_MS / 3; // there are two, one for files and one for the network

/** What they are started and found with. */
export interface EndpointContext {
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
}

/** `home`: of the node that has the files or the network; `host`: of the one where the room is. */
export type EndpointKind = 'homefs-home' | 'homefs-remote' | 'netproxy-home' | 'netproxy-remote';

/**
 * Starts an end and tells it what it is for. Resolves with its answer, which is of type `answer`; rejects with why
 * it gave up. `enter`: what to put in front so that it runs where it shall.
 */
export async function startEndpoint(
  { nativeDirectory, nativeSockets }: EndpointContext,
  kind: EndpointKind,
  id: string,
  { type, strings, answer, followUp, enter = [] }: EndpointRequest,
): Promise<{ readonly link: NativeLink; readonly payload: Buffer }> {
  const [part = '', role = ''] = kind.split('-');
  const program = `krg-${part}`;
  const environment = { KRG_ADDRESS: nativeSockets.address(kind, id) };
  await startDaemon(program, [...enter, join(nativeDirectory, program), role, id], environment);
  const link = await nativeSockets.open(kind, id);
  const answered = link.expect([answer, FRAME.fatal], ENDPOINT_START_TIMEOUT_MS);
  const ready =
    followUp === undefined
      ? undefined
      : link.expect([followUp], ENDPOINT_START_TIMEOUT_MS).catch(() => undefined);
  link.send(type, bytesOf(strings.map((text) => `${text}\0`).join('')));
  try {
    const frame = await answered;
    if (frame.type === FRAME.fatal) throw new Error(readFailureReason(frame));
    await ready;
    return { link, payload: frame.payload };
  } catch (error) {
    stopEndpoint(link);
    throw error;
  }
}

interface EndpointRequest {
  readonly type: number;
  readonly strings: readonly string[];
  readonly answer: number;
  /** A frame behind the answer that is waited for, but not for ever. */
  readonly followUp?: number;
  readonly enter?: readonly string[];
}

/** One that an earlier agent started; undefined when it is gone. */
export function findEndpoint(
  { nativeSockets }: Pick<EndpointContext, 'nativeSockets'>,
  kind: EndpointKind,
  id: string,
): Promise<NativeLink | undefined> {
  return nativeSockets.open(kind, id, { tries: 1 }).catch(() => undefined);
}

/** Processes with locks or sockets that were handed to it have come, or do not come. */
export function sendArrivalOutcome(link: NativeLink, hasArrived: boolean, pids: readonly number[]): void {
  link.send(FRAME.migrationEnd, Buffer.concat([Buffer.of(Number(hasArrived)), encodePids(pids)]));
}

/** As its frames have them. */
export function encodePids(pids: readonly number[]): Buffer {
  const list = Buffer.alloc(4 * pids.length);
  pids.forEach((pid, index) => list.writeUInt32LE(pid, 4 * index));
  return list;
}

/** It is not needed any more: it exits. `isGivenUp`: what it has to say to the other end is for nobody. */
export function stopEndpoint(link: NativeLink, isAbandoned = false): void {
  link.send(FRAME.shutdown, isAbandoned ? Buffer.of(1) : undefined);
  link.finish();
}

/** What BROKE says. */
export function readFailureReason({ payload }: Frame): string {
  return payload.toString('utf8').replace(/\0.*$/s, '');
}
