// Keeps the images with which a job leaves its home node, until the job has a newer checkpoint.
//
// No undo log records the file changes of a job at home, so a checkpoint from that time is useless for a
// failover. The images of the migration are taken after the last such change. They become the job's
// checkpoint in the same write that commits the migration, so the job is protected at every moment.
// The images are not synced, because a restart after a reboot uses the job's regular checkpoints.
// See docs/design/fault-tolerance.md.
import { readdirSync } from 'node:fs';
import { link, mkdir, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import {
  withDefaults,
  type TreeDescription,
  type TreeDescription__Output,
  type TreeRef__Output,
} from '../../../proto';
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import type { CheckpointRecord } from '../../platform/daemon/record-store';
import { attempt } from '../../platform/linux/proc/proc';
import { readStreamPositions } from '../../platform/native/stream-positions';
import type { RemoteTrees } from '../trees/remote-trees';
import { storeManifest } from './tree-manifest';

type MigrationRef = Pick<TreeRef__Output, 'pid' | 'migrationId'>;

interface StoredImages {
  readonly uid: number;
  readonly bytes: number;
  readonly checkpoint: CheckpointRecord;
}

export class DepartureImages {
  private readonly baseDirectory: string;
  /** The images that this agent has stored, by directory. */
  private readonly stored = new Map<string, StoredImages>();
  /** False while there is certainly nothing for `removeUnused` to do. */
  hasCleanupWork = true;
  /** Rejects with a `RefusalError` if `bytes` more exceed the user's checkpoint quota. Set by the checkpoint module. */
  checkQuota: (uid: number, bytes: number) => Promise<void> = () => Promise.resolve();

  constructor({ lib }: { readonly lib: string }) {
    this.baseDirectory = join(lib, 'departures');
  }

  /** Returns the directory into which the migration must dump the job, so that `keep` can link the images. */
  dumpDirectory(migration: MigrationRef): string {
    return `${this.directoryOf(migration)}.dump`;
  }

  /** Returns the disk space of a user's kept images, which counts against the user's checkpoint quota. */
  bytesUsedBy(uid: number): number {
    return [...this.stored.values()].reduce(
      (sum, images) => sum + (images.uid === uid ? images.bytes : 0),
      0,
    );
  }

  private directoryOf({ pid, migrationId }: MigrationRef): string {
    return join(this.baseDirectory, `${pid}.${migrationId}`);
  }

  /**
   * Keeps the images of a dump that contains all of the job's memory.
   *
   * @param description the job as it will be after a restart
   * @param streams the shim's STATE frames; empty on the first migration, where all streams start at offset 0
   * @returns the directory of the kept images
   * @throws if the disk is full, or the images exceed the user's quota
   */
  async keep(migration: MigrationRef, description: TreeDescription, streams: Buffer): Promise<string> {
    const [dump, directory] = [this.dumpDirectory(migration), this.directoryOf(migration)];
    await mkdir(directory, { mode: 0o700 });
    this.hasCleanupWork = true;
    let bytes = 0;
    for (const entry of await readdir(dump, { withFileTypes: true })) {
      if (!entry.isFile()) continue;
      await link(join(dump, entry.name), join(directory, entry.name));
      bytes += (await stat(join(directory, entry.name))).size;
    }
    const complete = withDefaults<TreeDescription__Output>('TreeDescription', description);
    await storeManifest(directory, {
      description: complete,
      mode: 'copy',
      lazy: [],
      precopyRounds: 0,
      streams,
    });
    const positions =
      streams.length > 0
        ? readStreamPositions(streams)
        : complete.channels.map(({ id }) => ({ channel: id, inputBytes: 0, outputBytes: 0 }));
    const checkpoint = { directory, version: 0, survives: true, streams: positions, savepoints: [] };
    const uid = complete.user?.uid ?? 0;
    this.stored.set(directory, { uid, bytes, checkpoint });
    await this.checkQuota(uid, 1); // the job may have grown since the check before the freeze
    return directory;
  }

  /** Returns the checkpoint that the migration's commit must record, or undefined if no images were kept. */
  checkpointOf(migration: MigrationRef): CheckpointRecord | undefined {
    return this.stored.get(this.directoryOf(migration))?.checkpoint;
  }

  /** Removes the images that no home record names. Spares the trees that are migrating. Called periodically. */
  removeUnused(trees: Pick<RemoteTrees, 'get' | 'locate'>): void {
    const names = attempt(() => readdirSync(this.baseDirectory)) ?? [];
    for (const name of names) {
      // The name of a failover's working copy starts with a period.
      const [pid, directory] = [Number.parseInt(name.replace(/^\./, '')), join(this.baseDirectory, name)];
      if (trees.locate(pid).migrating || trees.get(pid)?.record.checkpoint?.directory === directory) continue;
      this.stored.delete(directory);
      removePrivateDirectory(directory);
    }
    this.hasCleanupWork = names.length > 0;
  }
}
