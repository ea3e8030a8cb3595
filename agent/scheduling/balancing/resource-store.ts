// Remembers the labels and GPU counts that the nodes have reported by gossip. The values are stored on disk, so
// that a job waits for a node that is down, or has not reported to a new agent yet, instead of failing.
import { NO_RESOURCES, type NodeResources } from '../../../proto/node-resources';
import { replaceFile, tryReadFile } from '../../platform/daemon/replace-file';
import { attempt } from '../../platform/linux/proc/proc';

export class ResourceStore {
  private readonly byNode: Map<number, NodeResources>;

  /** A corrupt file counts as empty, because the nodes will report again. */
  constructor(private readonly file: string) {
    const parse = (): Map<number, NodeResources> =>
      new Map(JSON.parse(tryReadFile(file) ?? '[]') as [number, NodeResources][]);
    this.byNode = attempt(parse) ?? new Map<number, NodeResources>();
  }

  get(node: number): NodeResources {
    return this.byNode.get(node) ?? NO_RESOURCES;
  }

  /** Writes the file only after a change. A full disk does not make the call fail. */
  set(node: number, { labels, gpus }: NodeResources): void {
    const old = this.get(node);
    if (old.gpus === gpus && old.labels.join() === labels.join()) return;
    this.byNode.set(node, { labels, gpus });
    attempt(() => replaceFile(this.file, JSON.stringify([...this.byNode])));
  }
}
