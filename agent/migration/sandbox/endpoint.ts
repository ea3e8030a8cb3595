// Starts, finds and stops endpoints. An endpoint is one side of krg-homefs or krg-netproxy, the helper
// programs that give a migrated process the files and the network of its home node. Endpoints keep running
// when the agent restarts. See proto/native/control.proto for the frames.
import { join } from 'node:path';
import { describeDialFailure, type DataRoute } from '../../cluster/rpc/data-route';
import { startDaemon } from '../../platform/linux/child-process';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import { FRAME, type Frame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';

/**
 * How long the home node waits for a target node to prepare for a process. The timeout is generous because a
 * slow machine needs the time. An unresponsive node fails the call much sooner, because the connection is
 * also probed (agent/cluster/rpc/peer-client.ts).
 */
export const PREPARE_TIMEOUT_MS = 30_000;
// Short enough for a target to start two endpoints (homefs and netproxy) within `PREPARE_TIMEOUT_MS`.
const ENDPOINT_START_TIMEOUT_MS = PREPARE_TIMEOUT_MS / 3;

/** The agent services needed to start and find endpoints. */
export interface EndpointContext {
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
}

/**
 * The program and its mode. A `home` endpoint runs on the node that owns the files or the network. A `remote`
 * endpoint runs on the node with the migrated process.
 */
export type EndpointKind = 'homefs-home' | 'homefs-remote' | 'netproxy-home' | 'netproxy-remote';

/**
 * Starts an endpoint and sends its configuration frame. Resolves with the connection and the payload of the
 * reply, whose frame type is `answer`. Rejects with the endpoint's error message if the endpoint fails.
 * `enter` is a command prefix that runs the endpoint in other namespaces.
 */
export async function startEndpoint(
  { nativeDirectory, nativeSockets }: EndpointContext,
  kind: EndpointKind,
  id: string,
  { type, payload, answer, followUp, route, enter = [] }: EndpointRequest,
): Promise<{ readonly link: NativeLink; readonly payload: Buffer }> {
  const [part = '', role = ''] = kind.split('-');
  const program = `krg-${part}`;
  const environment = { KRG_ADDRESS: nativeSockets.address(kind, id) };
  await startDaemon(program, [...enter, join(nativeDirectory, program), role, id], environment);
  const link = await nativeSockets.open(kind, id);
  const answered = link.expect([answer, FRAME.fatal], ENDPOINT_START_TIMEOUT_MS);
  const ready = followUp === undefined ? undefined : link.expect([followUp], ENDPOINT_START_TIMEOUT_MS);
  ready?.catch(() => undefined); // awaited only after the reply
  let dialError: string | undefined;
  const trackConnection = (frame: Frame): void => {
    if (frame.type === FRAME.disconnected) dialError = readFailureReason(frame);
    if (frame.type === FRAME.connected || frame.type === FRAME.fatal) dialError = undefined;
  };
  link.on('frame', trackConnection);
  link.send(type, payload);
  try {
    const frame = await answered;
    if (frame.type === FRAME.fatal) throw new Error(readFailureReason(frame));
    await ready?.catch((error: unknown) => {
      if (dialError !== undefined) throw error;
    });
    return { link, payload: frame.payload };
  } catch (error) {
    stopEndpoint(link);
    if (route === undefined || dialError === undefined) throw error;
    const service = part === 'homefs' ? 'the file server' : 'the network proxy';
    throw new Error(describeDialFailure(route, service, dialError), { cause: error });
  } finally {
    link.off('frame', trackConnection);
  }
}

interface EndpointRequest {
  readonly type: number;
  readonly payload: Buffer;
  readonly answer: number;
  /**
   * The type of a second frame to wait for after the reply. A timeout on this frame is an error only if the
   * endpoint cannot connect.
   */
  readonly followUp?: number;
  /** For a remote endpoint: its connection to the home node, for error messages. */
  readonly route?: DataRoute;
  readonly enter?: readonly string[];
}

/** Connects to an endpoint that an earlier agent started. Returns undefined if the endpoint is gone. */
export function findEndpoint(
  { nativeSockets }: Pick<EndpointContext, 'nativeSockets'>,
  kind: EndpointKind | 'homefs-barrier',
  id: string,
): Promise<NativeLink | undefined> {
  return nativeSockets.find(kind, id);
}

/** Reports the outcome of a migration to an endpoint that was handed the locks or sockets of `pids`. */
export function sendArrivalOutcome(link: NativeLink, hasArrived: boolean, pids: readonly number[]): void {
  link.send(
    FRAME.migrationEnd,
    encodeControl('MigrationEnd', { arrival: hasArrived ? 'ARRIVED' : 'NOT_ARRIVED', pids }),
  );
}

/**
 * Asks an endpoint to exit. With `isAbandoned`, the endpoint discards data still queued for the other side.
 */
export function stopEndpoint(link: NativeLink, isAbandoned = false): void {
  link.send(FRAME.shutdown, encodeControl('Shutdown', { isAbandoned }));
  link.finish();
}

/** Returns the error message in a FRAME.fatal or FRAME.disconnected frame. */
export function readFailureReason({ payload }: Frame): string {
  return decodeControl('Failure', payload).reason;
}
