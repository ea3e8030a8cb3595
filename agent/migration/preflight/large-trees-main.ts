// The entry point of the worker thread that runs the preflight of a large tree; see large-trees.ts.
import { serialize } from 'node:v8';
import { refusal, RefusalError } from '../../../proto/errors';
import { serveJobs, type CallMain, type Cloneable } from '../../platform/daemon/worker-jobs';
import { ProcessTable, type NodeProcess } from '../../platform/linux/process-table';
import { rememberLandlocked } from '../../platform/native/confinement-probe';
import { RelayedFiles } from '../../platform/native/relayed-files';
import { DescriptorIndex } from './descriptor-index';
import { gatherFactsHere, refuseIfStalled, type PreflightCalls, type PreflightJob } from './large-trees';
import type { TreeFacts } from './tree-facts';

const MAX_RESULT_MIB = 16;

let entriesBySerial = new Map<number, NodeProcess>();
let files: RelayedFiles | undefined; // remembers the file systems that do not respond

serveJobs(async (job: PreflightJob, call: CallMain<PreflightCalls>) => {
  entriesBySerial = new Map(
    job.processes.map(([serial, entry]) => [serial, entriesBySerial.get(serial) ?? entry]),
  );
  for (const { outerPid, stat } of job.landlocked) rememberLandlocked({ outerPid, ...stat });
  const table = ProcessTable.snapshotOf(entriesBySerial.values());
  files ??= new RelayedFiles((...query) => call('query', ...query));
  const facts = await gatherFactsHere(
    job.root,
    {
      ...job.options,
      table,
      files,
      index: new DescriptorIndex({ table, files }),
      record: ({ outerPid }) => job.records.get(outerPid),
      ignoresLock: (kind, path) => call('ignoresLock', kind, path),
      nodeName: (pid) => job.nodeNames.get(pid) ?? '',
    },
    job.channelKeys,
  );
  const result = serialize(refuseIfStalled(job.root, facts) satisfies Cloneable<TreeFacts>);
  if (result.length <= MAX_RESULT_MIB << 20) return result;
  throw new RefusalError(refusal('tree-too-large', { limit: `${MAX_RESULT_MIB} MiB for its results` }));
});
