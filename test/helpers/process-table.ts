// Creates process tables whose descriptors are closed after the last test of the file. A table keeps a file open for
// each process of the machine. A Jest worker runs many test files, and would soon have more descriptors than krg
// lists for one process.
import { ProcessTable } from '../../agent/platform/linux/process-table';

const tables: ProcessTable[] = [];

export function createProcessTable(nativeDirectory: string, node: number): ProcessTable {
  const table = new ProcessTable(nativeDirectory, node);
  tables.push(table);
  return table;
}

afterAll(() => {
  for (const reader of tables.map((table) => table['schedstats']))
    for (const outerPid of reader['files'].keys()) reader.close(outerPid);
});
