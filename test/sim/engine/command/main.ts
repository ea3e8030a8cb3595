// Entry point of `npm run sim -- [OPTION]...`. Runs one simulation, then prints its metrics and, on the last
// line, a hash of the run's event trace. The exit status is 2 for an invalid argument or an invalid setting
// or event in a scenario. The status is 1 if an invariant was violated, or if one of the scenario's
// expectations (expectations.ts) failed or cannot be parsed.
import { SimulationError } from '../checks/invariants';
import { BadInput, HELP, readArguments, type SimCommand } from './command';
import { runScenario, type Verdict } from './expectations';
import { summaryLines } from './summary';

const print = (line: string): void => void process.stdout.write(`${line}\n`);

/** Runs the command and returns its exit status. */
export async function main(argv: readonly string[]): Promise<number> {
  try {
    const command = readArguments(argv);
    if (command !== undefined) return await run(command);
    process.stdout.write(HELP);
    return 0;
  } catch (error) {
    if (!(error instanceof BadInput) && !(error instanceof SimulationError)) throw error;
    process.stderr.write(`sim: ${error.message}\n`);
    return error instanceof BadInput ? 2 : 1;
  }
}

async function run({ scenario, trace }: SimCommand): Promise<number> {
  const options = trace ? { ...scenario.options, trace: print } : scenario.options;
  const { result, verdicts } = await runScenario({ ...scenario, options });
  for (const line of summaryLines(result)) print(line);
  for (const verdict of verdicts) print(formatVerdict(verdict));
  print(`hash ${result.hash}`);
  return verdicts.every(({ ok }) => ok) ? 0 : 1;
}

function formatVerdict({ ok, text, found, line }: Verdict): string {
  return ok ? `as expected: ${text} (${found})` : `NOT as expected, line ${line}: ${text}; found ${found}`;
}

if (require.main === module) void main(process.argv.slice(2)).then((status) => (process.exitCode = status));
