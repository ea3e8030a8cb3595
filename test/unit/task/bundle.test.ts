// Tests bundling a task (a JavaScript program that migrates without CRIU) and its imports into a single file.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { bundleTask } from '../../../task/bundle';

const directory = mkdtempSync(join(tmpdir(), 'krg-bundle-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const write = (path: string, text: string): string => {
  const file = join(directory, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
  return file;
};

test("produces the same bundle regardless of the program's directory", async () => {
  const hashes = new Set<string>();
  for (const subdirectory of ['one', 'deep/er/two']) {
    write(`${subdirectory}/node_modules/left/index.js`, 'module.exports = (text) => text.padStart(9);');
    write(
      `${subdirectory}/part.mjs`,
      'import left from "left"; import { readFileSync } from "node:fs"; export const part = () => left(String(readFileSync));',
    );
    const bundle = await bundleTask(
      write(
        `${subdirectory}/main.ts`,
        'import { defineTask } from "krg/task"; import { part } from "./part.mjs"; export default defineTask({ init: (): number => 1, run: part });',
      ),
    );
    expect(bundle).toMatchObject({ name: 'main.ts', external: ['node:fs'] });
    expect(bundle.code.toString()).toContain('padStart(9)');
    hashes.add(bundle.hash);
  }
  expect(hashes.size).toBe(1);
});

test('rejects native addons, unresolved imports and missing files with a clear message', async () => {
  write('bad/node_modules/fast/index.js', 'module.exports = require("./fast.node");');
  write('bad/node_modules/fast/fast.node', '');
  write('bad/node_modules/found/index.js', 'module.exports = 1;');
  write('bad/node_modules/found/binding.gyp', '{}');
  await expect(bundleTask(write('bad/one.js', 'require("fast")'))).rejects.toThrow('fast is a native addon');
  await expect(bundleTask(write('bad/two.js', 'require("found")'))).rejects.toThrow(
    'found is a native addon',
  );
  await expect(bundleTask(write('bad/three.js', '\nimport "absent"'))).rejects.toThrow(
    'three.js:2: Could not resolve "absent"',
  );
  await expect(bundleTask(join(directory, 'none.ts'))).rejects.toThrow(/none\.ts: no such file$/);
});
