// Comparison: the cost of remote starts, remote file operations and `krgps`, beside the same work at home.
import type { Row } from '../report/rows';
import { installRivals } from './rivals';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { UserLab } from './user-lab';

const REPETITIONS = 20;
const CREATE_FILES = `
  for d in $(seq 50); do mkdir -p tree/$d; for f in $(seq 100); do printf '%2000s' $d.$f >tree/$d/$f; done; done
  tar cf tree.tar tree; cd tree; git init -q; git add .
  git -c user.name=bench -c user.email=bench@localhost commit -qm files; git gc -q`;
const FILE_COMMANDS = { 'tar x': 'tar xf tree.tar -C copy', 'git clone': 'git clone -q tree copy' };

/** Measures `krgrun --node n2 true` and `krgps`. */
export function compareCommands(budgetMs: number): Promise<Row[]> {
  return UserLab.with({}, async (lab) => {
    const repeat = (command: string, metric: 'cpuMs' | 'wallMs') => async (): Promise<number> =>
      (await lab.measure(`for _ in $(seq ${REPETITIONS}); do ${command}; done`))[metric] / REPETITIONS;
    await lab.shell('krgrun --node n2 true; krgps');
    const { launch, krgps, ps } = await interleave(budgetMs, {
      launch: repeat('krgrun --node n2 true', 'cpuMs'),
      krgps: repeat('krgps', 'wallMs'),
      ps: repeat('ps -e', 'wallMs'),
    });
    return [
      atMost(25, valueRow('CPU time of a warm remote start, both nodes', 'ms', launch)),
      valueRow('plain krgps', 'ms', krgps, { 'ps -e': ps }),
      atMost(2, ratioRow('plain krgps, over ps -e', krgps, ps)),
    ];
  });
}

/** Measures the CPU time of commands that create 5,000 files. */
export function compareFileCreation(budgetMs: number): Promise<Row[]> {
  return UserLab.with({}, async (lab) => {
    await installRivals(lab);
    await lab.shell(CREATE_FILES);
    const cpuOf = (command: string) => async (): Promise<number> => {
      await lab.shell('rm -rf copy; mkdir copy; krgrun --node n2 true'); // the launch awaits the invalidations
      return (await lab.measure(command)).cpuMs;
    };
    const rows: Row[] = [];
    for (const [name, command] of Object.entries(FILE_COMMANDS)) {
      const { home, remote } = await interleave(budgetMs / 2, {
        home: cpuOf(command),
        remote: cpuOf(`krgrun --node n2 ${command}`),
      });
      const what = `CPU time of ${name} with 5,000 files`;
      rows.push(
        valueRow(what, 'ms', remote, { 'at home': home }),
        atMost(5, ratioRow(`${what}, over home`, remote, home)),
      );
    }
    return rows;
  });
}
