// Refusals about `krgrun --label` and `krgrun --gpus`. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

const MAX_LISTED_LABELS = 32;

export const GPUS_LABELS_REFUSALS = {
  'unknown-label': {
    kind: 'bad-input',
    message: ({ label, known }: { label: string; known: readonly string[] }) =>
      `no node has the label ${label} (known labels: ${known.slice(0, MAX_LISTED_LABELS).join(', ') || 'none'})`,
    summary: 'No node has the label that `--label` names.',
    remedy: 'Check `krgadm nodes`, or add the label to `resources.labels` in krg.toml.',
  },
  'labels-impossible': {
    kind: 'bad-input',
    message: ({ labels }: { labels: string }) => `no allowed node is labeled ${labels}`,
    summary: 'The labels exist, but no allowed node has all of them.',
    remedy: 'Check `krgadm nodes`, and request fewer labels or allow more nodes.',
  },
  'gpus-impossible': {
    kind: 'bad-input',
    message: ({ wanted, most }: { wanted: number; most: number }) =>
      `--gpus asks for ${wanted}, but no allowed node has ${most === 0 ? 'a GPU' : `more than ${most}`}`,
    summary: 'No allowed node has as many GPUs as `--gpus` requests.',
    remedy: 'Check `krgadm nodes`, and lower `--gpus` or allow more nodes.',
  },
  'gpus-busy': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `other jobs hold the GPUs of ${node}`,
    summary: 'Another job has taken the GPUs first.',
    remedy: 'Wait for the next free GPU.',
  },
  'gpu-access-denied': {
    kind: 'not-permitted',
    message: ({ device, node, uid }: { device: string; node: string; uid: number }) =>
      `the GPU device ${device} of ${node} is missing, or uid ${uid} may not read and write the device`,
    summary: "The job's user cannot open enough GPUs on the node.",
    remedy: "Add the user to the device's group on both nodes, and check that the driver is loaded.",
  },
  'gpus-in-job': {
    kind: 'bad-input',
    message: () =>
      'a command cannot wait for GPUs inside a remote program, a checkpointed job, or a job that holds GPUs',
    summary: 'The command with `--gpus` belongs to a process tree that cannot wait for GPUs.',
    remedy: 'Give `--gpus` to the outermost `krgrun` only, or run the outer program without `krgrun`.',
  },
} satisfies RefusalDefinitions;
