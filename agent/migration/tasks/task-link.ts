// The connection of the home to the node where one incarnation of a task runs: a gRPC stream, or function
// calls where that node is the home itself.
import { credentials, loadPackageDefinition } from '@grpc/grpc-js';
import {
  packageDefinition,
  type TaskHostClient,
  type TaskChunk__Output,
  type TaskPackage,
} from '../../../proto';
import type { Peers } from '../../cluster/rpc/peers';
import { describeCallError } from '../../cluster/rpc/peer-client';
import type { TaskHost } from './task-host';
import { ChunkReader, sendInChunks, type MessageHandler } from './task-messages';

/**
 * The incarnation lives as long as its link, so that nobody has to be asked whether an old one still runs.
 */
export interface TaskLink {
  send: MessageHandler;
  /** Of a message that is not whole yet. */
  readonly bufferedBytes: number;
  /** Ends the incarnation. */
  close(): void;
}

/** Whoever holds the home's end. */
export interface LinkListener {
  readonly receive: MessageHandler;
  /** The line was cut, with the reason in a sentence; not called after `close`. */
  readonly onLost: (message: string) => void;
  /** How many bytes more it may take in. */
  readonly freeBytes: () => number;
}

/** Opens a line to a node; nothing is said on it yet. */
export function openTaskLink(
  peers: Peers,
  localHost: TaskHost,
  node: number,
  listener: LinkListener,
): TaskLink {
  return node === peers.self.id ? openLocalLink(localHost, listener) : openRemoteLink(peers, node, listener);
}

// In turns, as over a wire: whoever speaks is not answered before he has finished.
function openLocalLink(localHost: TaskHost, listener: LinkListener): TaskLink {
  let isOpen = true;
  const close = (): void => {
    isOpen = false;
    hosted.close();
  };
  // What its user or the task itself says may be impossible, such as to start it there.
  const deliverAsync = (deliver: () => void): void =>
    void setImmediate(() => {
      try {
        if (isOpen) deliver();
      } catch (error) {
        close();
        listener.onLost(String(error));
      }
    });
  const hosted = localHost.accept((message) => deliverAsync(() => listener.receive(message)));
  return { send: (message) => deliverAsync(() => hosted.receive(message)), bufferedBytes: 0, close };
}

function openRemoteLink(peers: Peers, node: number, listener: LinkListener): TaskLink {
  let isOpen = true;
  const stream = taskHostClient(peers, node).host();
  const handleLoss = (message: string): void => {
    if (!isOpen) return;
    isOpen = false;
    stream.cancel();
    listener.onLost(message);
  };
  const chunks = new ChunkReader(
    (message) => (isOpen ? listener.receive(message) : undefined),
    listener.freeBytes,
  );
  stream.on('data', (chunk: TaskChunk__Output) => {
    try {
      chunks.push(chunk);
    } catch (error) {
      handleLoss(String(error));
    }
  });
  stream.on('error', (error) =>
    handleLoss(
      describeCallError(
        'code' in error ? (error as Parameters<typeof describeCallError>[0]) : null,
        peers.name(node),
        0,
      ),
    ),
  );
  stream.on('end', () => handleLoss(`${peers.name(node)} closed the connection to the task`));
  return {
    send: (message) => (isOpen ? sendInChunks((chunk) => stream.write(chunk), message) : true),
    get bufferedBytes() {
      return chunks.bufferedBytes;
    },
    close: () => {
      isOpen = false;
      stream.cancel();
    },
  };
}

/**
 * The client of a node's TaskHost service, on the connection of all other calls, whose credentials count.
 * Throws for an id that is not in the cluster.
 */
export function taskHostClient(peers: Peers, node: number): TaskHostClient {
  const definition = loadPackageDefinition(packageDefinition) as unknown as TaskPackage;
  return new definition.krg.TaskHost('', credentials.createInsecure(), {
    channelOverride: peers.client(node).getChannel(),
  });
}
