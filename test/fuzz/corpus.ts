// Lists the fuzz targets and reads their stored inputs, for the tests that replay those inputs.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';

/** Returns the names of the targets in one language. */
export function fuzzTargets(extension: '.c' | '.ts'): string[] {
  return readdirSync(join(__dirname, 'targets'))
    .filter((name) => name.endsWith(extension))
    .map((name) => basename(name, extension));
}

/** Returns a target's corpus, which must exist, and the inputs that have failed the target, in hexadecimal. */
export function storedInputs(target: string): string[] {
  const fileIn = (folder: string): string => join(__dirname, folder, `${target}.hex`);
  return [fileIn('corpus'), ...[fileIn('regressions')].filter((file) => existsSync(file))].flatMap((file) =>
    readFileSync(file, 'utf8').split('\n').slice(0, -1),
  );
}
