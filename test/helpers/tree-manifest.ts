// Builds the manifest of a process tree as a node would receive it, for tests that run without a cluster.
import type { TreeManifest } from '../../agent/migration/common/tree-manifest';
import {
  packageDefinition,
  type TransferEnd,
  type TransferEnd__Output,
  type TreeDescription,
} from '../../proto';

/** Encodes and decodes a FinishTransfer request, which fills in the default values. */
export function overTheWire(request: TransferEnd): TransferEnd__Output {
  const method = packageDefinition['krg.Peer']?.['FinishTransfer'];
  return method?.requestDeserialize(method.requestSerialize(request)) as TransferEnd__Output;
}

/** Returns the manifest of a checkpoint with the given description. */
export function manifestOf(partial: TreeDescription): TreeManifest {
  const description = overTheWire({ manifest: { description: partial } }).manifest?.description ?? null;
  if (description === null) throw new Error('the description was lost');
  return { description, mode: 'copy', lazy: [], precopyRounds: 0, streams: Buffer.alloc(0) };
}
